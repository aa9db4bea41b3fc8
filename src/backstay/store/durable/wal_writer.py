"""Defines `LogWriter`, the interface between the journal and its writer thread, and its Python implementation
`PythonLogWriter`.

The Rust extension provides a faster writer (`native/src/journal`) with byte-identical output. A writer collects the
entries that arrive during an fsync and writes them as one group, followed by the new Raft state:

    entry n, entry n+1, ..., state {term, vote, commit: index of the last entry}

When a segment is full, the writer starts a new one with the running checksum, the metadata and the Raft state.
"""

import contextlib
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from backstay.errors import BackstayError
from backstay.formats.raft import EntryType, HardState, LogEntry
from backstay.formats.wal import LogEncoder, Metadata, SnapshotRecord
from backstay.store.durable.wal_segments import Segments
from backstay.store.membership_entry import MembershipEntry
from backstay.telemetry.histograms import Durations, doubling

BOUNDS = doubling(0.001, 14)
"""The histogram bucket boundaries in seconds, which match etcd's."""

Done = Callable[[BackstayError | None], None]
"""A completion callback, invoked on a writer thread with None once the submitted entries are durable, or with the error
that stopped the writer.

The callback must not raise an exception or block on the journal.
"""
Explain = Callable[[Exception], BackstayError]
"""A function that converts the exception that stopped the writer into the error reported to all later callers."""


class LogTimings(NamedTuple):
    """WAL metrics: the total bytes written and histograms of write and fsync latency."""

    written_bytes: int
    writes: Durations
    syncs: Durations


@dataclass(frozen=True, slots=True)
class LogStart:
    """The position at which a WAL writer resumes. `offset` is within the last segment, and `checksum` covers the WAL up
    to that offset.
    """

    offset: int
    checksum: int
    metadata: Metadata
    hard_state: HardState
    last_index: int
    segment_size: int


class LogWriter(Protocol):
    """Writes groups of WAL entries on a dedicated thread. After a failure, the writer stops permanently and every
    further attempt to write raises the error.
    """

    @property
    def failure(self) -> BackstayError | None:
        """The error that stopped the writer, or None if no error has occurred."""
        ...

    @property
    def last_index(self) -> int:
        """The index of the most recently submitted entry."""
        ...

    @property
    def timings(self) -> LogTimings:
        """Metrics for the volume and latency of WAL writes so far."""
        ...

    def submit(self, entries: Sequence[bytes], done: Done | None) -> int:
        """Append entries and return the index of the last entry."""
        ...

    def note_snapshot(self, snapshot: SnapshotRecord) -> None:
        """Append a Raft snapshot record."""
        ...

    def begin_segment(self) -> None:
        """Start a new segment after the entries submitted so far, even if the current segment is not full."""
        ...

    def flush(self) -> None:
        """Wait until all entries submitted so far are durable."""
        ...

    def close(self) -> None:
        """Flush pending entries and stop the writer thread."""
        ...


@dataclass(slots=True)
class _Group:
    """A batch of WAL records to write together, and the callbacks to invoke once they are durable."""

    records: list[LogEntry | SnapshotRecord] = field(default_factory=list)
    dones: deque[Done] = field(default_factory=deque)
    submission: int = 0
    """The sequence number of the last `submit`, `note_snapshot` or `begin_segment` call included in this group."""
    ends_segment: bool = False


class PythonLogWriter:
    """The pure Python WAL writer, used when the Rust extension is not available."""

    def __init__(self, segments: Segments, start: LogStart, explain: Explain) -> None:
        self._segments = segments
        self._start = start
        self._explain = explain
        self._encoder = LogEncoder(start.checksum)
        self._offset = start.offset
        self._state = start.hard_state
        self.last_index = start.last_index
        self._durable_index = start.last_index
        self._durable_submission = 0
        self._is_prepared = False
        self._condition = threading.Condition()
        self._group = _Group()
        self._is_closing = False
        self._failure: BackstayError | None = None
        self._timings = LogTimings(0, Durations(BOUNDS), Durations(BOUNDS))
        self._thread = threading.Thread(target=self._run, name="journal", daemon=True)
        self._thread.start()

    @property
    def failure(self) -> BackstayError | None:
        return self._failure

    @property
    def timings(self) -> LogTimings:
        return self._timings

    def submit(self, entries: Sequence[bytes], done: Done | None) -> int:
        with self._condition:
            self._raise_failure()
            for data in entries:
                self.last_index += 1
                kind = EntryType.CONF_CHANGE if type(data) is MembershipEntry else EntryType.NORMAL
                self._group.records.append(LogEntry(self._state.term, self.last_index, kind, data))
            self._add(done)
            return self.last_index

    def note_snapshot(self, snapshot: SnapshotRecord) -> None:
        with self._condition:
            self._raise_failure()
            self._group.records.append(snapshot)
            self._add(None)

    def begin_segment(self) -> None:
        with self._condition:
            self._raise_failure()
            self._group.ends_segment = True
            self._add(None)

    def flush(self) -> None:
        with self._condition:
            last = self._group.submission
            while self._durable_submission < last:
                self._raise_failure()
                self._condition.wait()

    def close(self) -> None:
        with self._condition:
            self._is_closing = True
            self._condition.notify_all()
        self._thread.join()

    def _raise_failure(self) -> None:
        if self._failure is not None:
            raise self._failure

    def _add(self, done: Done | None) -> None:
        self._group.submission += 1
        if done is not None:
            self._group.dones.append(done)
        self._condition.notify_all()

    # --- on the journal's thread ---

    def _run(self) -> None:
        group = _Group()
        try:
            while self._next(group):
                self._write(group.records)
                with self._condition:
                    self._durable_submission = group.submission
                    self._condition.notify_all()
                while group.dones:
                    group.dones.popleft()(None)
                self._begin_next_segment(is_requested=group.ends_segment)
        except Exception as problem:
            self._fail(group, problem)
            if not isinstance(problem, (OSError, BackstayError)):
                raise

    def _next(self, group: _Group) -> bool:
        """Wait for pending records and move them into the empty `group`. Return False once the writer has been closed
        and no records remain.
        """
        with self._condition:
            while self._group.submission == group.submission and not self._is_closing:
                self._condition.wait()
            if self._group.submission == group.submission:
                return False
            group.records, group.dones = self._group.records, self._group.dones
            group.submission, group.ends_segment = self._group.submission, self._group.ends_segment
            self._group.records, self._group.dones, self._group.ends_segment = [], deque(), False
            return True

    def _write(self, records: list[LogEntry | SnapshotRecord]) -> None:
        frames: list[bytes] = []
        for record in records:
            if isinstance(record, LogEntry):
                frames.append(self._encoder.entry(record))
                self._durable_index = record.index
            else:
                frames.append(self._encoder.snapshot(record))
        if self._durable_index != self._state.commit:
            self._state = self._state._replace(commit=self._durable_index)
            frames.append(self._encoder.state(self._state))
        if not frames:
            return
        data = b"".join(frames)
        begun = time.perf_counter()
        self._segments.write(data, self._offset)
        written = time.perf_counter()
        self._segments.sync()
        self._timings.writes.observe(written - begun)
        self._timings.syncs.observe(time.perf_counter() - written)
        self._offset += len(data)
        self._timings = self._timings._replace(written_bytes=self._timings.written_bytes + len(data))

    def _begin_next_segment(self, *, is_requested: bool) -> None:
        size = self._start.segment_size
        if self._offset >= size // 2 and not self._is_prepared:
            self._segments.prepare()
            self._is_prepared = True
        if is_requested or self._offset >= size:
            metadata = self._start.metadata
            frames = (
                self._encoder.crc(),
                self._encoder.metadata(metadata.node_id, metadata.cluster_id),
                self._encoder.state(self._state),
            )
            head = b"".join(frames)
            self._segments.cut(head, self._durable_index + 1, self._offset)
            self._offset, self._is_prepared = len(head), False

    def _fail(self, group: _Group, problem: Exception) -> None:
        with self._condition:
            self._failure = self._explain(problem)
            dones = group.dones + self._group.dones
            self._condition.notify_all()
        for done in dones:
            with contextlib.suppress(Exception):  # Call the remaining callbacks even if one raises an exception.
                done(self._failure)
