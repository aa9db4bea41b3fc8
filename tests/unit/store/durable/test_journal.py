"""The journal acknowledges in order, after the sync and never after a failure."""

import errno
import os
import threading
from pathlib import Path
from typing import ClassVar

import pytest

from backstay.errors import BackstayError
from backstay.formats import requests
from backstay.store.durable import LocalStoreDisk, open_store
from tests.support.server.durable_stores import SMALL, do, keys_of, put

pytestmark = pytest.mark.usefixtures("implementation")


class FullDisk(LocalStoreDisk):
    """Full, once somebody says so."""

    full = False

    def write_at(self, descriptor: int, data: bytes, offset: int) -> None:
        if self.full:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        super().write_at(descriptor, data, offset)


class CountedDisk(LocalStoreDisk):
    """Counts the syncs of the journal."""

    syncs = 0

    def sync_data(self, descriptor: int) -> None:
        self.syncs += 1
        super().sync_data(descriptor)


def test_acknowledgements_come_in_order_and_share_syncs(tmp_path: Path) -> None:
    disk = CountedDisk()
    store = open_store(tmp_path / "data", disk=disk)
    order: list[int] = []
    for number in range(500):
        body = requests.Put(key=b"key", value=b"%d" % number)
        do(store, body, lambda failure, number=number: order.append(number if failure is None else -1))  # type: ignore[misc]
    store.close()
    assert order == list(range(500))
    assert disk.syncs < 500


def test_a_full_disk_stops_acknowledging_for_good_and_loses_nothing(tmp_path: Path) -> None:
    disk = FullDisk()
    store = open_store(tmp_path / "data", disk=disk)
    put(store, "a", "1")
    disk.full = True
    with pytest.raises(BackstayError) as stopped:
        put(store, "b", "2")
    assert stopped.value.kind.code == "journal-stopped"
    disk.full = False
    with pytest.raises(BackstayError):
        put(store, "c", "3")
    assert store.journal.failure is not None
    store.close()
    again = open_store(tmp_path / "data")
    assert keys_of(again) == {"a": "1"}
    again.close()


def test_a_failed_rotation_stops_the_journal_after_the_acknowledged_entries(tmp_path: Path) -> None:
    class NoRoom(LocalStoreDisk):
        def create(self, path: Path, mode: int) -> int:
            if path.name == "0.tmp":
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            return super().create(path, mode)

    store = open_store(tmp_path / "data", disk=NoRoom(), options=SMALL)
    count = 0
    with pytest.raises(BackstayError) as stopped:
        while count < 1000:
            put(store, f"{count}", "value" * 20)
            count += 1
    assert stopped.value.kind.code == "journal-stopped"
    store.close()
    again = open_store(tmp_path / "data", options=SMALL)
    assert keys_of(again).keys() >= {str(number) for number in range(count)}
    again.close()


def test_timings_count_every_group_and_byte(tmp_path: Path) -> None:
    store = open_store(tmp_path / "data")
    before = store.journal.timings.written_bytes
    put(store, "a", "1" * 1000)
    put(store, "b", "2" * 1000)
    timings = store.journal.timings
    store.close()
    assert 2000 < timings.written_bytes - before < 2500
    assert sum(timings.syncs.counts) == sum(timings.writes.counts) == 2
    assert 0 < timings.syncs.total < 60


def test_the_next_segment_is_ready_before_it_is_needed_and_leaves_nothing_behind(tmp_path: Path) -> None:
    class NoticedDisk(LocalStoreDisk):
        makers: ClassVar[set[str]] = set()

        def allocate(self, descriptor: int, size: int) -> None:
            self.makers.add(threading.current_thread().name)
            super().allocate(descriptor, size)

    store = open_store(tmp_path / "data", disk=NoticedDisk(), options=SMALL)
    while len(store.journal.segments()) < 3:
        put(store, "key", "value" * 20)
    for _ in range(25):  # past the half of the third
        put(store, "key", "value" * 20)
    store.close()
    assert NoticedDisk.makers == {"MainThread", "next segment"}
    assert all(each.suffix == ".wal" for each in (tmp_path / "data" / "member" / "wal").iterdir())


@pytest.mark.filterwarnings("ignore::pytest.PytestUnhandledThreadExceptionWarning")
@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
def test_a_callback_that_raises_stops_the_journal(tmp_path: Path) -> None:
    def fail(failure: BackstayError | None) -> None:
        raise ValueError("a defect")

    store = open_store(tmp_path / "data")
    store.journal.submit([b""], fail)
    with pytest.raises(BackstayError, match="can no longer write to its WAL"):
        while True:
            store.journal.append([b""])
    store.close()
