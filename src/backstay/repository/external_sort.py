"""An external merge sort for data that does not fit in memory. Sorted parts are written to a temporary file and merged
as they are read back.

It is used to sort records by key for data files, records by revision for etcd's `key` bucket, and objects in a
user-specified order. The temporary file is unnamed and encrypted with a key that is never stored, so the values of
Secrets are not written to disk in plaintext.
"""

import heapq
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from types import TracebackType
from typing import IO, Any, NamedTuple, Self

from backstay.crypto.object_encryption import EpochId, EpochKey, ObjectClass, SealReader, SealWriter, decode_header
from backstay.durable import translated
from backstay.durable.nameless_file import NamelessFile
from backstay.repository.compression import pack, unpack
from backstay.repository.records import StoredRecord
from backstay.repository.run.rows import decode_rows, encode_rows

Entropy = Callable[[int], bytes]
"""A function that returns the requested number of random bytes."""

PART_BYTES = 48 << 20
"""The maximum number of bytes held in memory, as estimated by `Packing.size`. The Python objects may use several times as much."""

_FRAME_BYTES = 512 << 10
_FRAMES = 32
"""The minimum number of frames per sorted part."""
_RECORD_COST = 300
_LEVEL = 1
_NAME = "temporary file"


def by_key(record: StoredRecord) -> Any:
    """Return the sort key that orders records within a repository data file."""
    return record[:3]


def by_revision(record: StoredRecord) -> Any:
    """Return the sort key that orders records within etcd's `key` bucket."""
    return record[1:3]


class Packing[Item](NamedTuple):
    """The functions that encode and decode a batch of items and estimate the size of one item in bytes."""

    encode: Callable[[Iterable[Item]], bytes]
    decode: Callable[[bytes], Iterable[Item]]
    size: Callable[[Item], int]


class Sorter[Item]:
    """An external sorter. Add items in any order, then iterate over them in sorted order as often as needed. Use it as
    a context manager.
    """

    def __init__(
        self,
        order: Callable[[Item], Any],
        packing: Packing[Item],
        spill: Path,
        entropy: Entropy,
        *,
        part_bytes: int = PART_BYTES,
    ) -> None:
        self._order = order
        self._packing = packing
        self._spill = spill
        self._entropy = entropy
        self._part_bytes = part_bytes
        self._held: list[Item] = []
        self._held_bytes = 0
        self._parts: list[_Part[Item]] = []
        self._file: IO[bytes] | None = None
        self.count = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._held.clear()
        if self._file is not None:
            self._file.close()

    def add(self, item: Item) -> None:
        self._held.append(item)
        self.count += 1
        self._held_bytes += self._packing.size(item)
        if self._held_bytes >= self._part_bytes:
            self._write_part()

    def __iter__(self) -> Iterator[Item]:
        self._held.sort(key=self._order)
        if not self._parts:
            return iter(self._held)
        return heapq.merge(*(part.items() for part in self._parts), iter(self._held), key=self._order)

    def _write_part(self) -> None:
        written = self._file.tell() if self._file is not None else 0
        with translated(self._spill, needed_bytes=written + self._held_bytes):
            if self._file is None:
                self._file = NamelessFile(self._spill)
            self._held.sort(key=self._order)
            # Keep the frames small, because the merge holds one frame from each part in memory.
            frame_bytes = min(_FRAME_BYTES, self._part_bytes // _FRAMES)
            self._parts.append(_Part(self._file, self._held, self._packing, self._entropy, frame_bytes))
        self._held, self._held_bytes = [], 0


class RecordSorter(Sorter[StoredRecord]):
    """An external sorter for etcd key-value records."""

    def __init__(
        self,
        order: Callable[[StoredRecord], Any],
        spill: Path,
        entropy: Entropy,
        *,
        part_bytes: int = PART_BYTES,
    ) -> None:
        super().__init__(order, _RECORDS, spill, entropy, part_bytes=part_bytes)


_RECORDS = Packing[StoredRecord](
    encode_rows,
    lambda content: decode_rows(content, _NAME),
    lambda record: len(record.value) + len(record.key) + _RECORD_COST,
)


class _Part[Item]:
    """A sorted chunk of items stored in the temporary file."""

    def __init__(
        self, file: IO[bytes], items: list[Item], packing: Packing[Item], entropy: Entropy, frame_bytes: int
    ) -> None:
        self._file, self._packing = file, packing
        self._key = EpochKey(EpochId(1, bytes(8)), entropy(32))
        seal = SealWriter(ObjectClass.LOG, "", self._key, entropy(32))
        self._header = decode_header(seal.header, _NAME)
        self._frames: list[tuple[int, int]] = []
        offset = file.seek(0, 2)
        batch: list[Item] = []
        size = 0
        for item in items:
            batch.append(item)
            size += packing.size(item)
            if size >= frame_bytes:
                offset = self._put(seal, batch, offset)
                batch, size = [], 0
        if batch:
            self._put(seal, batch, offset)

    def items(self) -> Iterator[Item]:
        """Read the items back from the temporary file in sorted order."""
        seal = SealReader(self._header, "", self._key, _NAME)
        for number, (offset, length) in enumerate(self._frames):
            self._file.seek(offset)
            # Do not assign the encrypted frame to a variable. All sorted parts are read at the same time during the
            # merge, so each of them would keep an extra frame in memory.
            yield from self._packing.decode(unpack(seal.open(number, self._file.read(length)[4:]), _NAME))

    def _put(self, seal: SealWriter, batch: list[Item], offset: int) -> int:
        frame = seal.frame(pack(self._packing.encode(batch), _LEVEL))
        self._file.write(frame)
        self._frames.append((offset, len(frame)))
        return offset + len(frame)
