"""Pins keep what is being read, and the lease keeps two maintainers apart; neither outlives its holder for long."""

from datetime import timedelta
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.retention.sweep import sweep
from backstay.blobs.interface import Content
from backstay.blobs.wrappers.read_only import ReadOnlyStore
from backstay.errors import BackstayError
from backstay.repository.points.incremental import BaseRule
from backstay.repository.points.reader import PointReader
from backstay.repository.repository import new_epoch
from backstay.repository.retention.maintenance_lock import TTL, break_lease, lease_state, maintaining
from backstay.repository.retention.pins import RENEWED_AFTER, Pin, pinned, pinned_points, remove_stale_pins
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import SetClock, entropy_of, small_history
from tests.support.services.memory_store import MemoryStore


def two_points(directory: Path) -> MaintainedRepository:
    repo, cluster = MaintainedRepository(spill=directory), small_history()
    repo.back_up(cluster)
    cluster.put(b"a", b"later")
    repo.back_up(cluster, rule=BaseRule(timedelta(0)))
    return repo


def test_a_running_restore_finishes_although_everything_expires(tmp_path: Path) -> None:
    repo = two_points(tmp_path)
    point, _ = repo.catalogue().points
    with pinned(repo.repository(), point, clock=repo.clock, entropy=repo.entropy) as pin:
        records = PointReader(repo.repository(), point).everything()
        found = [next(records)]
        repo.expire(repo.catalogue().points)
        for _ in range(30):
            repo.pass_time(hours=1)
            pin.renew()
            assert point.id not in repo.sweep().points
        found += records
        assert sorted(each.element for each in found) == repo.held[point.id][0]
    assert point.id in repo.sweep().points
    assert not repo.store.list("pins/")
    assert not {run.name for run in point.runs} & repo.run_names()


@pytest.mark.slow
def test_a_pin_that_comes_between_a_sweep_and_its_deletions_is_respected_or_refused(tmp_path: Path) -> None:
    """Whoever pins looks for sweeps, whoever sweeps looks for pins: at every call of the sweep one of the two gives way."""
    from tests.support.backups.maintained_repository import copied
    from tests.support.backups.maintenance_events import StoreWithEvents, nothing

    repo, cluster = MaintainedRepository(spill=tmp_path), small_history()
    repo.back_up(cluster)
    repo.pass_time(days=40)  # so that the key of the first point is nobody else's and may go with it
    repo.epoch = new_epoch(repo.now, repo.entropy)
    repo.back_up(cluster, rule=BaseRule(timedelta(0)))
    point, _ = repo.catalogue().points
    repo.expire([point])
    repo.pass_time(hours=25)
    original = repo.store
    counting = StoreWithEvents(copied(original, repo.clock), 0, nothing)
    repo.sweep(counting)  # type: ignore[arg-type]
    outcomes = set()
    for at in range(1, counting.calls + 1):
        repo.store = copied(original, repo.clock)
        held = pinned(repo.repository(), point, clock=repo.clock, entropy=repo.entropy)
        read: list[str] = []

        def begin(held=held, read=read) -> None:  # type: ignore[no-untyped-def]
            try:
                held.__enter__()
            except BackstayError as problem:
                assert isinstance(problem, errors.PointNotFound)
                read.append("refused")
            else:
                read.append("pinned")

        repo.sweep(StoreWithEvents(repo.store, at, begin))  # type: ignore[arg-type]
        if read == ["pinned"]:
            repo.sweep()
            records = PointReader(repo.opened(), point).everything()
            assert sorted(each.element for each in records) == repo.held[point.id][0], at
            held.__exit__(None, None, None)
        outcomes |= set(read)
    assert outcomes == {"pinned", "refused"}


def test_a_maintainer_whose_clock_is_ahead_takes_nothing_before_its_time(tmp_path: Path) -> None:
    """The age of an object must not be computed from two different clocks."""
    repo = two_points(tmp_path)
    point, other = repo.catalogue().points
    repo.expire([point, other])
    Pin(repo.store, point.id, repo.clock, repo.entropy)
    ahead = SetClock()
    ahead.time = repo.now + timedelta(days=400)
    opened = repo.opened(readable=False)
    assert sweep(opened, repo.writer, clock=ahead, allow_many=True).removed == 0
    assert sweep(opened, repo.writer, clock=ahead, allow_many=True, grace=timedelta(0)).points == (other.id,)


def test_a_pin_ends_by_itself_and_is_swept_away(tmp_path: Path) -> None:
    repo = two_points(tmp_path)
    point = repo.catalogue().points[0]
    repo.pass_time(minutes=1)
    Pin(repo.store, point.id, repo.clock, repo.entropy)  # of somebody who is killed
    assert pinned_points(repo.store, repo.now) == {point.id}
    repo.pass_time(minutes=16)
    assert not pinned_points(repo.store, repo.now)
    assert remove_stale_pins(repo.store, repo.now) == 0
    repo.pass_time(hours=1)
    assert remove_stale_pins(repo.store, repo.now) == 1


@pytest.mark.parametrize("failure", [errors.StorageReadOnly.kind, errors.StorageFailed.kind, errors.BlobExists.kind])
def test_a_read_only_repository_is_restored_without_a_pin(failure: errors.ErrorKind, tmp_path: Path) -> None:
    """A disk that fails is closed to writers, and SFTP has no word for that."""

    class Closed(ReadOnlyStore):
        def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
            raise errors.error_class(failure.code)("it takes nothing")

    repo = two_points(tmp_path)
    point = repo.catalogue().points[0]
    repository = repo.opened(Closed(repo.store))
    with pinned(repository, point, clock=repo.clock, entropy=repo.entropy) as pin:
        assert not pin.is_put
        pin.renew()
    assert not repo.store.list("pins/")


@pytest.mark.parametrize("failure", [errors.StorageFull.kind, errors.StorageUnreachable.kind])
def test_a_pin_that_cannot_be_renewed_counts_on_and_costs_no_restore(failure: errors.ErrorKind, tmp_path: Path) -> None:
    """If the old pin were removed without a new one, a sweep could delete the backup during the restore."""

    class Failing(MemoryStore):
        fails = False

        def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
            if self.fails:
                raise errors.error_class(failure.code)("not now")
            return super().put(name, content, create_only=create_only)

    clock = SetClock()
    store = Failing(clock)
    pin = Pin(store, "5d1c9f3a77e2b014-42", clock, entropy_of(1))
    first = store.list("pins/")
    store.fails, clock.time = True, clock.time + RENEWED_AFTER
    pin.renew()
    assert store.list("pins/") == first
    store.fails, clock.time = False, clock.time + RENEWED_AFTER
    pin.renew()
    assert len(store.list("pins/")) == 1
    assert store.list("pins/") != first


def test_one_holds_the_lease_at_a_time_and_a_dead_one_for_a_minute() -> None:
    clock = SetClock()
    store = MemoryStore(clock)
    with maintaining(store, clock) as lease:
        with pytest.raises(BackstayError) as held, maintaining(store, clock):
            pass
        assert isinstance(held.value, errors.LeaseHeld)
        assert f"lease {lease.number})" in str(held.value)
        for _ in range(5):
            clock.time += timedelta(seconds=40)
            lease.check()
        assert lease_state(store).is_held(clock.time)
    with maintaining(store, clock) as second:
        assert second.number == lease.number + 1
        # It dies without a word: a minute later another one takes over, and it notices.
        clock.time += TTL
        with maintaining(store, clock) as third:
            assert third.number == second.number + 1
            with pytest.raises(BackstayError) as lost:
                second.check()
            assert isinstance(lost.value, errors.LeaseLost)


def test_a_broken_lease_stops_its_holder_and_stays_on_record() -> None:
    clock = SetClock()
    store = MemoryStore(clock)
    with maintaining(store, clock) as lease:
        with pytest.raises(BackstayError):
            break_lease(store, lease.number + 1, now=clock.time)
        break_lease(store, lease.number, now=clock.time)
        with pytest.raises(BackstayError) as lost:
            lease.check()
        assert "break-lease" in str(lost.value)
    assert [blob.name for blob in store.list("gc/") if blob.name.endswith("/broken")]
