"""The follower refuses a disturbed watch: a relay that drops, doubles or swaps events never gets a record into the archive."""

import threading
from collections.abc import Iterator, Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import patch

import pytest

from backstay import errors
from backstay.backups.archive import member_reader
from backstay.backups.archive.backlog import SharedSnapshot
from backstay.backups.archive.continuity import OtherHistoryError
from backstay.backups.archive.intervals import Intervals
from backstay.backups.archive.root_backup import end_of
from backstay.backups.archive.watch import Numbering, Watch
from backstay.errors import BackstayError
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.etcd.messages.results import Header, KeyValue
from backstay.etcd.messages.watch import Event, EventType, WatchBatch
from backstay.repository.records import StoredRecord
from backstay.runtime.clock import SystemClock
from backstay.text.values import ClusterId, LeaseId, MemberId, Revision

NO_SNAPSHOT = SharedSnapshot(Path())
HEADER = Header(ClusterId(1), MemberId(1), Revision(9), 1)


def put(revision: int, key: bytes = b"a", value: bytes = b"1") -> Event:
    at = Revision(revision)
    item = KeyValue(key=key, value=value, create_revision=at, mod_revision=at, version=1, lease=LeaseId(0))
    return Event(EventType.PUT, item, None)


HISTORY = [put(5), put(6), put(7), put(7, b"b"), put(8)]


class Relay:
    """A client whose watch sends `events` as fragments of `size` events, and which is at revision `newest`."""

    def __init__(self, events: Sequence[Event], size: int, newest: int) -> None:
        self._events, self._size = events, size
        self._is_cancelled = threading.Event()
        self.kv = SimpleNamespace(range=lambda *_, **__: SimpleNamespace(header=SimpleNamespace(revision=newest)))

    def changes(self, *_: Any, **__: Any) -> Relay:
        return self

    def close(self) -> None:
        pass

    def cancel(self) -> None:
        self._is_cancelled.set()

    def __iter__(self) -> Iterator[WatchBatch]:
        for start in range(0, len(self._events), self._size):
            stop = start + self._size
            yield WatchBatch(HEADER, tuple(self._events[start:stop]), stop < len(self._events))
        self._is_cancelled.wait()  # a watch stands


def seen(events: Sequence[Event], newest: int = 8, size: int = 100) -> list[StoredRecord]:
    """Read these events, after revision 5."""
    end, found = end_of(5, Numbering().records(HISTORY[:1])), list[StoredRecord]()
    with (
        patch.object(member_reader, "Client", lambda _: Relay(events, size, newest)),
        member_reader.Members(
            ConnectionOptions.of(["127.0.0.1:1"]), SystemClock(), Intervals(), NO_SNAPSHOT
        ) as cluster,
    ):
        while end.revision < newest or not found:
            if (changes := cluster.read(end, 0.01)) and changes.records:
                found += changes.records
                end = end_of(found[-1].main, found)
    return found


@pytest.mark.parametrize("size", [1, 3, 100])
def test_an_undisturbed_history_is_taken_with_its_order_inside_a_revision(size: int) -> None:
    assert [(each.main, each.sub, each.key) for each in seen(HISTORY, size=size)] == [
        (6, 0, b"a"),
        (7, 0, b"a"),
        (7, 1, b"b"),
        (8, 0, b"a"),
    ]


@pytest.mark.parametrize(
    "events",
    [
        [HISTORY[0], *HISTORY[2:]],
        [*HISTORY[:2], HISTORY[1], *HISTORY[2:]],
        [HISTORY[0], HISTORY[2], HISTORY[1], *HISTORY[3:]],
    ],
    ids=["dropped", "doubled", "swapped"],
)
def test_a_disturbed_history_is_refused(events: Sequence[Event]) -> None:
    with pytest.raises(BackstayError) as raised:
        seen(events)
    assert isinstance(raised.value, errors.EventsWrong)


@pytest.mark.parametrize("events", [[put(5, value=b"2"), *HISTORY[1:]], HISTORY[1:]], ids=["other", "silent"])
def test_another_last_revision_is_another_history(events: Sequence[Event]) -> None:
    with pytest.raises(OtherHistoryError):
        seen(events)


def test_a_lower_revision_is_another_history() -> None:
    with pytest.raises(OtherHistoryError):
        seen(HISTORY, newest=4)


def test_a_revision_is_taken_only_when_its_last_fragment_has_come() -> None:
    with Watch.of_etcd(cast(Client, Relay(HISTORY, 3, 8)), 5, buffer_bytes=1) as watch:
        assert [[record.main for record in watch.take(30)] for _ in range(2)] == [[5, 6], [7, 7, 8]]
