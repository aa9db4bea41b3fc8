"""A standing watch of all keys, which a thread reads into a buffer of limited size.

etcd sends each revision to a watch that has caught up before it answers the write, so no compaction can overtake such a watch
(docs/decisions/0090). While the buffer is full, the thread waits, and the flow control of HTTP/2 makes etcd wait too. So a backlog
of any size needs a few MiB.
"""

import threading
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import closing
from typing import NamedTuple

from backstay import errors
from backstay.etcd.client import Client
from backstay.etcd.messages.watch import Event, EventType, WatchBatch
from backstay.runtime.closeable import Closing
lazy from backstay.formats import mvcc
lazy from backstay.formats.mvcc import KeyValue
lazy from backstay.repository.records import StoredRecord

BUFFER_BYTES = 4 << 20
_RECORD_COST = 200
"""The memory of a record without its key and value."""
_WAITED_SECONDS, _GATHER_SECONDS = 0.001, 0.05
"""After the thread had to wait for a response, it lets the next ones gather: waking up costs more than a revision."""


class Portion(NamedTuple):
    """Records in etcd's order. After one that `is_fragment`, more records of its last revision may follow."""

    records: Sequence[StoredRecord]
    is_fragment: bool


class Watch(Closing):
    """All records from revision `start` on. A compaction may have removed the records of `start` itself.

    `cancel` interrupts a wait for the next of the `portions`.
    """

    def __init__(
        self,
        start: int,
        portions: Generator[Portion],
        cancel: Callable[[], None] = lambda: None,
        *,
        buffer_bytes: int = BUFFER_BYTES,
    ) -> None:
        self.start = start
        self.taken = start - 1
        """The last revision that `take` has returned."""
        self.responses = 0
        """How many responses with events have arrived."""
        self.problem: BaseException | None = None
        """Why the watch has ended; None while it stands."""
        self._buffer_bytes = buffer_bytes
        self._cancel = cancel
        self._has_read_all = False
        self._last, self._is_last_whole, self._puts = start, False, set[bytes]()
        self._partial = list[StoredRecord]()
        self._buffer, self._size = list[StoredRecord](), 0
        self._changed = threading.Condition()
        threading.Thread(target=self._run, args=(portions,), name="backstay-watch", daemon=True).start()

    @classmethod
    def of_etcd(cls, client: Client, start: int, *, buffer_bytes: int = BUFFER_BYTES) -> Watch:
        """The watch of a running etcd, which stands until it is closed or fails."""
        changes = client.changes(start)
        return cls(start, _portions_of(changes), changes.cancel, buffer_bytes=buffer_bytes)

    @property
    def is_exhausted(self) -> bool:
        """Whether the portions have ended, as those of a snapshot do, and all whole revisions were taken."""
        with self._changed:
            return self._has_read_all and not self._buffer

    def take(self, seconds: float) -> list[StoredRecord]:
        """The whole revisions that arrive within `seconds`, or as many as fill the buffer.

        If the watch has ended, this returns the rest of the buffer, and then raises `problem`.
        """
        with self._changed:
            self._changed.wait_for(self._has_no_more_for_now, seconds)
            records, self._buffer, self._size = self._buffer, [], 0
            self._changed.notify_all()
            if records:
                self.taken = records[-1].main
            elif self.problem is not None:
                raise self.problem
        return records

    def end(self, problem: BaseException) -> None:
        """End the watch because of `problem`. The records in the buffer can still be taken."""
        with self._changed:
            self.problem = self.problem or problem
            self._changed.notify_all()
        self._cancel()

    def close(self) -> None:
        """End the watch. Idempotent."""
        self.end(errors.StreamBroken("the archiver has stopped watching etcd for changes"))

    def _has_no_more_for_now(self) -> bool:
        return self._size >= self._buffer_bytes or self._has_read_all or self.problem is not None

    def _run(self, portions: Generator[Portion]) -> None:
        try:
            with closing(portions):
                for portion in portions:
                    self.responses += 1
                    self._add(self._whole_revisions(portion))
                    if self.problem is not None:
                        return
        except Exception as problem:  # any error: `take` raises it in the thread of the follower
            self.end(problem)
        else:
            with self._changed:
                self._has_read_all = True
                self._changed.notify_all()

    def _add(self, records: list[StoredRecord]) -> None:
        with self._changed:
            self._buffer += records
            self._size += sum(len(record.key) + len(record.value) + _RECORD_COST for record in records)
            if self._size >= self._buffer_bytes:
                self._changed.notify_all()
                self._changed.wait_for(lambda: self._size < self._buffer_bytes or self.problem is not None)

    def _whole_revisions(self, portion: Portion) -> list[StoredRecord]:
        """The revisions that `portion` completes. A fragment may end in the middle of a revision."""
        whole = list[StoredRecord]()
        for record in portion.records:
            if record.main == self._last + 1:
                whole += self._partial
                self._last, self._is_last_whole, self._puts, self._partial = record.main, False, set(), []
            self._require_next(record)
            self._partial.append(record)
        if not portion.is_fragment:
            whole += self._partial
            self._is_last_whole, self._partial = True, []
        return whole

    def _require_next(self, record: StoredRecord) -> None:
        """Raise `EventsWrong` if a revision is missing, comes twice, or puts a key twice."""
        if record.main != self._last or self._is_last_whole or (not record.tombstone and record.key in self._puts):
            raise errors.EventsWrong(
                f"etcd skipped or repeated watch events: revision {self._last} was followed by revision "
                f"{record.main}, which modified key {record.key[:100]!r}",
            )
        if not record.tombstone:
            self._puts.add(record.key)


# --- events as records ---
#
# Makes records out of the events of a watch, byte for byte as etcd stores them.
#
# An event does not contain its sub revision. etcd numbers the changes of a transaction in the order in which it sends them, so the
# place of an event in its revision is the sub revision.


def _portions_of(batches: Iterable[WatchBatch]) -> Generator[Portion]:
    numbering = Numbering()
    asked_at = time.monotonic()
    for batch in batches:
        has_waited = time.monotonic() - asked_at > _WAITED_SECONDS
        yield Portion(list(numbering.records(batch.events)), batch.is_fragment)
        has_caught_up = not batch.is_fragment and batch.events[-1].item.mod_revision >= batch.header.revision
        if has_waited and has_caught_up:
            time.sleep(_GATHER_SECONDS)
        asked_at = time.monotonic()


class Numbering:
    """Counts the events of the last revision, because one revision may arrive in several messages."""

    def __init__(self) -> None:
        self._main, self._next = 0, 0

    def records(self, events: Iterable[Event]) -> Iterator[StoredRecord]:
        """The records of `events`. Pass the events of a watch in order, in one or more calls."""
        for kind, item, _ in events:
            main = int(item.mod_revision)
            if main != self._main:
                self._main, self._next = main, 0
            is_deletion = kind is EventType.DELETE
            stored = (
                KeyValue(item.key)
                if is_deletion
                else KeyValue(item.key, item.create_revision, item.mod_revision, item.version, item.value, item.lease)
            )
            yield StoredRecord(item.key, main, self._next, is_deletion, mvcc.encode_key_value(stored))
            self._next += 1
