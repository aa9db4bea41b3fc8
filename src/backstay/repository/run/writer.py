"""Write a data file by compressing and encrypting it frame by frame into a temporary file. Its SHA-256 becomes part of
its name.

The temporary file is anonymous and is removed when closed. It contains only encrypted bytes unless the repository is
unencrypted. It is passed to the storage backend only when complete, and can be re-read for a retry. With disk storage,
a full backup file is written directly to its destination to avoid copying it.
"""

import hashlib
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from types import TracebackType
from typing import NamedTuple, Protocol

from backstay.blobs.interface import StagedBlob
from backstay.crypto.object_encryption import LENGTH_SIZE, EpochKey, ObjectClass, SealWriter
from backstay.durable import translated
from backstay.durable.nameless_file import NamelessFile
from backstay.repository.compression import BASE_LEVEL, LEVEL, pack
from backstay.repository.records import BucketElement, StoredRecord
from backstay.repository.run.footer import Footer, FrameIndex, encode_footer
from backstay.repository.run.rows import encode_entries, encode_rows

FRAME_BYTES = 1 << 20
"""The approximate number of bytes of keys and values in one frame."""
_LOG_FRAME_BYTES = 128 << 10
"""Archive batches use smaller frames because a restore holds one frame of each batch in memory, and a day has hundreds
of batches.
"""

_MOST_WAITING = 3
_PACKERS = 2
"""The number of compression threads. Compression takes longer than all other steps of writing a data file."""
_CHUNK_BYTES = 1 << 20


@dataclass(frozen=True, slots=True)
class RunFacts:
    """The metadata recorded in a data file's footer."""

    kind: ObjectClass
    lineage: str
    start: int = 0
    end: int = 0
    before: str = ""
    after: str = ""
    vanished: tuple[tuple[int, int], ...] = ()


class Rows(Protocol):
    """A source of encoded frames. Each frame is a tuple of content, record count, lowest revision, highest revision and
    first key.
    """

    def next_frame(self, size: int) -> tuple[bytes, int, int, int, bytes] | None:
        """Return the next frame of about `size` bytes, or None after the last frame."""
        ...


class _File(Protocol):
    def write(self, data: bytes, /) -> int: ...
    def read(self, size: int = ..., /) -> bytes: ...
    def seek(self, offset: int, /) -> int: ...
    def close(self) -> None: ...


class WrittenRun:
    """A finished data file. Use it as a context manager.

    The data is either in a temporary file or already staged at its destination, in which case `staged` is set.
    """

    def __init__(
        self, file: _File | StagedBlob, footer: Footer, salt: bytes, sha256: str, size: int, plain: str
    ) -> None:
        self.footer = footer
        self.salt = salt
        self.sha256 = sha256
        self.size = size
        self.plain_sha256 = plain
        """The SHA-256 of the uncompressed frame contents. It is computed only for files of class `entries`."""
        self.staged = file if isinstance(file, StagedBlob) else None
        self._file = file

    def __enter__(self) -> WrittenRun:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._file.close()

    def content(self) -> Iterator[bytes]:
        """Yield the file's bytes, starting from the beginning on each call. This must not be called for a staged file."""
        assert not isinstance(self._file, StagedBlob)
        self._file.seek(0)
        while chunk := self._file.read(_CHUNK_BYTES):
            yield chunk


def write_records(
    records: Iterable[StoredRecord],
    facts: RunFacts,
    *,
    repository: str,
    epoch: EpochKey | None,
    salt: bytes,
    spill: Path,
    staged: StagedBlob | None = None,
) -> WrittenRun:
    """Write a data file from `records`, which must be sorted by key."""
    frames = _frames(records, encode_rows, _record_index, _record_size)
    return _RunWriter(facts, repository, epoch, salt, spill).write(frames, staged)


def write_log(
    records: Iterable[StoredRecord],
    notes: Callable[[str], bytes],
    facts: RunFacts,
    *,
    repository: str,
    epoch: EpochKey | None,
    salt: bytes,
    spill: Path,
) -> WrittenRun:
    """Write a data file from `records`, followed by a final frame that contains only archive metadata.

    `notes` is called with the SHA-256 of the other frames' contents and returns the content of the final frame.
    """
    frames = _with_notes(_frames(records, encode_rows, _record_index, _record_size, _LOG_FRAME_BYTES), notes)
    return _RunWriter(facts, repository, epoch, salt, spill).write(frames)


def write_rows(
    rows: Rows,
    facts: RunFacts,
    *,
    repository: str,
    epoch: EpochKey | None,
    salt: bytes,
    spill: Path,
    staged: StagedBlob | None = None,
) -> WrittenRun:
    """Write a data file from records that are already sorted and encoded as frames."""
    frames = iter(partial(rows.next_frame, FRAME_BYTES), None)
    return _RunWriter(facts, repository, epoch, salt, spill).write(frames, staged)


def write_entries(
    entries: Iterable[BucketElement],
    facts: RunFacts,
    *,
    repository: str,
    epoch: EpochKey | None,
    salt: bytes,
    spill: Path,
) -> WrittenRun:
    """Write a data file from bucket entries or control-plane files."""
    frames = _frames(entries, encode_entries, _entry_index, _entry_size)
    return _RunWriter(facts, repository, epoch, salt, spill).write(frames)


class _Frame(NamedTuple):
    """The content of a frame and the fields of its index entry."""

    content: bytes
    items: int
    lowest: int
    highest: int
    first: bytes


def _frames[Item: (StoredRecord, BucketElement)](
    items: Iterable[Item],
    encode: Callable[[list[Item]], bytes],
    index: Callable[[list[Item]], tuple[int, int, bytes]],
    size_of: Callable[[Item], int],
    frame_bytes: int | None = None,
) -> Iterator[_Frame]:
    batch: list[Item] = []
    size = 0
    for item in items:
        batch.append(item)
        size += size_of(item)
        if size >= (frame_bytes or FRAME_BYTES):
            yield _Frame(encode(batch), len(batch), *index(batch))
            batch, size = [], 0
    if batch:
        yield _Frame(encode(batch), len(batch), *index(batch))


def _with_notes(frames: Iterable[_Frame], notes: Callable[[str], bytes]) -> Iterator[_Frame]:
    digest = hashlib.sha256()
    for frame in frames:
        digest.update(frame.content)
        yield frame
    yield _Frame(notes(digest.hexdigest()), 0, 0, 0, b"")


class _RunWriter:
    def __init__(self, facts: RunFacts, repository: str, epoch: EpochKey | None, salt: bytes, spill: Path) -> None:
        self._facts, self._salt, self._spill = facts, salt, spill
        self._seal = SealWriter(facts.kind, repository, epoch, salt)
        self._sha256, self._plain = hashlib.sha256(), hashlib.sha256()
        self._frames: list[FrameIndex] = []

    def write(
        self, frames: Iterable[tuple[bytes, int, int, int, bytes]], staged: StagedBlob | None = None
    ) -> WrittenRun:
        level = LEVEL if self._facts.start else BASE_LEVEL
        file = staged or NamelessFile(self._spill)
        try:
            with translated(self._spill):
                self._put(file, self._seal.header)
                with (
                    ThreadPoolExecutor(_PACKERS, thread_name_prefix="backstay-pack") as packers,
                    _Behind() as hasher,
                    _Behind() as sealer,
                ):
                    for frame in frames:
                        sealer.do(self._frame, file, hasher, _Frame(*frame), packers.submit(pack, frame[0], level))
                footer = self._footer()
                self._put(file, self._seal.finish(encode_footer(footer)))
        except BaseException:
            file.close()
            raise
        return WrittenRun(file, footer, self._salt, self._sha256.hexdigest(), self._seal.size, self._plain.hexdigest())

    def _put(self, file: _File | StagedBlob, data: bytes) -> None:
        self._sha256.update(data)
        file.write(data)

    def _frame(self, file: _File | StagedBlob, hasher: _Behind, frame: _Frame, packed: Future[bytes]) -> None:
        if self._facts.kind is ObjectClass.ENTRIES:
            self._plain.update(frame.content)
        offset = self._seal.size
        sealed = self._seal.frame(packed.result())
        self._frames.append(FrameIndex(offset, len(sealed) - LENGTH_SIZE, len(frame.content), *frame[1:]))
        hasher.do(self._sha256.update, sealed)
        file.write(sealed)

    def _footer(self) -> Footer:
        facts = self._facts
        count = sum(frame.items for frame in self._frames)
        return Footer(
            facts.kind,
            facts.lineage,
            facts.start,
            facts.end,
            count,
            facts.before,
            facts.after,
            facts.vanished,
            tuple(self._frames),
        )


class _Behind:
    """Runs tasks sequentially in one background thread. Compression, encryption and hashing release the GIL."""

    def __init__(self) -> None:
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="backstay-run")
        self._waiting: deque[Future[None]] = deque()

    def __enter__(self) -> _Behind:
        return self

    def __exit__(self, kind: object, problem: object, trace: object) -> None:
        self._thread.shutdown(cancel_futures=problem is not None)
        while problem is None and self._waiting:
            self._waiting.popleft().result()

    def do(self, work: Callable[..., None], *arguments: object) -> None:
        """Queue `work`, blocking while the queue is full. Errors from earlier tasks are raised here."""
        self._waiting.append(self._thread.submit(work, *arguments))
        while len(self._waiting) > _MOST_WAITING:
            self._waiting.popleft().result()


def _record_index(batch: list[StoredRecord]) -> tuple[int, int, bytes]:
    mains = [record.main for record in batch]
    return min(mains), max(mains), batch[0].key


def _record_size(record: StoredRecord) -> int:
    return len(record.value) + 8


def _entry_index(batch: list[BucketElement]) -> tuple[int, int, bytes]:
    return 0, 0, batch[0].key


def _entry_size(entry: BucketElement) -> int:
    return len(entry.key) + len(entry.value) + len(entry.bucket)
