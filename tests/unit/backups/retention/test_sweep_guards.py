"""A sweep deletes only behind its own commit, and only while it holds the lease."""

from datetime import timedelta
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.copy.transfer import copy_repository
from backstay.backups.retention.sweep import sweep
from backstay.errors import BackstayError
from backstay.repository.lineage.commit import require_seen
from backstay.repository.points.incremental import BaseRule
from backstay.repository.points.reader import PointReader
from backstay.repository.repository import new_epoch
from backstay.repository.retention.maintenance_lock import break_lease, lease_state
from backstay.repository.retention.pins import Pin
from backstay.repository.retention.reserved_space import PIECES
from backstay.telemetry import SilentProgress
from tests.support.backups.maintained_repository import MaintainedRepository, copied
from tests.support.backups.sample_repository import Cluster, SetClock, small_history
from tests.support.faults.commit_races import OvertakingStore


def ready(directory: Path) -> tuple[MaintainedRepository, Cluster, OvertakingStore]:
    """Three points, the first of which is ready to be swept."""
    store, cluster = OvertakingStore(SetClock()), small_history()
    repo = MaintainedRepository(spill=directory, store=store)
    store.clock = repo.clock
    for number in range(3):
        cluster.put(b"a", b"%d" % number)
        repo.back_up(cluster, rule=BaseRule(timedelta(0)))
    repo.expire(repo.catalogue().points[:1])
    repo.pass_time(hours=25)
    return repo, cluster, store


def test_a_sweep_that_is_always_overtaken_deletes_nothing(tmp_path: Path) -> None:
    repo, cluster, store = ready(tmp_path)
    there = repo.run_names()
    store.before = lambda: repo.back_up(cluster)
    with pytest.raises(BackstayError) as raised:
        repo.sweep()
    assert (raised.value.kind, store.commits) == (errors.RetentionChanged.kind, 5)
    assert there <= repo.run_names()
    store.before = None
    assert repo.sweep().removed


def test_a_sweep_that_has_lost_its_lease_deletes_nothing(tmp_path: Path) -> None:
    repo, _, store = ready(tmp_path)
    there = repo.run_names()
    store.after = lambda: break_lease(store, lease_state(store).number, now=repo.now)
    with pytest.raises(BackstayError) as raised:
        repo.sweep()
    assert (raised.value.kind, repo.run_names()) == (errors.LeaseLost.kind, there)


def days_apart(directory: Path) -> tuple[MaintainedRepository, OvertakingStore]:
    """Three points, each with a base and a key of its own; the first two are ready to be swept."""
    store, cluster = OvertakingStore(SetClock()), small_history()
    repo = MaintainedRepository(spill=directory, store=store)
    store.clock = repo.clock
    for _ in range(3):
        cluster.put(b"a", b"1")
        repo.back_up(cluster, rule=BaseRule(timedelta(0)))
        repo.epoch = new_epoch(repo.now, repo.entropy)
        repo.pass_time(days=40)
    repo.expire(repo.catalogue().points[:2])
    repo.pass_time(hours=25)
    return repo, store


def test_a_backup_that_a_restore_just_began_to_read_keeps_its_keys(tmp_path: Path) -> None:
    """Two points go, and somebody pins one of them between the plan and the commit."""
    repo, store = days_apart(tmp_path)
    first = repo.catalogue().expired[0]
    store.before = lambda: Pin(store, first.id, repo.clock, repo.entropy)
    assert repo.sweep().removed
    records = PointReader(repo.opened(), first).everything()
    assert sorted(each.element for each in records) == repo.held[first.id][0]
    assert first.where in {blob.name for blob in store.list("manifests/")}


@pytest.mark.parametrize("kind", [errors.BlobLocked.kind, errors.StorageDenied.kind, errors.StorageFailed.kind])
def test_a_locked_object_is_reported_and_any_other_refusal_ends_the_sweep(
    kind: errors.ErrorKind, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    repo, store = days_apart(tmp_path)
    repo.pass_time(days=40)
    manifests = sorted(blob.name for blob in store.list("manifests/"))
    delete = store.delete

    def refused(name: str) -> None:
        if name == manifests[0]:
            raise errors.error_class(kind.code)("no", where=name)
        delete(name)

    monkeypatch.setattr(store, "delete", refused)
    if kind is errors.StorageFailed.kind:
        with pytest.raises(BackstayError) as raised:
            repo.sweep()
        assert raised.value.kind is kind
        return
    swept = repo.sweep()
    assert swept.locked == (manifests[0],) and swept.removed
    assert set(manifests) <= {blob.name for blob in store.list("manifests/")}, "a chain without its beginning is damage"


def test_runs_of_a_backup_that_was_never_committed_go_after_a_long_time(tmp_path: Path) -> None:
    repo, _, store = ready(tmp_path)
    (run, *_) = sorted(repo.run_names())
    orphan = run.replace(run.split("/")[1], "0123456789abcdef")
    store.put(orphan, b"".join(store.get(run)))
    repo.pass_time(days=2)
    repo.sweep()
    assert orphan in repo.run_names(), "its backup may still be at work"
    repo.pass_time(days=60)
    repo.sweep()
    assert orphan not in repo.run_names()
    assert repo.assert_all_restore() == 2, "what is as old and has a manifest stays"


def test_the_keys_of_deleted_backups_are_deleted_too(tmp_path: Path) -> None:
    repo, store = days_apart(tmp_path)
    (last,) = repo.catalogue().points
    repo.sweep()
    assert {blob.name for blob in store.list("keys/")} == {slot.name for slot in last.slots}
    assert repo.assert_all_restore() == 1


@pytest.mark.parametrize(("expired", "is_refused"), [(1, False), (2, True)])
def test_without_a_policy_at_most_a_fifth_of_the_points_goes(expired: int, is_refused: bool, tmp_path: Path) -> None:
    repo, cluster = MaintainedRepository(spill=tmp_path), small_history()
    for _ in range(5):
        cluster.put(b"a", b"1")
        repo.back_up(cluster, rule=BaseRule(timedelta(0)))
    repo.expire(repo.catalogue().points[:expired])
    repo.pass_time(hours=25)
    if not is_refused:
        assert len(sweep(repo.opened(readable=False), repo.writer, clock=repo.clock).points) == expired
        return
    with pytest.raises(BackstayError) as raised:
        sweep(repo.opened(readable=False), repo.writer, clock=repo.clock)
    assert isinstance(raised.value, errors.RetentionRefused)


def test_a_sweep_counts_the_objects_and_bytes_that_it_deletes(tmp_path: Path) -> None:
    repo, _, store = ready(tmp_path)
    repo.pass_time(days=40)
    before = {blob.name: blob.size for blob in store.list()}
    swept = repo.sweep()
    gone = {name: size for name, size in before.items() if name not in {blob.name for blob in store.list()}}
    assert swept.removed == len(gone)
    assert swept.manifests == len([name for name in gone if name.startswith("manifests/")]) > 0
    assert swept.freed_bytes == sum(size for name, size in gone.items() if name.startswith("runs/"))
    assert repo.assert_all_restore() == 2


@pytest.mark.parametrize(("faded", "is_refused"), [(1, False), (2, True)])
def test_without_a_policy_at_most_a_fifth_of_the_points_loses_its_history(
    faded: int, is_refused: bool, tmp_path: Path
) -> None:
    repo, cluster = MaintainedRepository(spill=tmp_path), small_history()
    for number in range(5):
        cluster.put(b"a", b"%d" % number)
        cluster.put(b"a", b"%d again" % number)
        repo.back_up(cluster, rule=BaseRule(timedelta(0)))
    repo.fade(repo.catalogue().points[:faded])
    repo.pass_time(hours=25)
    repository = repo.opened(readable=False)
    if not is_refused:
        assert sweep(repository, repo.writer, clock=repo.clock).removed
        return
    with pytest.raises(BackstayError) as raised:
        sweep(repository, repo.writer, clock=repo.clock)
    assert isinstance(raised.value, errors.RetentionRefused)


def test_a_manifest_that_a_sweep_has_removed_is_not_called_rolled_back(tmp_path: Path) -> None:
    repo, _, store = ready(tmp_path)
    first = repo.catalogue().lineages[0].manifests[0]
    repo.pass_time(days=40)
    assert repo.sweep().manifests
    repository = repo.opened(readable=False)
    assert first.where not in {blob.name for blob in store.list()}
    assert require_seen(repository, first.lineage, first.sequence, first.sha256) is False
    newest = repo.catalogue().points[-1]
    assert require_seen(repository, newest.lineage, newest.sequence, newest.sha256) is True
    store.delete(newest.where)
    with pytest.raises(BackstayError) as raised:
        require_seen(repository, newest.lineage, newest.sequence, newest.sha256)
    assert isinstance(raised.value, errors.RepositoryRolledBack)


def test_a_sweep_explains_no_manifest_that_has_changed_and_none_of_a_damaged_lineage(tmp_path: Path) -> None:
    repo, cluster, store = ready(tmp_path)
    first = repo.catalogue().lineages[0].manifests[0]
    repo.pass_time(days=40)
    assert repo.sweep().manifests
    last = repo.back_up(cluster).manifest
    for name, create_only in ((first.where, True), (last.where, False)):
        store.put(name, b"{}\n{}\n", create_only=create_only)
        with pytest.raises(BackstayError) as raised:
            require_seen(repo.opened(), first.lineage, first.sequence, first.sha256)
        assert isinstance(raised.value, errors.RepositoryRolledBack)
        store.delete(first.where)


def test_a_sweep_explains_no_missing_manifest_that_is_newer_than_it(tmp_path: Path) -> None:
    """Without the last one, the chain still looks complete."""
    repo, cluster, store = ready(tmp_path)
    repo.pass_time(days=40)
    assert repo.sweep().manifests
    last = repo.back_up(cluster).manifest
    store.delete(last.where)
    assert not repo.catalogue().damage
    with pytest.raises(BackstayError) as raised:
        require_seen(repo.opened(), last.lineage, last.sequence, last.sha256)
    assert isinstance(raised.value, errors.RepositoryRolledBack)


def test_a_locked_run_stays_and_counts_as_neither_removed_nor_freed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    repo, _, store = ready(tmp_path)
    locked = repo.catalogue().expired[0].runs[0]
    store.lock(locked.name, repo.now + timedelta(days=1))
    before = {blob.name: blob.size for blob in store.list()}
    swept = repo.sweep()
    gone = before.keys() - {blob.name for blob in store.list()}
    assert swept.locked == (locked.name,) and locked.name not in gone
    freed = sum(before[name] for name in gone if name.startswith("runs/"))
    assert (swept.removed, swept.freed_bytes) == (len(gone), freed)
    repo.pass_time(days=2)
    assert repo.sweep().freed_bytes == locked.size


def test_the_progress_of_a_sweep_ends_where_it_was_to_end(tmp_path: Path) -> None:
    class Counted(SilentProgress):
        total: int | None = None
        done = 0

        def begin(self, phase: str, total_bytes: int | None) -> None:
            self.total = total_bytes

        def advance(self, done_bytes: int) -> None:
            self.done += done_bytes

    repo, _, _ = ready(tmp_path)
    progress = Counted()
    swept = sweep(repo.opened(), repo.writer, clock=repo.clock, allow_many=True, progress=progress)
    assert progress.done == progress.total == swept.freed_bytes > 0


def test_a_sweep_commits_nothing_more_after_it_has_lost_its_lease(tmp_path: Path) -> None:
    """Two lineages have a point to be swept, and the lease is broken after the commit for the first."""
    repo, cluster, store = ready(tmp_path)
    other = cluster.copy()
    for each in (cluster, other):
        each.put(b"a", b"%d" % id(each))
        each.put(b"a", b"last")
        repo.back_up(each)
    repo.expire(repo.catalogue().points[-1:])
    repo.pass_time(hours=25)
    assert len({each.lineage for each in repo.catalogue().expired}) == 2
    store.after = lambda: break_lease(store, lease_state(store).number, now=repo.now)
    with pytest.raises(BackstayError) as raised:
        repo.sweep()
    assert (raised.value.kind, store.commits) == (errors.LeaseLost.kind, 1)


def test_an_error_of_the_storage_ends_a_sweep_at_once(tmp_path: Path) -> None:
    repo, _, store = ready(tmp_path)

    def refused() -> None:
        raise errors.StorageFailed("no", where="here")

    store.before = refused
    with pytest.raises(BackstayError) as raised:
        repo.sweep()
    assert (raised.value.kind, store.commits) == (errors.StorageFailed.kind, 1)


def test_a_sweep_removes_old_pins_and_keeps_room_for_the_next_one(tmp_path: Path) -> None:
    repo, _, store = ready(tmp_path)
    Pin(store, repo.catalogue().points[0].id, repo.clock, repo.entropy)  # of a restore that is killed
    repo.pass_time(hours=2)
    repo.sweep()
    assert not store.list("pins/") and len(store.list("gc/room-")) == PIECES


def test_a_copy_deletes_only_objects_that_a_sweep_of_its_source_declared(tmp_path: Path) -> None:
    repo, _, store = ready(tmp_path)
    copy = copied(store, repo.clock)
    repo.pass_time(days=40)
    assert repo.sweep(copy, only_declared=True).removed == 0
    assert repo.sweep().removed
    copy_repository(repo.opened(readable=False), copy, progress=SilentProgress())
    repo.pass_time(days=40)
    swept = repo.sweep(copy, only_declared=True)
    assert swept.removed and swept.freed_bytes
    assert repo.assert_all_restore(copy) == 2
