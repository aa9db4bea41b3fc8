"""The journal appends entries to etcd's write-ahead log, and reports in order which of them are on stable storage.

The engine applies requests first, then submits them. The entries that arrive during a sync form the next group: one write, one
sync. After a failed write or sync, the state in memory has changes that may not be on the disk. The journal then
refuses all calls, and the process must end. It never retries a write, because after a failed sync the kernel may report success
for data that it has lost.

    Journal            the interface between the store and its log
    log_writer         encodes and writes groups of entries: in the Rust extension, or in Python
    segments           the files of the log, allocated in advance and replaced when they are full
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
    """Where a journal continues an existing log: its end, the ids of member and cluster, the raft state, the last entry."""

    end: LogEnd
    metadata: Metadata
    hard_state: HardState
    last_index: int


class Journal:
    """Appends to the log in `directory`. Call `submit` from one thread only; another thread writes and syncs."""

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
        """Why the journal has stopped; None while it works."""
        return self._writer.failure

    @property
    def last_index(self) -> int:
        """The index of the newest entry that was submitted."""
        return self._writer.last_index

    @property
    def timings(self) -> LogTimings:
        """Histograms of the duration of writes and syncs."""
        return self._writer.timings

    @property
    def watermark(self) -> native.extension.Watermark | None:
        """Tells the extension which submissions are durable; None if the journal runs in Python."""
        return self._writer.watermark if isinstance(self._writer, NativeLogWriter) else None

    def submit(self, entries: Sequence[bytes], done: Done | None = None) -> int:
        """Append encoded requests and `MembershipEntry`s, in order; returns the index of the last.

        `done` is called when they are durable. Raises `JournalStopped` after a failure.
        """
        self._refuse_when_closed()
        return self._writer.submit(entries, done)

    def append(self, entries: Sequence[bytes]) -> int:
        """Like `submit`, but waits until the entries, and all earlier ones, are durable."""
        last = self.submit(entries)
        self._writer.flush()
        return last

    def note_snapshot(self, snapshot: SnapshotRecord) -> None:
        """Append the record of a raft snapshot, and wait until it is durable."""
        self._refuse_when_closed()
        self._writer.note_snapshot(snapshot)
        self._writer.flush()

    def begin_segment(self) -> None:
        """Continue in a new segment, so that a checkpoint can delete everything that was submitted so far."""
        self._refuse_when_closed()
        self._writer.begin_segment()
        self._writer.flush()

    def segments(self) -> list[SegmentName]:
        """The segments of the log, in order."""
        names = (parse_segment_name(path.name) for path in self._directory.iterdir())
        return sorted(name for name in names if name is not None)

    def close(self) -> None:
        """Write what was submitted, stop the thread, and close the segment, which stays locked by `DirectoryLocks`."""
        if not self._is_closed:
            self._is_closed = True
            self._writer.close()
            self._segments.close()

    def _refuse_when_closed(self) -> None:
        if self._is_closed:
            raise self.failure or _stopped(str(self._directory), "the database was closed")


def _explain(segments: Segments, problem: Exception) -> BackstayError:
    """The error for all later calls after `problem` has stopped the journal."""
    if isinstance(problem, OSError):
        problem = target_error(problem, segments.path)
    if isinstance(problem, BackstayError):
        return _stopped(problem.where, problem.why or problem.what)
    return _stopped(str(segments.path), "an internal error in backstay")


def _stopped(where: str, why: str) -> BackstayError:
    return errors.JournalStopped("the server can no longer write to its WAL", where=where, why=why)


# --- the native writer ---
#
# Makes the log writer of the Rust extension (`native/src/journal`) available as a `LogWriter`.


class NativeLogWriter:
    """Encodes, writes and syncs without Python's global lock. In tests, it calls the test's `StoreDisk` for every operation."""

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
