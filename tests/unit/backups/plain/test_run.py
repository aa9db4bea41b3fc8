"""One run of rotate, from an honest member to several places."""

import json
import os
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.plain.compress_encrypt import Sealing
from backstay.backups.plain.destination import Destination, examine
from backstay.backups.plain.file_names import record_name
from backstay.backups.plain.run import RotateOptions, Rotation, rotate
from backstay.blobs.interface import Blob, Chunks, Content
from backstay.blobs.local import LocalStore
from backstay.durable import LocalDisk
from backstay.policy.plain_retention import Retention
from backstay.telemetry import SilentProgress
from backstay.text.values import ClusterId, MemberId
from tests.support.backups.snapshot_saves import OTHER_ID, OWN_ID, SteppingClock, answering, content_of, source_of
from tests.support.services.memory_store import MemoryStore

WISH = RotateOptions(Retention(timedelta(days=30)), Sealing())


class _FullStore(MemoryStore):
    def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
        raise errors.StorageFull("full", where=self.location)


class _LaterClock(SteppingClock):
    """The same clock, some days later."""

    def __init__(self, days: int) -> None:
        super().__init__()
        self._days = timedelta(days=days)

    def now(self) -> datetime:
        return super().now() + self._days


LIVING, DEAD = (ClusterId(0xC1), OWN_ID), (ClusterId(0xC2), OTHER_ID)


def _run(
    scratch: Path,
    *places: Destination,
    wish: RotateOptions = WISH,
    days: int = 0,
    cluster: tuple[ClusterId | None, MemberId] = (None, OWN_ID),
    ahead: int = 0,
) -> Rotation:
    """A run after so many `days`, by a clock that is `ahead` of the storages' by others."""
    for place in places:
        if isinstance(place.store, MemoryStore):
            place.store.clock = _LaterClock(days)
    source = source_of(content_of(), own=answering(content_of(), member_id=cluster[1]))
    return rotate(
        places,
        replace(source, cluster_id=cluster[0]),
        wish,
        staging_parent=scratch,
        disk=LocalDisk(),
        clock=_LaterClock(days + ahead),
        progress=SilentProgress(),
    )


@pytest.mark.parametrize("compress", [False, True])
def test_a_backup_arrives_with_its_record_and_nothing_else_stays(tmp_path: Path, compress: bool) -> None:
    place = Destination(LocalStore(tmp_path), tmp_path)
    rotation = _run(tmp_path, place, wish=RotateOptions(WISH.retention, Sealing(compress)))
    names = sorted(path.name for path in tmp_path.iterdir())
    assert names == [rotation.record.file, f"{rotation.record.file}.json"]
    assert all(path.stat().st_mode & 0o777 == 0o600 for path in tmp_path.iterdir())
    assert [held.record for held in examine(place).backups] == [rotation.record]


def test_a_second_run_in_the_same_second_gets_its_own_name(tmp_path: Path) -> None:
    place = Destination(MemoryStore())
    assert _run(tmp_path, place).record.file != _run(tmp_path, place).record.file


def test_a_place_that_fails_does_not_stop_the_others(tmp_path: Path) -> None:
    full, whole = Destination(_FullStore()), Destination(MemoryStore())
    first, second = _run(tmp_path, full, whole).arrivals
    assert first.failure is not None and isinstance(first.failure, errors.StorageFull)
    assert second.failure is None and second.cleanup is not None
    assert len(examine(whole).backups) == 1


def test_a_snapshot_that_is_too_small_goes_nowhere(tmp_path: Path) -> None:
    place = Destination(MemoryStore())
    with pytest.raises(errors.BackstayError) as raised:
        _run(tmp_path, place, wish=RotateOptions(WISH.retention, Sealing(), min_size=1 << 40))
    assert isinstance(raised.value, errors.SnapshotInvalid)
    assert not place.store.list() and not os.listdir(tmp_path)


class _DeadStore(MemoryStore):
    def list(self, prefix: str = "") -> Sequence[Blob]:
        raise errors.StorageUnreachable("no connection", where=self.location)


def test_a_failed_destination_does_not_block_the_working_one(tmp_path: Path) -> None:
    dead, living = Destination(_DeadStore()), Destination(MemoryStore())
    rotation = _run(tmp_path, dead, living)
    first, second = rotation.arrivals
    assert first.failure is not None
    assert isinstance(first.failure, errors.StorageUnreachable)
    assert second.failure is None
    assert [held.record for held in examine(living).backups] == [rotation.record]


def test_without_a_working_destination_nothing_is_saved(tmp_path: Path) -> None:
    with pytest.raises(errors.BackstayError) as refused:
        _run(tmp_path, Destination(_DeadStore()))
    assert isinstance(refused.value, errors.StorageUnreachable)
    assert list(tmp_path.iterdir()) == []


class _WithoutRecords(MemoryStore):
    """Takes backups, and the record of none."""

    def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
        if name.endswith(".json"):
            raise errors.StorageUnreachable("no connection", where=self.location)
        return super().put(name, content, create_only=create_only)


MONTH = RotateOptions(Retention(timedelta(days=30), keep_last=1), Sealing())


def _without_cluster(store: MemoryStore, backup: str) -> None:
    """As releases wrote it that did not say of which cluster a backup is."""
    value = json.loads(b"".join(store.get(record_name(backup))))
    del value["backstay"]["cluster"], value["backstay"]["cluster_name"]
    store.put(record_name(backup), json.dumps(value).encode(), create_only=False)


@pytest.mark.parametrize("is_old_release", [False, True])
def test_the_last_backups_of_a_dead_cluster_outlive_the_cleanup_of_another_one(
    tmp_path: Path, is_old_release: bool
) -> None:
    store = MemoryStore()
    dead = [_run(tmp_path, Destination(store), wish=MONTH, days=day, cluster=DEAD).record.file for day in (0, 1)]
    first = _run(tmp_path, Destination(store), wish=MONTH, days=2, cluster=LIVING).record.file
    if is_old_release:
        for name in (*dead, first):
            _without_cluster(store, name)
    last = _run(tmp_path, Destination(store), wish=MONTH, days=90, cluster=LIVING)
    assert {blob.name for blob in store.list() if not blob.name.endswith(".json")} == {*dead, last.record.file}
    assert last.arrivals[0].cleanup is not None
    assert last.arrivals[0].cleanup.removed == (first,), "its own old one goes, also one of an earlier release"


class _Unreadable(MemoryStore):
    """Takes everything, and loses the connection while a backup is read back."""

    def get(self, name: str, *, offset: int = 0, length: int | None = None) -> Chunks:
        if not name.endswith(".json"):
            raise errors.StorageUnreachable("no connection", where=self.location)
        yield from super().get(name, offset=offset, length=length)


def test_a_backup_that_was_sent_whole_stays_when_the_storage_fails_afterwards(tmp_path: Path) -> None:
    store = _Unreadable()
    (arrival,) = _run(tmp_path, Destination(store)).arrivals
    assert arrival.failure is not None and "uploaded and exists" in str(arrival.failure)
    assert [held.file.good for held in examine(Destination(store)).backups] == [True]


class _Killed(MemoryStore):
    """The process ends when the first `puts` objects have arrived."""

    puts = 0

    def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
        if not self.puts:
            raise errors.StorageUnreachable("no connection", where=self.location)
        self.puts -= 1
        return super().put(name, content, create_only=create_only)

    def delete(self, name: str) -> None:
        if not self.puts:
            raise errors.StorageUnreachable("no connection", where=self.location)
        super().delete(name)


def test_leftovers_of_a_killed_run_are_deleted_with_old_backups(tmp_path: Path) -> None:
    store = _Killed()
    for day, puts in enumerate((1, 2)):
        store.puts = puts
        _run(tmp_path, Destination(store), wish=MONTH, days=day)
    store.puts = 100
    last = _run(tmp_path, Destination(store), wish=MONTH, days=90).record.file
    assert [blob.name for blob in store.list()] == [last, record_name(last)]


def test_a_backup_whose_record_does_not_arrive_is_not_left_for_ever(tmp_path: Path) -> None:
    """Rotation deletes only backups that have a `.json` file."""
    store = _WithoutRecords()
    (arrival,) = _run(tmp_path, Destination(store)).arrivals
    assert arrival.failure is not None and isinstance(arrival.failure, errors.StorageUnreachable)
    assert not store.list()


class _FullUntilCleaned(MemoryStore):
    """Takes records, and a backup only after something was deleted."""

    is_cleaned = False

    def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
        if not self.is_cleaned and self.is_filled:
            raise errors.StorageFull("full", where=self.location)
        return super().put(name, content, create_only=create_only)

    is_filled = False

    def delete(self, name: str) -> None:
        self.is_cleaned = True
        super().delete(name)


def test_a_full_place_is_cleaned_once_and_tried_again(tmp_path: Path) -> None:
    store = _FullUntilCleaned()
    place = Destination(store)
    month = RotateOptions(Retention(timedelta(days=30), keep_last=1), Sealing())
    old = [_run(tmp_path, place, wish=month, days=day).record.file for day in (0, 1)]
    store.is_filled = True
    rotation = _run(tmp_path, place, wish=month, days=40)
    assert rotation.arrivals[0].failure is None
    kept = {held.record.file for held in examine(place).backups if held.record is not None}
    assert rotation.record.file in kept
    assert old[0] not in kept, "the older one made room"


def test_a_full_storage_without_expired_backups_keeps_them_all(tmp_path: Path) -> None:
    store = _FullUntilCleaned()
    place = Destination(store)
    only = _run(tmp_path, place).record.file
    store.is_filled = True
    rotation = _run(tmp_path, place, days=40)
    assert rotation.arrivals[0].failure is not None
    assert isinstance(rotation.arrivals[0].failure, errors.StorageFull)
    assert [held.record.file for held in examine(place).backups if held.record is not None] == [only]


def test_a_clock_that_is_ahead_of_the_storage_lets_nothing_go(tmp_path: Path) -> None:
    place = Destination(MemoryStore())
    for _ in range(6):
        _run(tmp_path, place)
    for days, ahead, removed in ((0, 40, 0), (40, 0, 4)):
        (arrival,) = _run(tmp_path, place, days=days, ahead=ahead).arrivals
        assert arrival.cleanup is not None
        assert len(arrival.cleanup.removed) == removed
