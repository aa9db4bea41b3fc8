"""The timeline where other commands meet the archive: sweeps, copies, clocks, keys, and hosts that took turns."""

from datetime import timedelta
from types import SimpleNamespace

import pytest

from backstay import errors
from backstay.backups.copy.transfer import copy_repository
from backstay.backups.restore.verify_archive import archive_findings
from backstay.backups.retention.plan import lost_archive
from backstay.backups.retention.sweep import sweep
from backstay.crypto.signatures import SigningKey
from backstay.repository.archive.moments import open_chosen
from backstay.repository.archive.spans import archived_spans, gap_ends
from backstay.repository.archive.timeline import Timeline
from backstay.repository.lineage.maintenance_changes import Sweep
from backstay.repository.points.selection import choose, choose_newest
from backstay.repository.trust.documents import TrustedWriter
from backstay.repository.trust.revocation import archive_loss, put_revocation
from backstay.repository.trust.update import plan_revocation, put_trust
from backstay.telemetry import SilentProgress
from tests.support.backups.followed_cluster import BatchWriter
from tests.support.backups.forged_commits import Forger
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import BEGIN, Cluster, SampleRepository, small_history
from tests.support.services.memory_store import MemoryStore

SECOND = int(BEGIN.timestamp())


def change(cluster: Cluster, writing: BatchWriter, *seconds: int, key: SigningKey | None = None) -> str:
    """One revision, and a batch that notes it in these seconds after the beginning."""
    cluster.put(b"a", b"%d" % cluster.revision)
    return writing.cut(cluster, key=key, seconds=[(SECOND + second, cluster.revision) for second in seconds])


def newest_revision(repo: SampleRepository) -> int:
    repository, points = repo.repository(), repo.catalogue().points
    state = choose_newest(repository, points).state
    return state.revision or Timeline(repository, points).facts(state.point).revision


def become_another_host(repo: SampleRepository) -> None:
    other = SigningKey(bytes(32))
    writers = (*repo.repository().trust.writers, TrustedWriter(other.public, "other"))
    put_trust(repo.repository(), repo.root, now=repo.now, writers=writers)
    repo.writer, repo.memory = other, None


def archive_ends(repo: SampleRepository) -> set[tuple[float, bool]]:
    """Where the archive ends with a key and without one, and whether a gap is the reason."""
    ends = [Timeline(repo.repository(readable=key), repo.catalogue().points).archive_end() for key in (True, False)]
    return {((end.time - BEGIN).total_seconds() if end.time else 0, bool(end.problem)) for end in ends}


def revoke(repo: SampleRepository, since: dict[str, int]) -> TrustedWriter:
    repository = repo.repository()
    writer = repository.trust.writer(repo.writer.public)
    assert writer is not None
    revoked = plan_revocation(repo.catalogue(), writer, since).writer
    put_revocation(repository, repo.root, revoked, keeps_batches=not since, now=repo.now, entropy=repo.entropy)
    return revoked


def test_a_sweep_keeps_the_empty_batches_with_which_a_chain_begins() -> None:
    repo, cluster = SampleRepository(), small_history()
    change(cluster, BatchWriter(repo, repo.back_up(cluster)), 1)
    writing = BatchWriter(repo, repo.back_up(cluster))
    writing.cut(cluster, seconds=[(SECOND + 901, cluster.revision)])
    change(cluster, writing, 902)
    repo.now += timedelta(days=5)
    assert sweep(repo.repository(), repo.writer, clock=repo.clock, allow_many=True).removed == 1
    assert newest_revision(repo) == cluster.revision


def test_a_sweep_keeps_the_batches_if_the_backup_that_took_them_over_has_lost_a_file() -> None:
    repo, cluster = SampleRepository(), small_history()
    name = change(cluster, BatchWriter(repo, repo.back_up(cluster)), 1)
    point = repo.back_up(cluster)
    change(cluster, BatchWriter(repo, point), 901)
    repo.store.delete(next(name for name in point.new_runs if "/history/" in name))
    repo.now += timedelta(days=5)
    sweep(repo.repository(), repo.writer, clock=repo.clock, allow_many=True)
    assert repo.store.list(name)


@pytest.mark.parametrize("offset", [timedelta(minutes=-15), timedelta(days=3)], ids=["behind", "late"])
def test_a_copy_after_many_backups_has_every_batch_whatever_the_clock_of_its_storage_shows(offset: timedelta) -> None:
    repo, cluster = SampleRepository(), small_history()
    change(cluster, BatchWriter(repo, repo.back_up(cluster)), 1)
    wanted = cluster.revision
    for _ in range(6):
        cluster.put(b"a", b"not archived")
        cluster.compact(cluster.revision)
        repo.back_up(cluster)
    repo.now, target = BEGIN + offset, MemoryStore(repo.clock)
    copy_repository(repo.repository(readable=False), target, progress=SilentProgress())
    repo.store = target
    assert choose(repo.repository(), repo.catalogue().points, "2026-11-25T00:00:01").revision == wanted


def test_seconds_in_which_nobody_followed_are_a_gap_although_no_revision_is_missing() -> None:
    repo, cluster = SampleRepository(), small_history()
    start, writing = cluster.revision, BatchWriter(repo, repo.back_up(cluster))
    change(cluster, writing, 1, 2)
    cluster.put(b"b", b"while the follower was down")
    change(cluster, writing, 60, 61)
    repository, points = repo.repository(), repo.catalogue().points
    spans = archived_spans(Timeline(repository, points))
    rows = [(span.begin - BEGIN, span.end - BEGIN, span.start - start, span.last - start) for span in spans]
    assert rows == [(timedelta(0, 1), timedelta(0, 2), 0, 1), (timedelta(0, 60), timedelta(0, 61), 2, 3)]
    assert list(gap_ends(spans)) == [spans[1].begin, None]
    for wanted in ("2026-11-25T00:00:30", "30s"):
        with pytest.raises(errors.PointNotFound) as raised:
            choose(repository, points, wanted, now=BEGIN + timedelta(seconds=60))
        assert "2026-11-25T00:00:02Z, 2026-11-25T00:01:00Z" in raised.value.why
    assert choose(repository, points, "now", now=BEGIN + timedelta(hours=1)).revision == cluster.revision


def test_a_revocation_keeps_the_batches_before_it_and_refuses_those_of_a_thief() -> None:
    repo, cluster = SampleRepository(), small_history()
    writing = BatchWriter(repo, repo.back_up(cluster))
    change(cluster, writing, 1)
    honest = cluster.revision
    revoke(repo, {})
    forged = change(cluster, writing, 2)
    revoke(repo, {})
    state, problem = choose_newest(repo.repository(), repo.catalogue().points)
    assert state.revision == honest
    assert forged in str(problem)


def test_a_thief_cannot_replace_a_confirmed_batch_under_its_name() -> None:
    repo, cluster = SampleRepository(), small_history()
    point, other = repo.back_up(cluster), cluster.copy()
    name = change(cluster, BatchWriter(repo, point), 1)
    revoke(repo, {})
    other.put(b"a", repo.entropy(100_000))
    forged = BatchWriter(repo, point).cut(other)
    repo.store.put(name, repo.store.get(forged), create_only=False)
    repo.store.delete(forged)
    assert newest_revision(repo) == point.facts.revision


def test_a_batch_with_the_new_key_confirms_those_that_the_old_key_signed_after_the_revocation() -> None:
    repo, cluster = SampleRepository(), small_history()
    writing, key = BatchWriter(repo, repo.back_up(cluster)), SigningKey(bytes(32))
    revoked = revoke(repo, {})
    put_trust(repo.repository(), repo.root, now=repo.now, writers=(revoked, TrustedWriter(key.public, "new")))
    change(cluster, writing, 1)
    change(cluster, writing, 2, key=key)
    assert newest_revision(repo) == cluster.revision


def test_a_revocation_from_an_earlier_backup_names_what_it_loses_and_ends_earlier_confirmations() -> None:
    repo, cluster = SampleRepository(), small_history()
    first = repo.back_up(cluster)
    change(cluster, BatchWriter(repo, first), 1, 2)
    cluster.put(b"a", b"not archived")
    second = repo.back_up(cluster).manifest
    since = {second.lineage: second.sequence}
    narrower = plan_revocation(repo.catalogue(), revoke(repo, {}), since).writer
    (lost,) = archive_loss(repo.repository(), repo.catalogue(), narrower).spans
    assert (lost.begin - BEGIN, lost.end - BEGIN) == (timedelta(0, 1), timedelta(0, 2))
    assert not archive_loss(repo.repository(readable=False), repo.catalogue(), narrower).is_known
    revoke(repo, since)
    assert newest_revision(repo) == first.facts.revision


@pytest.mark.parametrize("is_restored", [False, True], ids=["same history", "restored meanwhile"])
def test_the_archive_of_one_host_is_newer_than_the_backup_of_another_only_if_it_continues_it(is_restored: bool) -> None:
    repo, cluster = SampleRepository(), small_history()
    writing, restored = BatchWriter(repo, repo.back_up(cluster)), cluster.copy()
    change(cluster, writing, 1)
    restored.put(b"a", b"another history")
    seen = restored if is_restored else cluster.copy()
    change(cluster, writing, 901)
    become_another_host(repo)
    repo.back_up(seen)
    assert newest_revision(repo) == (seen.revision if is_restored else cluster.revision)


def test_the_history_after_a_restore_of_etcd_is_the_newest_although_the_clock_was_set_back() -> None:
    repo, cluster = SampleRepository(), small_history()
    restored = cluster.copy()
    cluster.put(b"a", b"lost by the restore")
    change(cluster, BatchWriter(repo, repo.back_up(cluster)), 1)
    repo.now -= timedelta(days=1)
    repo.back_up(restored)
    assert newest_revision(repo) == restored.revision


@pytest.mark.parametrize("kept_bytes", [None, 0, 300], ids=["missing", "empty", "cut short"])
@pytest.mark.parametrize("broken", [0, 1])
def test_a_reader_without_a_key_sees_where_a_broken_batch_ends_the_archive(broken: int, kept_bytes: int | None) -> None:
    repo, cluster = SampleRepository(), small_history()
    writing = BatchWriter(repo, repo.back_up(cluster))
    name = [change(cluster, writing, second) for second in (1, 2, 3)][broken]
    assert archive_ends(repo) == {(3, False)}
    content = b"".join(repo.store.get(name))
    repo.store.delete(name)
    if kept_bytes is not None:
        repo.store.put(name, content[:kept_bytes])
    assert archive_ends(repo) == {(broken, True)}


def test_the_archive_of_a_follower_is_the_newest_after_many_backups_of_a_host_with_the_same_key() -> None:
    repo, cluster = SampleRepository(), small_history()
    writing = BatchWriter(repo, repo.back_up(cluster))
    for number in range(1, 5):
        repo.memory = None
        repo.back_up(cluster)
        change(cluster, writing, number * 900 + 1)
        assert newest_revision(repo) == cluster.revision
        assert archive_ends(repo) == {(number * 900 + 1, False)}


def test_the_newest_state_has_the_last_noted_second_if_etcd_changed_again_before_the_batch_was_cut() -> None:
    repo, cluster = SampleRepository(), small_history()
    writing = BatchWriter(repo, repo.back_up(cluster))
    cluster.put(b"a", b"1")
    cluster.put(b"a", b"2")
    writing.cut(cluster, seconds=[(SECOND + 600, cluster.revision - 1)])
    state = choose_newest(repo.repository(), repo.catalogue().points).state
    assert (state.revision, state.since) == (cluster.revision, BEGIN + timedelta(seconds=600))


def test_a_rollback_that_only_clocks_can_show_is_followed_with_a_warning() -> None:
    repo, cluster = SampleRepository(), small_history()
    first = repo.back_up(cluster)
    writing = BatchWriter(repo, first)
    change(cluster, writing, 1)
    restored = cluster.copy()
    change(cluster, writing, 2)
    become_another_host(repo)
    second = repo.back_up(restored).manifest
    state = choose_newest(repo.repository(), repo.catalogue().points).state
    assert state[:2] == (second, None)
    assert f"--at {first.manifest.id}@{cluster.revision}" in state.doubt


@pytest.mark.parametrize("is_survivor", [True, False], ids=["of the host that goes on", "of the host that died"])
def test_a_gap_in_the_batches_of_one_of_two_hosts_is_reported_if_it_hides_changes(is_survivor: bool) -> None:
    repo, cluster = SampleRepository(), small_history()
    survivor, key = BatchWriter(repo, repo.back_up(cluster)), repo.writer
    become_another_host(repo)
    dead = BatchWriter(repo, repo.back_up(cluster))
    for second in (901, 902):
        change(cluster, dead, second)
    for second in (903, 904, 905):
        change(cluster, survivor, second, key=key)
    repo.store.delete(survivor.names[1] if is_survivor else dead.names[0])
    assert archive_ends(repo) == {(903, True) if is_survivor else (905, False)}
    assert (choose_newest(repo.repository(), repo.catalogue().points).problem is not None) == is_survivor


def test_batches_that_a_revocation_distrusts_are_no_damage_after_the_next_backup() -> None:
    repo, cluster = SampleRepository(), small_history()
    point = repo.back_up(cluster)
    change(cluster, BatchWriter(repo, point), 1)
    revoke(repo, {point.manifest.lineage: point.manifest.sequence + 1})
    assert archive_findings(repo.repository(), repo.catalogue().points)
    become_another_host(repo)
    repo.back_up(cluster)
    assert not archive_findings(repo.repository(), repo.catalogue().points)


def test_a_damaged_batch_is_named_and_does_not_keep_the_backups_from_being_copied() -> None:
    repo, cluster, target = SampleRepository(), small_history(), MemoryStore()
    name = change(cluster, BatchWriter(repo, repo.back_up(cluster)), 1)
    repo.store.put(name, b"cut", create_only=False)
    report = copy_repository(repo.repository(readable=False), target, progress=SilentProgress())
    assert report.damaged_batches == (name,)
    assert report.catalogue.points == repo.catalogue().points


def test_the_archive_ends_at_its_last_batch_although_an_earlier_backup_has_a_later_time() -> None:
    repo, cluster = SampleRepository(), small_history()
    change(cluster, BatchWriter(repo, repo.back_up(cluster)), 1)
    repo.now += timedelta(hours=7)
    assert repo.back_up(cluster).is_complete
    repo.now, repo.memory = BEGIN + timedelta(seconds=900), None
    change(cluster, BatchWriter(repo, repo.back_up(cluster)), 901)
    assert archive_ends(repo) == {(901, False)}


def test_a_plan_of_retention_names_the_archived_times_that_it_loses_or_says_that_they_are_unknown() -> None:
    repo, cluster = SampleRepository(), small_history()
    first = repo.back_up(cluster)
    change(cluster, BatchWriter(repo, first), 1, 2)
    repo.back_up(cluster)
    plan = SimpleNamespace(decision=SimpleNamespace(drop=(first.manifest,)), remove_history_of=())
    (lost,) = lost_archive(repo.repository(), repo.catalogue(), plan)
    assert (lost.begin - BEGIN, lost.end - BEGIN) == (timedelta(0, 1), timedelta(0, 2))
    assert lost_archive(repo.repository(readable=False), repo.catalogue(), plan) is None


def test_no_moment_is_read_from_a_backup_whose_history_was_deleted_after_the_choice() -> None:
    repo, cluster = MaintainedRepository(), small_history()
    point = repo.back_up(cluster)
    change(cluster, BatchWriter(repo, point), 1)
    history = [name for name in point.new_runs if "/history/" in name]
    forger = Forger(repo, repo.writer)
    forger.commit(point.manifest.lineage, Sweep((), tuple(history), None))
    forger.recall([point.manifest])
    chosen = choose(repo.repository(), repo.catalogue().points, str(cluster.revision))
    repo.store.delete(history[0])
    with pytest.raises(errors.BackstayError, match="can no longer be restored"):
        open_chosen(repo.repository(), chosen)


def test_the_archive_does_not_reach_a_recalled_backup_whose_history_was_swept() -> None:
    repo, cluster = MaintainedRepository(), small_history()
    change(cluster, BatchWriter(repo, repo.back_up(cluster)), 1)
    repo.back_up(cluster)
    assert archive_ends(repo) == {(900, False)}
    points = repo.catalogue().points
    repo.fade(points)
    repo.pass_time(days=5)
    repo.sweep()
    Forger(repo, repo.writer).recall(points)
    assert archive_ends(repo) == {(0, False)}
