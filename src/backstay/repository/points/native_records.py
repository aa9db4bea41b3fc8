"""Process the key-value records of backups in the Rust extension, mostly without creating Python objects.

If a function returns None, the caller falls back to the Python implementation in `reader`, `merge`, `source` and
`repository.external_sort`.
"""

import os
from array import array
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import chain, islice
from pathlib import Path
from typing import NamedTuple

from backstay.crypto.object_encryption import ObjectClass
from backstay.durable import translated
from backstay.durable.nameless_file import NamelessFile
from backstay.durable.room import grant_room, spare_memory
from backstay.errors.known_values import with_known_values
from backstay.formats.bbolt import Buffer, Grown
from backstay.repository.points.source import (
    DOOMED,
    NEWEST,
    PUT,
    Classification,
    RecordIndex,
    RecordSource,
    count_keys,
    without_doomed,
)
from backstay.repository.records import RecordFields, StoredRecord
from backstay.repository.repository import Entropy
from backstay.repository.run.reader import RunReader
from backstay.repository.run.writer import FRAME_BYTES
from backstay.runtime import native
from backstay.telemetry import Progress
lazy from backstay.repository.points.reader import PointReader, VerifyingReader, vanished_records

_EVERYTHING = (1 << 64) - 1
_KEY_SIZE = 32
_PART_BYTES = 48 << 20
"""The maximum number of record bytes held in memory. The remainder spills to a temporary file."""
_AHEAD_BYTES = 24 << 20
"""The total read-ahead limit in bytes across all data files. Reading continues while a chunk is being sorted and written."""
_PLACES_BYTES = 16 << 20
"""The memory limit for sorting a source that is in the page cache. Only the keys and the offsets of their values are
then held in memory, and the values stay in the source file.
"""
_PLACE_BYTES = 160
"""The approximate size of one key and its value offset."""
_LEFT_OUT, _STATE, _OTHERS = range(3)
_KINDS = bytes(_STATE if flags == NEWEST | PUT else _OTHERS if flags < DOOMED else _LEFT_OUT for flags in range(256))


def spilled_bytes(point: PointReader) -> int:
    """Estimate the temporary disk space that `sorted_point` needs for this backup. The result is 0 if the full backup
    on which it is based fits in memory.
    """
    if point.facts.file.size <= _PART_BYTES:
        return 0
    base = point.manifest.of_kind(ObjectClass.BASE)
    size = sum(frame.unpacked for run in base for frame in point.run(run).footer.frames)
    return size if size > _PART_BYTES else 0


class SortedPoint(NamedTuple):
    """A backup's records in revision order, and the leases attached to its keys."""

    records: native.extension.SortedRecords
    leases: set[int]


def sorted_point(
    point: PointReader,
    until: int,
    spill: Path,
    entropy: Entropy,
    progress: Progress,
    stack: ExitStack,
    *,
    is_digested: bool = True,
) -> SortedPoint | None:
    """Merge a backup's data files and return the records up to revision `until`. If `is_digested` is set, the records
    are verified against their digest.

    Records that do not fit in memory are written to a temporary file in the directory `spill`. The file is closed when
    `stack` exits. Raises `PointUnproven` or a read error.
    """
    with translated(spill):
        size = point.facts.file.size
        if until > point.facts.revision:
            size = sum(frame.unpacked for run in (*point.chain(), *point.histories()) for frame in run.footer.frames)
        file = stack.enter_context(_SpillFile(spill, size, _PART_BYTES))
        merger = _merged(point, until, file, entropy, progress, is_digested=is_digested)
        if merger is None:
            return None
        leases = set(merger.leases)
        return SortedPoint(merger.records(point.facts.compact_revision), leases)


def proven_revisions(point: PointReader, spill: Path, entropy: Entropy, progress: Progress) -> int | None:
    """Count the revisions above the compact revision, like `PointReader.proven_revisions`, using the Rust extension."""
    with translated(spill), _SpillFile(spill, 0, _PART_BYTES) as file:
        merger = _merged(point, 0, file, entropy, progress, is_digested=True)
    return None if merger is None else merger.revisions


def _merged(
    point: PointReader, until: int, spill: _SpillFile, entropy: Entropy, progress: Progress, *, is_digested: bool
) -> native.extension.PointMerger | None:
    """Use the Rust extension to merge and verify the backup's records up to revision `until`. Return None if the caller
    must fall back to the Python equivalent, `point.everything`.
    """
    is_state, chain = point.manifest.is_state_only, point.chain()
    histories = [] if is_state else point.histories()
    readers = [*chain, *histories]
    merger = _merger(
        point, readers, until, spill.fileno(), entropy(_KEY_SIZE), is_state=is_state, is_digested=is_digested
    )
    checks_state = isinstance(point, VerifyingReader) and not is_state
    if checks_state:
        # To verify the current data, the merger would have to track the compacted records of the history files
        # separately. It has only one list for all files, so fall back to Python if a history file lists any.
        if vanished_records(histories):
            return None
        merger.check_state(len(chain))
    with ExitStack() as stack:
        pool = ThreadPoolExecutor(1, thread_name_prefix="backstay-frames")
        stack.callback(pool.shutdown, cancel_futures=True)
        for size in _merge_frames(merger, readers, pool):
            spill.note_added(size)
            progress.advance(size)
    if merger.is_unusual:
        return None
    if is_digested:
        point.require_digest(merger.digest)
        if checks_state:
            point.require_digest(merger.state_digest, is_state=True)
    return merger


def _merge_frames(
    merger: native.extension.PointMerger, readers: Sequence[RunReader], pool: ThreadPoolExecutor
) -> Iterator[int]:
    """Run the merge by passing `merger` each frame of data that it requests, and yield the size of each frame. The
    single thread in `pool` prefetches frames.
    """
    total = sum(reader.size for reader in readers)
    frames = [_read_ahead(reader, pool, _AHEAD_BYTES * reader.size // total) for reader in readers]
    while not merger.is_unusual and (wanted := merger.merge()) is not None:
        content, items = next(frames[wanted], (None, 0))
        merger.give(content, items)
        yield len(content or b"")


def _merger(
    point: PointReader,
    readers: Sequence[RunReader],
    until: int,
    spill: int,
    key: bytes,
    *,
    is_state: bool,
    is_digested: bool,
) -> native.extension.PointMerger:
    facts, compact = point.facts, max(point.facts.compact_revision, 0)
    return native.extension.PointMerger(
        len(readers),
        spill,
        key,
        _PART_BYTES,
        compact=_EVERYTHING if is_state else compact,
        tombstones_at=facts.revision if is_state else compact if facts.keeps_tombstones else None,
        vanished=sorted(vanished_records(readers)),
        until=until,
        digests_tombstones=not is_state if is_digested else None,
    )


def streamed_records(point: PointReader, readers: Sequence[RunReader], *, is_state: bool) -> Iterator[StoredRecord]:
    """Yield the same records as `PointReader.state` or `PointReader.everything`, using the Rust extension to merge `readers`."""
    python_fallback = point.state if is_state else point.everything
    return _streamed(
        point,
        readers,
        lambda merger: list(map(StoredRecord._make, merger.take_records())),
        python_fallback,
        is_state=is_state,
    )


def streamed_fields(point: PointReader, readers: Sequence[RunReader], *, is_state: bool) -> Iterator[RecordFields]:
    """Yield the `fields` of each record from `streamed_records` that has a key."""

    def python_fallback() -> Iterator[RecordFields]:
        return (record.fields for record in (point.state() if is_state else point.everything()) if record.key)

    return _streamed(point, readers, native.extension.PointMerger.take_fields, python_fallback, is_state=is_state)


def deleted_keys(frames: Iterator[tuple[bytes, int]], revisions: range) -> list[bytes] | None:
    """Return the keys deleted within `revisions` in the given frames of one data file."""
    with open(os.devnull, "rb") as unused:
        merger = native.extension.PointMerger(
            1, unused.fileno(), bytes(_KEY_SIZE), _PART_BYTES,
            compact=0, tombstones_at=None, vanished=[], until=0, digests_tombstones=None,
        )  # fmt: skip
    merger.start_stream()
    found: list[bytes] = []
    while True:
        is_over = merger.merge() is None
        found += (
            key for key, _, _, _, _, _, main, is_deletion in merger.take_fields() if is_deletion and main in revisions
        )
        if is_over or merger.is_unusual:
            return None if merger.is_unusual else found
        merger.give(*next(frames, (None, 0)))


def _streamed[Item](
    point: PointReader,
    readers: Sequence[RunReader],
    take: Callable[[native.extension.PointMerger], list[Item]],
    python_fallback: Callable[[], Iterator[Item]],
    *,
    is_state: bool,
) -> Iterator[Item]:
    """Stream items from the Rust extension.

    If the extension encounters unexpected data, `python_fallback` reads the backup again and either yields the
    remaining items or reports the corruption.
    """
    with open(os.devnull, "rb") as unused:  # A merger that does not retain records never writes to the spill file.
        merger = _merger(
            point, readers, 0, unused.fileno(), bytes(_KEY_SIZE), is_state=is_state, is_digested=point.has_digest
        )
    merger.start_stream()
    pool, given = ThreadPoolExecutor(1, thread_name_prefix="backstay-frames"), 0
    try:
        for _ in chain(_merge_frames(merger, readers, pool), [0]):  # One extra iteration collects the last record.
            if not merger.is_unusual:
                given += len(items := take(merger))
                yield from items
    finally:
        pool.shutdown(wait=False, cancel_futures=True)
    if merger.is_unusual:
        yield from islice(python_fallback(), given, None)
    elif point.has_digest and merger.digest != (point.facts.state_digest if is_state else point.facts.records_digest):
        deque(python_fallback(), maxlen=0)  # The Python implementation can identify the corrupt file.
        point.require_digest(merger.digest, is_state=is_state)


def _read_ahead(reader: RunReader, pool: ThreadPoolExecutor, size: int) -> Iterator[tuple[bytes, int]]:
    """Yield the frames of a data file. The single thread in `pool` reads, decrypts and decompresses up to `size` bytes ahead."""
    frames, index = reader.frames(), reader.footer.frames
    largest = max([FRAME_BYTES, *(frame.unpacked for frame in index)])
    count = min(len(index) - 1, size // largest)
    if count <= 0:
        yield from frames
        return
    read_next = with_known_values(lambda: next(frames, None))
    following = deque(pool.submit(read_next) for _ in range(count))
    while (frame := following.popleft().result()) is not None:
        following.append(pool.submit(read_next))
        yield frame


def classification_of(found: native.extension.Classified) -> Classification:
    """Convert the Rust extension's result to the type that `source.Classifier` returns."""
    flags, numbers, keeps_tombstones, state, everything = found
    numbers.reverse()
    # Each of the four byte strings takes tens of megabytes for a large database. Use `pop` so that each one is freed
    # before the next one is copied.
    mains, marks, digests, keys = (array("Q", numbers.pop()) for _ in range(4))
    index = RecordIndex(mains, marks, digests, keys)
    if max(flags, default=0) >= DOOMED:
        index = without_doomed(index, flags)
    return Classification(bytearray(flags), mains, index, keeps_tombstones, count_keys(flags, index), state, everything)


class BaseRows:
    """The records of a full backup in key order. If the source is in the page cache, values are not read until their
    frame is written.
    """

    def __init__(self, rows: native.extension.RecordRows, buffer: Buffer) -> None:
        self._rows, self._buffer = rows, buffer

    @property
    def count(self) -> int:
        """The number of records. Valid only before the first frame is taken."""
        return self._rows.count

    def next_frame(self, size: int) -> tuple[bytes, int, int, int, bytes] | None:
        """Return the next frame of about `size` bytes in the format that `run.writer` expects. Raises `OSError`."""
        return self._rows.next_frame(self._buffer, size)


def base_rows(
    source: RecordSource, classification: Classification, spill: Path, entropy: Entropy, stack: ExitStack
) -> tuple[BaseRows, BaseRows] | None:
    """Sort the records of a new full backup by key. Return the current records and the retained history records separately."""
    elements = source.elements()
    if not isinstance(elements, Grown):
        return None
    buffer, size, place = elements.database.buffer, elements.database.page_size, 0
    kinds, is_cached = _kinds(classification, source.revision), source.is_cached
    part_bytes = _PLACES_BYTES if is_cached else _PART_BYTES // 2  # `state` and `others` share the memory budget.
    with translated(spill):
        record_bytes = _PLACE_BYTES if is_cached else len(buffer) // max(1, len(kinds))
        files = [
            stack.enter_context(_SpillFile(spill, kinds.count(kind) * record_bytes, part_bytes))
            for kind in (_STATE, _OTHERS)
        ]
        state, others = (
            native.extension.RecordRows(file.fileno(), entropy(_KEY_SIZE), part_bytes, is_cached) for file in files
        )

        def take_leaves(numbers: list[int]) -> int | None:
            nonlocal place
            for file in files:
                file.require_next_part()
            taken = state.add_leaves(buffer, size, numbers, kinds, place, others)
            if taken is None:
                return None
            place = taken[1]
            return taken[0]

        def take_item(key: bytes, value: bytes) -> bool:
            nonlocal place
            place += 1
            kind = kinds[place - 1]
            return kind == _LEFT_OUT or (state if kind == _STATE else others).add(key, value)

        return (BaseRows(state, buffer), BaseRows(others, buffer)) if elements.feed(take_leaves, take_item) else None


def _kinds(classification: Classification, revision: int) -> bytes:
    """Return the destination of each record: `_STATE`, `_OTHERS` or `_LEFT_OUT`."""
    flags, mains = classification.flags, classification.mains
    kinds = bytearray(flags.translate(_KINDS))
    for index in range(len(flags) - 1, -1, -1):
        if mains[index] != revision:
            break
        if flags[index] == NEWEST:
            kinds[index] = _STATE  # Keep this tombstone so that the restored database has the same revision.
    return bytes(kinds)


class _SpillFile(NamelessFile):
    """A temporary file that the Rust extension uses to sort about `size` bytes.

    The extension writes it in chunks and does not check for free space itself.
    """

    def __init__(self, directory: Path, size: int, part_bytes: int) -> None:
        super().__init__(directory)
        self._part_bytes = part_bytes
        self._is_needed = size > part_bytes
        self._unasked_bytes = part_bytes
        if self._is_needed:
            self.expect(size, can_wait=True)
        elif part_bytes > spare_memory():
            # The records are expected to fit in memory, but long keys can still make them spill to this file. Memory is
            # short and the file cannot be moved later, so move it to disk now.
            self.move_to_disk()
        self.pace_other_writers()

    def note_added(self, size: int) -> None:
        """Check for free space a few times per chunk rather than for every frame.

        A check takes a millisecond, and a day of archive batches contains 20,000 frames.
        """
        self._unasked_bytes += size
        if self._unasked_bytes >= self._part_bytes // 4:
            self._unasked_bytes = 0
            self.require_next_part()

    def require_next_part(self) -> None:
        """Raise `OSError` if there is not enough space for another chunk."""
        if self._is_needed or os.fstat(self.fileno()).st_size:
            grant_room(self.fileno(), self._part_bytes)
