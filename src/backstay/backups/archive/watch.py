"""A long-lived watch on all keys, which a background thread reads into a bounded buffer.

Once a watch has caught up, etcd sends it each revision before acknowledging the write, so a compaction cannot overtake
it (decision 0090). When the buffer is full, the thread blocks and HTTP/2 flow control applies backpressure to etcd, so
a long backlog does not have to fit in memory.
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
"""The memory overhead of one record in bytes, excluding its key and value."""
_WAITED_SECONDS, _GATHER_SECONDS = 0.001, 0.05
"""Timings for processing watch responses in groups, because waking the reader thread costs more than processing one
revision. If the watch has caught up and the thread waited longer than `_WAITED_SECONDS` for a response, it sleeps for
`_GATHER_SECONDS` to let more responses accumulate.
"""


class Portion(NamedTuple):
    """A chunk of key-value records in revision order. If `is_fragment` is true, more records of the last revision may follow."""

    records: Sequence[StoredRecord]
    is_fragment: bool


class Watch(Closing):
    """A buffered stream of all key-value records from revision `start` onwards. The records of `start` itself may be
    missing because of compaction.

    `portions` is a generator that yields the watch responses, and `cancel` is a callback that interrupts it while it is
    blocked.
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
        """The last revision returned by `take`."""
        self.responses = 0
        """The number of responses received that contained events."""
        self.problem: BaseException | None = None
        """The error that ended the watch, or None while it is active."""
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
        """Open a watch on a running etcd. It stays active until it is closed or fails."""
        changes = client.changes(start)
        return cls(start, _portions_of(changes), changes.cancel, buffer_bytes=buffer_bytes)

    @property
    def is_exhausted(self) -> bool:
        """Whether there is nothing left to read: the source has ended and all complete revisions have been consumed. A
        snapshot is an example of a source that ends.
        """
        with self._changed:
            return self._has_read_all and not self._buffer

    def take(self, seconds: float) -> list[StoredRecord]:
        """Return the complete revisions that arrive within `seconds`, returning early if the buffer fills.

        After the watch has ended, the remaining buffered records are returned first, and the next call raises
        `problem`.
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
        """End the watch with the error `problem`. Records that are already buffered can still be read."""
        with self._changed:
            self.problem = self.problem or problem
            self._changed.notify_all()
        self._cancel()

    def close(self) -> None:
        """Stop the watch. Safe to call more than once."""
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
        except Exception as problem:  # Catch all errors so that `take` can re-raise them in the follower's thread.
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
        """Return the records of the revisions that have been received in full, now that `portion` has arrived. A
        fragment of a watch response can end in the middle of a revision, so that revision's records are held back until
        the rest arrives.
        """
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
        """Raise `EventsWrong` if a revision is skipped or repeated, or writes the same key twice."""
        if record.main != self._last or self._is_last_whole or (not record.tombstone and record.key in self._puts):
            raise errors.EventsWrong(
                f"etcd skipped or repeated watch events: revision {self._last} was followed by revision "
                f"{record.main}, which modified key {record.key[:100]!r}",
            )
        if not record.tombstone:
            self._puts.add(record.key)


# --- events as records ---
# Convert watch events to key-value records that are byte-identical to those that etcd stores.
#
# Events do not include a sub-revision. etcd sends a transaction's changes in the order in which it numbers them, so an
# event's position within its revision is its sub-revision.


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
    """A counter that assigns sub-revisions to watch events. It keeps state between calls because one revision can span
    several messages.
    """

    def __init__(self) -> None:
        self._main, self._next = 0, 0

    def records(self, events: Iterable[Event]) -> Iterator[StoredRecord]:
        """Convert watch events to key-value records. Events must be passed in order, in one or more calls."""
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
