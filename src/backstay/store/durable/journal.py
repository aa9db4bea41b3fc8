"""The journal appends entries to etcd's write-ahead log (WAL) and reports, in order, when they become durable.

The engine applies requests before submitting them. Entries that arrive during an fsync are committed as the next group,
with one write and one fsync. If a write or fsync fails, the in-memory state contains changes that may not be on disk,
so the journal rejects further writes and the process must exit. Writes are never retried, because after a failed fsync
the kernel may report success for data that it has lost.

    Journal            the server's interface to the WAL
    wal_writer         encodes and writes groups of entries, in the Rust extension or in Python
    wal_segments       manages the WAL files, which are preallocated and rotated when full
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.durable import target_error
from backstay.errors import BackstayError
from backstay.formats.raft import HardState
from backstay.formats.wal import SEGMENT_SIZE, LogEnd, Metadata, SegmentName, SnapshotRecord
from backstay.formats.wal.layout import encode_metadata, encode_snapshot, parse_segment_name
from backstay.runtime import native
from backstay.store.durable.disk import StoreDisk
from backstay.store.durable.file_locks import DirectoryLocks
from backstay.store.durable.wal_segments import Segments
from backstay.store.durable.wal_writer import BOUNDS, Done, Explain, LogStart, LogTimings, LogWriter, PythonLogWriter
from backstay.telemetry.histograms import Durations


@dataclass(frozen=True, slots=True)
class JournalStart:
    """The information needed to resume an existing WAL: the end position, the member and cluster IDs, the Raft hard
    state and the last index.
    """

    end: LogEnd
    metadata: Metadata
    hard_state: HardState
    last_index: int


class Journal:
    """Appends entries to the WAL in `directory`. Only one thread may submit entries; a background thread performs the
    writes and fsyncs.
    """

    def __init__(
        self,
        directory: Path,
        start: JournalStart,
        disk: StoreDisk,
        locks: DirectoryLocks,
        *,
        segment_size: int = SEGMENT_SIZE,
    ) -> None:
        self.term = start.hard_state.term
        self._directory = directory
        self._is_closed = False
        self._segments = Segments(directory, start.end, disk, locks, segment_size)
        log = LogStart(
            offset=start.end.offset,
            checksum=start.end.checksum,
            metadata=start.metadata,
            hard_state=start.hard_state,
            last_index=start.last_index,
            segment_size=segment_size,
        )
        kind = PythonLogWriter if native.absent else NativeLogWriter
        self._writer: LogWriter = kind(self._segments, log, partial(_explain, self._segments))

    @property
    def failure(self) -> BackstayError | None:
        """The error that stopped the journal, or None if no error has occurred."""
        return self._writer.failure

    @property
    def last_index(self) -> int:
        """The index of the most recently submitted entry."""
        return self._writer.last_index

    @property
    def timings(self) -> LogTimings:
        """Histograms of WAL write and fsync latency."""
        return self._writer.timings

    @property
    def watermark(self) -> native.extension.Watermark | None:
        """The position up to which the WAL has been flushed to disk, which tells the native extension which writes are
        durable. None if the WAL is written by the Python implementation.
        """
        return self._writer.watermark if isinstance(self._writer, NativeLogWriter) else None

    def submit(self, entries: Sequence[bytes], done: Done | None = None) -> int:
        """Append encoded requests and `MembershipEntry` values in order, and return the index of the last entry.

        `done` is called once the entries are durable. Raises `JournalStopped` if an earlier write has failed.
        """
        self._refuse_when_closed()
        return self._writer.submit(entries, done)

    def append(self, entries: Sequence[bytes]) -> int:
        """Submit entries and block until they and all earlier entries are durable."""
        last = self.submit(entries)
        self._writer.flush()
        return last

    def note_snapshot(self, snapshot: SnapshotRecord) -> None:
        """Append a Raft snapshot record and wait until it is durable."""
        self._refuse_when_closed()
        self._writer.note_snapshot(snapshot)
        self._writer.flush()

    def begin_segment(self) -> None:
        """Start a new WAL segment so that a checkpoint can delete all entries submitted so far."""
        self._refuse_when_closed()
        self._writer.begin_segment()
        self._writer.flush()

    def segments(self) -> list[SegmentName]:
        """Return the names of the WAL segments in order."""
        names = (parse_segment_name(path.name) for path in self._directory.iterdir())
        return sorted(name for name in names if name is not None)

    def close(self) -> None:
        """Flush pending entries, stop the writer thread and close the current segment. The segment remains locked by
        `DirectoryLocks`.
        """
        if not self._is_closed:
            self._is_closed = True
            self._writer.close()
            self._segments.close()

    def _refuse_when_closed(self) -> None:
        if self._is_closed:
            raise self.failure or _stopped(str(self._directory), "the database was closed")


def _explain(segments: Segments, problem: Exception) -> BackstayError:
    """Convert `problem`, which stopped the journal, into the error that all later calls raise."""
    if isinstance(problem, OSError):
        problem = target_error(problem, segments.path)
    if isinstance(problem, BackstayError):
        return _stopped(problem.where, problem.why or problem.what)
    return _stopped(str(segments.path), "an internal error in backstay")


def _stopped(where: str, why: str) -> BackstayError:
    return errors.JournalStopped("the server can no longer write to its WAL", where=where, why=why)


# --- the native writer ---
#
# Adapts the Rust extension's WAL writer (`native/src/journal`) to the `LogWriter` interface.


class NativeLogWriter:
    """A WAL writer that uses the native extension to write and sync entries without holding the GIL. In tests, its disk
    operations go through the test's `StoreDisk` instead.
    """

    def __init__(self, segments: Segments, start: LogStart, explain: Explain) -> None:
        term, vote, commit = start.hard_state
        self._log = native.extension.LogWriter(
            segments,
            explain,
            BOUNDS,
            offset=start.offset,
            checksum=start.checksum,
            metadata=encode_metadata(start.metadata),
            term=term,
            vote=vote,
            commit=commit,
            last_index=start.last_index,
            segment_size=start.segment_size,
        )
        self.watermark = self._log.watermark

    @property
    def failure(self) -> BackstayError | None:
        return self._log.failure

    @property
    def last_index(self) -> int:
        return self._log.last_index

    @property
    def timings(self) -> LogTimings:
        written, *histograms = self._log.timings
        writes, syncs = (Durations(BOUNDS), Durations(BOUNDS))
        for durations, (counts, total) in zip((writes, syncs), histograms, strict=True):
            durations.counts, durations.total = list(counts), total
        return LogTimings(written, writes, syncs)

    def submit(self, entries: Sequence[bytes], done: Done | None) -> int:
        return self._log.submit(entries, done)

    def note_snapshot(self, snapshot: SnapshotRecord) -> None:
        self._log.note_snapshot(encode_snapshot(snapshot))

    def begin_segment(self) -> None:
        self._log.begin_segment()

    def flush(self) -> None:
        self._log.flush()

    def close(self) -> None:
        self._log.close()
