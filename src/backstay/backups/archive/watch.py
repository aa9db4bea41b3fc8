"""A standing watch of all keys, which a thread reads into a buffer of limited size.

etcd sends each revision to a watch that has caught up before it answers the write, so no compaction can overtake such a watch
(docs/decisions/0090). While the buffer is full, the thread waits, and the flow control of HTTP/2 makes etcd wait too. So a backlog
of any size needs one watch and a few MiB. It must be one watch, because etcd reads the whole backlog for each new one.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Iterable, Iterator

from backstay import errors
from backstay.etcd.client import Client
from backstay.etcd.messages.transactions import FROM_KEY
from backstay.etcd.messages.watch import Event, EventType, WatchBatch
from backstay.formats import mvcc
from backstay.formats.mvcc import KeyValue
from backstay.repository.records import StoredRecord
from backstay.runtime.closeable import Closing

FIRST_KEY = b"\0"
BUFFER_BYTES = 4 << 20
_RECORD_COST = 200
"""The memory of a record without its key and value."""
_WAITED_SECONDS, _GATHER_SECONDS = 0.001, 0.05
"""After the thread had to wait for a response, it lets the next ones gather: waking up costs more than a revision."""


class Watch(Closing):
    """All records from revision `start` on. A compaction may have removed the records of `start` itself."""

    def __init__(self, client: Client, start: int, *, buffer_bytes: int = BUFFER_BYTES) -> None:
        self.start = start
        self.taken = start - 1
        """The last revision that `take` has returned."""
        self.responses = 0
        """How many responses with events have arrived."""
        self.problem: BaseException | None = None
        """Why the watch has ended; None while it stands."""
        self._buffer_bytes, self._numbering = buffer_bytes, Numbering()
        self._last, self._is_last_whole, self._puts = start, False, set[bytes]()
        self._partial = list[StoredRecord]()
        self._buffer, self._size = list[StoredRecord](), 0
        self._changed = threading.Condition()
        # `sealed`, because backups of an encrypted store have the encrypted values too.
        self._watcher = client.watch(FIRST_KEY, range_end=FROM_KEY, start_revision=start, fragment=True, sealed=True)
        threading.Thread(target=self._run, name="backstay-watch", daemon=True).start()

    def take(self, seconds: float) -> list[StoredRecord]:
        """The whole revisions that arrive within `seconds`, or as many as fill the buffer.

        If the watch has ended, this returns the rest of the buffer, and then raises `problem`.
        """
        with self._changed:
            self._changed.wait_for(lambda: self._size >= self._buffer_bytes or self.problem is not None, seconds)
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
        self._watcher.cancel()

    def close(self) -> None:
        """End the watch. Idempotent."""
        self.end(errors.STREAM_BROKEN.error("the archive has stopped watching etcd for changes"))

    def _run(self) -> None:
        try:
            asked_at = time.monotonic()
            for response in self._watcher:
                has_waited = time.monotonic() - asked_at > _WAITED_SECONDS
                if response.events:
                    self.responses += 1
                    self._add(self._whole_revisions(response))
                if has_waited and not response.is_fragment:
                    time.sleep(_GATHER_SECONDS)
                asked_at = time.monotonic()
        except Exception as problem:  # any error: `take` raises it in the thread of the follower
            self.end(problem)

    def _add(self, records: list[StoredRecord]) -> None:
        with self._changed:
            self._buffer += records
            self._size += sum(len(record.key) + len(record.value) + _RECORD_COST for record in records)
            if self._size >= self._buffer_bytes:
                self._changed.notify_all()
                self._changed.wait_for(lambda: self._size < self._buffer_bytes or self.problem is not None)

    def _whole_revisions(self, response: WatchBatch) -> list[StoredRecord]:
        """The revisions that `response` completes. A fragment may end in the middle of a revision."""
        whole = list[StoredRecord]()
        for record in self._numbering.records(response.events):
            if record.main == self._last + 1:
                whole += self._partial
                self._last, self._is_last_whole, self._puts, self._partial = record.main, False, set(), []
            self._require_next(record)
            self._partial.append(record)
        if not response.is_fragment:
            whole += self._partial
            self._is_last_whole, self._partial = True, []
        return whole

    def _require_next(self, record: StoredRecord) -> None:
        """Raise `EVENTS_WRONG` if a revision is missing, comes twice, or puts a key twice."""
        if record.main != self._last or self._is_last_whole or (not record.tombstone and record.key in self._puts):
            raise errors.EVENTS_WRONG.error(
                f"etcd left out changes or sent changes twice: after revision {self._last} came revision {record.main}, "
                f"with a change of the key {record.key[:100]!r}",
            )
        if not record.tombstone:
            self._puts.add(record.key)


# --- events as records ---
#
# Makes records out of the events of a watch, byte for byte as etcd stores them.
#
# An event does not contain its sub revision. etcd numbers the changes of a transaction in the order in which it sends them, so the
# place of an event in its revision is the sub revision.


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
