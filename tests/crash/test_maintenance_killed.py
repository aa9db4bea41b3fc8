"""Maintenance killed at any call of the store, interleaved with backups at any, on stale listings: no point is ever lost."""

import random
from collections.abc import Sequence
from datetime import timedelta
from typing import Any

import pytest

from backstay import errors
from backstay.blobs.interface import Blob, BlobStore
from backstay.errors import BackstayError
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.points.incremental import BaseRule
from tests.support.backups.maintained_repository import MaintainedRepository, copied
from tests.support.backups.maintenance_events import LONG, WORDS, StoreWithEvents, nothing, ready
from tests.support.backups.sample_repository import small_history
from tests.support.harness.sampling import Sample
from tests.support.services.memory_store import MemoryStore

STEPS = ("expire", "fade", "merge", "sweep")


class Killed(BaseException):
    """What a test throws instead of a signal: nothing may catch it."""


def killed() -> None:
    raise Killed


def do(repo: MaintainedRepository, step: str, store: BlobStore | None = None) -> None:
    """One step of maintenance."""
    if step == "expire":
        points = repo.catalogue().points
        repo.expire([points[1], points[2]], store)
    elif step == "fade":
        points = repo.catalogue().points
        repo.fade([points[1], points[2]], store)
    elif step == "merge":
        repo.merge(store)
    else:
        repo.sweep(store)


def changed(repo: MaintainedRepository, step: str) -> int:
    """How many points a mark or a fade has changed."""
    catalogue = repo.catalogue()
    return len(catalogue.expired) if step == "expire" else sum(each.is_state_only for each in catalogue.points)


def on(repo: MaintainedRepository, store: BlobStore) -> MaintainedRepository:
    """The same place with another store."""
    repo.store = store
    return repo


@pytest.mark.parametrize("step", STEPS)
def test_maintenance_killed_at_any_call_loses_nothing_and_is_finished_by_the_next(step: str, sample: Sample) -> None:
    repo, cluster = ready(step)
    original, begun, memory = repo.store, repo.now, repo.memory
    counting = StoreWithEvents(copied(original, repo.clock), 0, nothing)
    do(repo, step, counting)  # type: ignore[arg-type]
    assert counting.calls > 5
    for at in sample(range(1, counting.calls + 1), 3):
        for after in (False, True):
            repo.now = begun
            repo.memory = memory
            store = copied(original, repo.clock)
            dying = StoreWithEvents(store, at, killed, after=after)
            with pytest.raises(Killed):
                do(on(repo, store), step, dying)  # type: ignore[arg-type]
            kept = repo.assert_all_restore()
            assert kept == (2 if step not in WORDS else kept)
            repo.pass_time(minutes=2)  # the lease of the dead one runs out
            if step in WORDS:
                if not changed(repo, step):
                    do(repo, step)
                assert changed(repo, step) == 2
            else:
                do(repo, step)
            repo.assert_all_restore()
            if step == "sweep":
                wanted = {run.name for point in repo.catalogue().points for run in point.runs}
                assert repo.run_names() == wanted
        # Once for each call: the writer goes on.
        repo.back_up(cluster, rule=LONG)
        repo.assert_all_restore()
    repo.store = original


@pytest.mark.parametrize("step", STEPS)
def test_a_backup_at_any_call_of_maintenance_is_whole(step: str, sample: Sample) -> None:
    repo, cluster = ready(step, plaintext=True)
    cluster.put(b"meanwhile", b"1")
    original, begun, memory = repo.store, repo.now, repo.memory
    counting = StoreWithEvents(copied(original, repo.clock), 0, nothing)
    do(repo, step, counting)  # type: ignore[arg-type]
    for at in sample(range(1, counting.calls + 1), 3):
        repo.now = begun
        repo.memory = memory
        store = copied(original, repo.clock)
        on(repo, store)
        made: list[str] = []

        def backs_up(made: list[str] = made) -> None:
            made.append(repo.back_up(cluster, rule=LONG).manifest.id)

        do(repo, step, StoreWithEvents(store, at, backs_up))  # type: ignore[arg-type]
        assert made[0] in {each.id for each in repo.catalogue().points}
        repo.assert_all_restore()
        repo.sweep()
        repo.assert_all_restore()
    repo.store = original


@pytest.mark.parametrize("steps", [("sweep",), ("expire-all", "sweep"), ("merge",)], ids="-".join)
def test_maintenance_at_any_call_of_a_backup_is_seen_by_it(steps: Sequence[str], sample: Sample) -> None:
    repo, cluster = ready("merge" if steps == ("merge",) else "sweep", plaintext=True)
    cluster.put(b"meanwhile", b"1")
    original, begun, memory = repo.store, repo.now, repo.memory
    known = set(repo.held)

    def maintain() -> None:
        for step in steps:
            if step == "expire-all":
                repo.expire([each for each in repo.catalogue().points if each.id in known])
                repo.pass_time(days=9)
            else:
                do(repo, step)

    counting = StoreWithEvents(copied(original, repo.clock), 0, nothing)
    repo.commit(cluster, store=counting, rule=LONG, seed=9)  # type: ignore[arg-type]
    for at in sample(range(1, counting.calls + 1), 3):
        repo.now = begun
        repo.memory = memory
        on(repo, copied(original, repo.clock))
        made = repo.commit(cluster, store=StoreWithEvents(repo.store, at, maintain), rule=LONG, seed=at)  # type: ignore[arg-type]
        repo.held[made.manifest.id] = (list(cluster.elements()), cluster.live())
        assert made.manifest.id in {each.id for each in repo.catalogue().points}, at
        repo.assert_all_restore()
        repo.pass_time(days=9)
        repo.sweep()
        repo.assert_all_restore()
    repo.store = original


def test_a_file_that_is_uploaded_before_a_sweep_and_named_after_it_is_not_lost() -> None:
    """The schedule of Medusa #363: a backup finds a file of an old backup in the storage, a purge removes that old backup and
    the file with it, and then the backup commits a manifest that names it."""
    repo, cluster = MaintainedRepository(), small_history()
    first = repo.back_up(cluster, rule=LONG)
    cluster.put(b"new", b"1")

    def purge() -> None:
        repo.expire([first.manifest])
        repo.pass_time(days=9)
        assert repo.sweep().points == (first.manifest.id,)
        assert not any(run.name in repo.run_names() for run in first.manifest.runs)

    class PurgedBeforeTheCommit(MemoryStore):
        def put(self, name: str, content: Any, *, create_only: bool = True) -> int:
            if name.startswith("manifests/") and not done:
                done.append(name)
                purge()
            return repo.store.put(name, content, create_only=create_only)

        def __getattribute__(self, name: str) -> Any:
            return (
                getattr(repo.store, name)
                if name in ("get", "stat", "list", "delete")
                else super().__getattribute__(name)
            )

    done: list[str] = []
    second = repo.commit(cluster, store=PurgedBeforeTheCommit(), rule=LONG)
    assert done
    assert "maintenance has deleted" in second.base_reason or "cannot be found in storage" in second.base_reason
    repo.held[second.manifest.id] = (list(cluster.elements()), cluster.live())
    assert repo.assert_all_restore() == 1


def test_an_agent_that_was_stopped_for_a_week_takes_a_base_and_reports_no_rollback() -> None:
    repo, cluster = MaintainedRepository(), small_history()
    for number in range(4):
        cluster.put(b"a", b"%d" % number)
        repo.back_up(cluster, rule=LONG)
    asleep = repo.memory
    # Another agent goes on; everything that the first one knows is merged, expired, swept, and its manifest removed.
    for number in range(4):
        cluster.put(b"b", b"%d" % number)
        repo.back_up(cluster, rule=BaseRule(timedelta(0), 0.0))
    points = repo.catalogue().points
    repo.expire(points[:-1])
    repo.merge()
    repo.pass_time(days=8)
    assert repo.sweep().manifests == len(points) - 1
    repo.memory = asleep
    cluster.put(b"c", b"1")
    point = repo.back_up(cluster, rule=LONG)
    assert "maintenance has deleted" in point.base_reason
    assert point.manifest.lineage == points[0].lineage
    assert repo.assert_all_restore() == 2


def test_a_manifest_under_a_swept_number_is_detected_and_committed_again() -> None:
    """A writer reads the head, sleeps for weeks, and finds its number free again because a sweep removed what took it."""
    repo, cluster = MaintainedRepository(), small_history()
    repo.back_up(cluster, rule=LONG)
    cluster.put(b"slow", b"1")
    slept: list[str] = []

    def weeks(name: str) -> None:
        slept.append(name)
        before, other = repo.memory, cluster.copy()
        for number in range(3):
            other.put(b"other", b"%d" % number)
            repo.back_up(other, rule=BaseRule(timedelta(0), 0.0))
        repo.expire(repo.catalogue().points[:-1])
        repo.pass_time(days=30)
        assert repo.sweep().manifests == 3
        repo.memory = before

    inner = repo.store

    class Slept(MemoryStore):
        def put(self, name: str, content: Any, *, create_only: bool = True) -> int:
            if name.startswith("manifests/") and not slept:
                weeks(name)
            return inner.put(name, content, create_only=create_only)

        def __getattribute__(self, name: str) -> Any:
            return getattr(inner, name) if name in ("get", "stat", "list", "delete") else super().__getattribute__(name)

    made = repo.commit(cluster, store=Slept(), rule=LONG)
    assert slept
    repo.held[made.manifest.id] = (list(cluster.elements()), cluster.live())
    assert made.manifest.id in {each.id for each in repo.catalogue().points}
    repo.assert_all_restore()


class StaleStore(MemoryStore):
    """Listings show the state of some calls ago."""

    def __init__(self, repo: MaintainedRepository, source: random.Random) -> None:
        super().__init__(repo.clock)
        self._source = source
        self._before: list[list[Blob]] = []

    def list(self, prefix: str = "") -> Sequence[Blob]:
        self._before.append(list(super().list()))
        seen = self._before[max(0, len(self._before) - 1 - self._source.randrange(4))]
        return [blob for blob in seen if blob.name.startswith(prefix)]


@pytest.mark.parametrize("seed", range(8))
def test_stale_listings_delete_nothing_that_a_point_needs(seed: int) -> None:
    repo, cluster = MaintainedRepository(seed=seed), small_history()
    source = random.Random(seed)
    stale = StaleStore(repo, source)
    for blob in repo.store.list():
        stale.put(blob.name, b"".join(repo.store.get(blob.name)))
    repo.store = stale
    for number in range(10):
        cluster.put(b"a", b"%d" % number)
        for work in (
            lambda: repo.back_up(cluster, rule=LONG),
            repo.merge,
            lambda: expire_some(repo, source),
            repo.sweep,
        ):
            try:
                work()
            except BackstayError as problem:
                # Refused, and nothing done: that is what a listing without the newest names may lead to.
                assert problem.kind in REFUSALS, problem
        repo.pass_time(hours=source.choice((1, 30, 300)))
    settled = copied_whole(stale, repo)
    repo.store = settled
    listed = {each.id for each in read_catalogue(repo.repository()).require_intact().points}
    for name in listed & repo.held.keys():
        point = next(each for each in repo.catalogue().points if each.id == name)
        assert repo.elements(point) == repo.held[name][0]


REFUSALS = (
    errors.RetentionChanged.kind,
    errors.LeaseHeld.kind,
    errors.LeaseLost.kind,
    errors.ChainBroken.kind,
    errors.CommitLost.kind,
    errors.ObjectMissing.kind,
    errors.RepositoryRolledBack.kind,
    errors.PointNotExpired.kind,
)


def copied_whole(store: MemoryStore, repo: MaintainedRepository) -> MemoryStore:
    copy = MemoryStore(repo.clock)
    for blob in MemoryStore.list(store):
        copy.put(blob.name, b"".join(store.get(blob.name)))
    return copy


def expire_some(repo: MaintainedRepository, source: random.Random) -> None:
    points = read_catalogue(repo.repository()).points
    going = [each for each in points[:-1] if source.random() < 0.4]
    if going:
        repo.expire(going)
