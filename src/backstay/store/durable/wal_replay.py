"""Reads the base database and the WAL from disk. Used by both the server process and the checkpoint child process."""

import errno
import mmap
import os
from collections.abc import Callable, Iterable
from pathlib import Path

from backstay import errors
from backstay.errors import FormatError
from backstay.formats import bbolt, schema, wal
from backstay.formats.bbolt import Buffer, Database
from backstay.formats.raft import EntryType, LogEntry
from backstay.formats.requests import decode_plain_put
from backstay.formats.wal import Log, Segment
from backstay.formats.wal.layout import FRAME_ALIGNMENT, SparseCopy
from backstay.runtime import native
from backstay.store import request_errors
from backstay.store.apply import apply_entry
from backstay.store.state import StoreState

_BLOCK_BYTES = 1 << 20


def map_file(path: Path) -> Buffer:
    """Map a file into memory. The mapping stays readable after the file is replaced or deleted."""
    with path.open("rb") as file:
        if not os.fstat(file.fileno()).st_size:
            return b""
        return mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)


def unmap(buffer: Buffer) -> None:
    """Close `buffer` if it is a memory map."""
    if isinstance(buffer, mmap.mmap):
        buffer.close()


def release_pages(buffer: Buffer) -> None:
    """Release the pages of a memory-mapped file after a full scan. They stay in the page cache but no longer count
    towards the process's memory usage.
    """
    if isinstance(buffer, mmap.mmap) and hasattr(mmap, "MADV_DONTNEED"):
        buffer.madvise(mmap.MADV_DONTNEED)


def open_base(path: Path) -> Database:
    """Open the database file at `path`. Raises a `FormatError` that includes the path if the file is invalid."""
    buffer = map_file(path)
    try:
        return bbolt.open_database(buffer)
    except FormatError as problem:
        unmap(buffer)
        raise FormatError(problem.what, offset=problem.offset, where=str(path), why=problem.why) from problem


def consistent_index(database: Database) -> int:
    """Return the index of the last WAL entry that has been applied to the database."""
    meta = database.bucket(schema.META)
    value = meta.get(schema.CONSISTENT_INDEX) if meta is not None else None
    return schema.decode_u64(value, "consistent_index") if value is not None else 0


def read_segments(directory: Path, from_index: int, *, newest: Callable[[Path], Buffer] = map_file) -> Log:
    """Read the WAL in `directory` and return the entries after `from_index`, along with any problems found.

    The last segment needs special handling, because another process may truncate it at any time. `newest` is the
    function that opens it: pass `map_written` for the embedded server's WAL, or `copied` for the WAL of any other
    server.

    Raises `SourceChanged` if the native extension detects that an older segment was truncated while it was being read.
    """
    names = sorted(path.name for path in directory.iterdir() if wal.parse_segment_name(path.name) is not None)
    segments: list[Segment] = []
    guards: list[native.extension.MappedPages] = []
    try:
        for name in names:
            segment = Segment(name, (newest if name == names[-1] else map_file)(directory / name))
            segments.append(segment)
            if native.absent is None and segment.data:
                guards.append(native.extension.MappedPages(segment.data))
        log = wal.read_log(segments, from_index=from_index)
        if any(pages.lacks_pages for pages in guards):
            raise errors.SourceChanged(
                f"another process modified `{directory}` while backstay was reading it", where=str(directory)
            )
        return log
    finally:
        for guard in guards:
            guard.release()
        for segment in segments:
            unmap(segment.data)


def copied(path: Path) -> Buffer:
    """Return an in-memory copy of a WAL segment that another server may modify. etcd truncates its last segment on startup."""
    with path.open("rb") as file:
        size, zeros = os.fstat(file.fileno()).st_size, bytes(_BLOCK_BYTES)
        if not size:
            return b""
        # Pages that are never written do not consume memory.
        copy = SparseCopy(-1, size, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
        start = 0
        while (start := _next_data(file.fileno(), start, size)) < size:
            block = os.pread(file.fileno(), min(_BLOCK_BYTES, size - start), start)
            if block != zeros[: len(block)]:
                copy.written = start + len(block)
                copy[start : copy.written] = block
            start += _BLOCK_BYTES
        return copy


def _next_data(descriptor: int, start: int, size: int) -> int:
    """Return the first offset at or after `start` that may contain data. This skips the unused part of the 64 MB that
    etcd preallocates for each segment.
    """
    try:
        return os.lseek(descriptor, start, os.SEEK_DATA)
    except OSError as problem:
        return size if problem.errno == errno.ENXIO else start


def map_written(path: Path) -> Buffer:
    """Memory-map a WAL segment, excluding the preallocated zeros at its end.

    Removing the zeros cannot truncate a durable entry. Every group of entries is followed by a Raft state record, and
    any zeros at the end of that record are only padding.
    """
    with path.open("rb") as file:
        end, zeros = os.fstat(file.fileno()).st_size, bytes(_BLOCK_BYTES)
        while end > 0:
            start = max(0, end - _BLOCK_BYTES)
            block = os.pread(file.fileno(), end - start, start)
            if block != zeros[: len(block)]:  # This comparison is 100 times faster than `rstrip`.
                written = len(block.rstrip(b"\0"))
                size = -(-(start + written) // FRAME_ALIGNMENT) * FRAME_ALIGNMENT
                return mmap.mmap(file.fileno(), size, access=mmap.ACCESS_READ)
            end = start
    return b""


def replay(state: StoreState, entries: Iterable[LogEntry], where: Path) -> None:
    """Apply WAL entries to `state`. If an entry cannot be applied, raise `LogInvalid` with its index."""
    for entry in entries:
        if entry.kind is EntryType.NORMAL and _put_plainly(state, entry):
            continue
        try:
            applied = apply_entry(state, entry)
        except FormatError as problem:
            raise _unusable(entry, where, str(problem)) from problem
        if applied.refused is request_errors.UNKNOWN_REQUEST:
            raise _unusable(
                entry,
                where,
                "this version of backstay does not support the request in this entry",
                "use a newer version of backstay, or etcd itself, with this data directory",
            )


def _put_plainly(state: StoreState, entry: LogEntry) -> bool:
    """Apply a simple put directly, which is faster than `apply_entry`. Return False without changing anything if the
    entry is not a simple put, or if authentication, an alarm or a lease could affect it.
    """
    plain = decode_plain_put(entry.data)
    if plain is None or state.access.enabled or state.alarms or state.leases.is_attached(plain[0]):
        return False
    state.put_plain(*plain)
    state.consistent_index, state.term = entry.index, entry.term
    return True


def _unusable(entry: LogEntry, where: Path, why: str, next_step: str = "") -> errors.BackstayError:
    return errors.LogInvalid(
        f"the server cannot apply WAL entry {entry.index}",
        where=str(where),
        why=why,
        next_step=next_step,
    )
