"""Read a data file, starting with the footer and then the frames. Each frame is authenticated before its records are
returned.

A full read normally also verifies the SHA-256 in the file name, whereas a partial read relies on frame authentication
and on `authenticate`. Most reads hold only one window of encrypted bytes and one frame.
"""

import hashlib
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import closing
from functools import wraps
from itertools import groupby
from typing import Concatenate, NamedTuple

from backstay import errors
from backstay.blobs.interface import BlobStore
from backstay.crypto.object_encryption import (
    HEADER_SIZE,
    LENGTH_SIZE,
    TRAILER_SIZE,
    EpochId,
    EpochKey,
    ObjectClass,
    SealReader,
    Suite,
    damaged,
    decode_header,
    decode_trailer,
)
from backstay.repository import object_names
from backstay.repository.records import BucketElement, Seek, StoredRecord
lazy from backstay.repository.compression import unpack
lazy from backstay.repository.run.footer import Footer, FrameIndex, decode_footer
lazy from backstay.repository.run.frame_cache import FrameCache
lazy from backstay.repository.run.rows import decode_entries, decode_rows

WINDOW_BYTES = 4 << 20
_TAIL_BYTES = 64 << 10
_MOST_FRAMES = 64
"""The maximum number of frames that a partial read fetches in one request."""
_Position = tuple[bytes, int, int]
_BEFORE_ALL = (b"", -1, -1)

Keys = Callable[[EpochId, str], EpochKey | None]
"""A function that takes a key epoch and an object name and returns the encryption key, or None for a plaintext repository."""


class _Window(NamedTuple):
    """The raw stored bytes of the frames in the range [`start`, `stop`)."""

    start: int
    stop: int
    sealed: memoryview


def _reports_damage[**Arguments, Result](
    method: Callable[Concatenate[RunReader, Arguments], Result],
) -> Callable[Concatenate[RunReader, Arguments], Result]:
    @wraps(method)
    def call(reader: RunReader, /, *arguments: Arguments.args, **keywords: Arguments.kwargs) -> Result:
        try:
            return method(reader, *arguments, **keywords)
        except errors.ObjectDamaged, errors.ObjectMissing:
            reader.on_damage(reader.name)
            raise

    return call


class RunReader:
    """A reader for one data file, which reads the footer on construction. Raises `ObjectMissing`, `ObjectDamaged` or
    `KeyUnavailable`.
    """

    @_reports_damage
    def __init__(
        self,
        store: BlobStore,
        name: str,
        size: int,
        kind: ObjectClass,
        *,
        repository: str,
        keys: Keys,
        window: int = WINDOW_BYTES,
        on_damage: Callable[[str], None] = lambda name: None,
    ) -> None:
        self.name = name
        self.on_damage = on_damage
        self._store = store
        self.size = size
        self._window = window
        # Fetch a small file in one request, because each request costs a round trip.
        self._whole: bytes | None = None
        self._whole = self._fetch(0, size) if size <= _TAIL_BYTES else None
        self._head = self._fetch(0, HEADER_SIZE)
        header = decode_header(self._head, name)
        if header.kind is not kind:
            raise damaged(name, f"its file class is {header.kind.label}, expected {kind.label}")
        tail_at = max(HEADER_SIZE, size - _TAIL_BYTES)
        tail = self._fetch(tail_at, size - tail_at)
        trailer = decode_trailer(tail[-TRAILER_SIZE:], size, name)
        if trailer.offset < tail_at:
            tail_at, tail = trailer.offset, self._fetch(trailer.offset, size - trailer.offset)
        # Only the footer and the trailer are kept.
        self._tail = tail[trailer.offset - tail_at :]
        self._end = trailer.offset
        sealed = self._tail[LENGTH_SIZE : LENGTH_SIZE + trailer.length]
        self._check_length(self._tail[:LENGTH_SIZE], trailer.length)
        self.epoch = keys(header.epoch, name)
        """The file's encryption key, or None in a plaintext repository."""
        self._seal = SealReader(header, repository, self.epoch, name)
        content = self._seal.open(trailer.number, sealed, is_last=True)
        self.footer: Footer = decode_footer(content, kind, name)
        self._check_frames(trailer.number)
        frames = self.footer.frames
        self._has_notes = kind is ObjectClass.LOG and bool(frames) and not frames[-1].items
        self._count = len(frames) - self._has_notes
        """The number of frames that contain records."""
        self.checks_name = False
        """Whether `frames` verifies the file against the SHA-256 in its name. `records` always does."""
        self.is_linked = False
        """Whether the digests in this file's footer have been verified against a signed manifest, either directly or
        through the backup's other files.
        """
        self._is_encrypted = header.suite is not Suite.PLAINTEXT
        self._is_name_checked = False
        self._keys_of_frames: dict[int, tuple[bytes, ...]] = {}
        """A cache of the keys in each frame that has been read, kept only for archive batches.

        Any one key falls within the key range of hundreds of batches, but occurs in only a few. The cache avoids
        rereading the frames that do not contain it.
        """

    def notes(self) -> bytes:
        """Return the archive metadata from the last frame of a `log` file, or empty bytes if there is none."""
        for window in self._windows(self._count, len(self.footer.frames)):
            for _, content in self._opened(window):
                return content
        return b""

    def records(self) -> Iterator[StoredRecord]:
        """Yield all records in order."""
        previous = _BEFORE_ALL
        for frame, content in self._contents():
            if not self._is_notes(frame):
                previous = yield from self._rows(frame, content, previous)

    def frames(self) -> Iterator[tuple[bytes, int]]:
        """Yield the content and record count of each frame, for callers that decode frames themselves.

        Frames are always authenticated. The file's SHA-256 is verified only if `checks_name` is set, because most
        callers compare the records with a signed digest.
        """
        contents = self._contents(is_hashed=self.checks_name)
        return ((content, frame.items) for frame, content in contents if not self._is_notes(frame))

    def proven_frames(self) -> list[tuple[bytes, int]]:
        """Return all frames as a list after verifying the SHA-256 in the file name. This is intended for small files."""
        frames = [(content, frame.items) for frame, content in self._contents() if not self._is_notes(frame)]
        self._is_name_checked = True
        return frames

    def entries(self) -> Iterator[BucketElement]:
        """Yield all bucket entries in order."""
        for frame, content in self._contents():
            entries = list(decode_entries(content, self.name))
            self._check_count(frame, len(entries))
            yield from entries

    def within(
        self, first: bytes, end: bytes, *, seek: Seek | None = None, since: int = 0, cache: FrameCache | None = None
    ) -> Iterator[StoredRecord]:
        """Yield the records for the keys in [`first`, `end`). An empty `end` means no upper bound. If `seek` is given,
        it returns the next wanted key, and the keys in between are skipped.

        Records older than revision `since` may be omitted. Only the necessary frames are read and authenticated; the
        file's SHA-256 is not verified.
        """
        wanted = first
        for records in self._records_of(self._needed_frames(first, end, seek, since), cache):
            for record in records:
                key = record.key
                if key < wanted:
                    continue
                found = key if seek is None else seek(key)
                if found is None or (end and key >= end):
                    return
                wanted = found
                if wanted == key:
                    yield record

    def frames_within(self, *, seek: Seek, since: int) -> Iterator[tuple[bytes, int]]:
        """Yield the frames that may contain keys selected by `seek` at revision `since` or later. The results have the
        same form as those of `frames`.
        """
        numbers = self._needed_frames(b"", b"", seek, since)
        for _, group in groupby(enumerate(numbers), key=lambda counted: counted[1] - counted[0]):
            consecutive = [number for _, number in group]
            for window in self._windows(consecutive[0], consecutive[-1] + 1):
                yield from ((content, frame.items) for frame, content in self._opened(window))

    def of_key(self, key: bytes, cache: FrameCache | None = None) -> list[StoredRecord]:
        """Return all records of `key` in this data file, oldest first."""
        return list(self.within(key, key + b"\0", cache=cache))

    def newest(self, key: bytes, cache: FrameCache | None = None) -> StoredRecord | None:
        """Return the newest record of `key`, or None if the file does not contain the key. Only one frame is read."""
        number = bisect_right(self.footer.frames, key, hi=self._count, key=lambda frame: frame.first) - 1
        if number < 0 or self._is_known_to_lack(number, key, key + b"\0"):
            return None
        found = [record for records in self._records_of([number], cache) for record in records if record.key == key]
        return found[-1] if found else None

    def authenticate(self) -> None:
        """Verify that this is the file that the manifest refers to. Call this before relying on the footer to skip
        frames.

        Authenticating a frame only shows that it matches the footer. An attacker could forge the whole file, because
        the recipients' public keys are enough to encrypt one. The file is therefore checked against the SHA-256 in its
        name.

        This check is skipped for a large encrypted file whose footer has been verified to contain the expected digests
        (`is_linked`). An attacker who cannot decrypt the backup does not know those digests. Small files are always
        hashed because their content could be guessed.
        """
        is_vouched_for = self._is_encrypted and self.is_linked and not self.is_in_memory
        if not is_vouched_for and not self._is_name_checked:
            self.require_name()

    def check(self) -> None:
        """Authenticate every frame. The caller must already have verified the file's SHA-256."""
        for _ in self._contents(is_hashed=False):
            pass

    @property
    def is_in_memory(self) -> bool:
        """Whether the file was small enough to be fetched in a single request."""
        return self._whole is not None

    def require_name(self) -> None:
        """Raise `ObjectDamaged` unless the file's SHA-256 matches the hash in its name."""
        digest = hashlib.sha256()
        for offset in range(0, self.size, self._window):
            digest.update(self._fetch(offset, min(self._window, self.size - offset)))
        self._check_name(digest.hexdigest())
        self._is_name_checked = True

    def plain_sha256(self) -> str:
        """Return the SHA-256 of the decompressed frame contents."""
        digest = hashlib.sha256()
        for _, content in self._contents():
            digest.update(content)
        return digest.hexdigest()

    def _needed_frames(self, first: bytes, end: bytes, seek: Seek | None, since: int) -> list[int]:
        # The oldest records of the key `first` may be at the end of the previous frame.
        frames = self.footer.frames
        start = max(0, bisect_left(frames, first, hi=self._count, key=lambda frame: frame.first) - 1)
        stop = bisect_left(frames, end, hi=self._count, key=lambda frame: frame.first) if end else self._count
        return [
            number
            for number in range(start, stop)
            if frames[number].highest >= since and (seek is None or self._may_have_wanted(number, seek))
            if not self._is_known_to_lack(number, first, end, seek)
        ]

    def _may_have_wanted(self, number: int, seek: Seek) -> bool:
        frames = self.footer.frames
        wanted = seek(frames[number].first)
        return wanted is not None and (number + 1 == self._count or wanted <= frames[number + 1].first)

    def _is_known_to_lack(self, number: int, first: bytes, end: bytes, seek: Seek | None = None) -> bool:
        """Check whether an earlier read showed that the frame does not contain any of the requested keys."""
        keys = self._keys_of_frames.get(number)
        if keys is None:
            return False
        wanted: bytes | None = first
        stop = bisect_left(keys, end) if end else len(keys)
        while wanted is not None and (index := bisect_left(keys, wanted)) < stop:
            wanted = keys[index] if seek is None else seek(keys[index])
            if wanted == keys[index]:
                return False
        return True

    def _records_of(self, numbers: Sequence[int], cache: FrameCache | None) -> Iterator[Iterable[StoredRecord]]:
        """Yield the records of each of the given frames. The first storage request is small because many readers stop early."""
        window: _Window | None = None
        most, wanted = 1, set(numbers)
        for number in numbers:
            frame = self.footer.frames[number]
            if cache is not None and (kept := cache.get(self.name, frame)) is not None:
                yield kept
                continue
            if window is None or number >= window.stop:
                stop = next((stop for stop in range(number + 1, number + most) if stop not in wanted), number + most)
                window, most = next(self._windows(number, stop)), min(4 * most, _MOST_FRAMES)
            records: Iterable[StoredRecord] = self._rows(frame, self._unpacked(window, number), _BEFORE_ALL)
            if cache is not None and self._has_notes and number not in self._keys_of_frames:
                records = list(records)
                self._keys_of_frames[number] = cache.keys_of(records)
            yield records if cache is None else cache.add(self.name, frame, records)

    def _rows(self, frame: FrameIndex, content: bytes, previous: _Position) -> Generator[StoredRecord, None, _Position]:
        """Yield the records of a frame, which must sort after `previous`, and return the position of the last record."""
        count = 0
        for record in decode_rows(content, self.name):
            if (position := record[:3]) <= previous:
                raise damaged(self.name, "its records are out of order")
            previous = position
            count += 1
            yield record
        self._check_count(frame, count)
        return previous

    def _contents(self, *, is_hashed: bool = True) -> Iterator[tuple[FrameIndex, bytes]]:
        """Yield each decompressed frame. Afterwards, verify the SHA-256 in the file name if `is_hashed` is set."""
        digest = hashlib.sha256(self._head)
        for window in self._windows(0, len(self.footer.frames)):
            if is_hashed:
                digest.update(window.sealed)
            yield from self._opened(window)
        digest.update(self._tail)
        if is_hashed:
            self._check_name(digest.hexdigest())

    @_reports_damage
    def _check_name(self, sha256: str) -> None:
        if sha256 != object_names.run_sha256(self.name):
            raise damaged(self.name, "its SHA-256 checksum does not match its file name")

    def _windows(self, start: int, stop: int) -> Iterator[_Window]:
        """Fetch the frames in the range [`start`, `stop`) in windows of limited size."""
        frames = self.footer.frames
        while start < stop:
            last = start
            while last + 1 < stop and _end(frames[last + 1]) - frames[start].offset <= self._window:
                last += 1
            length = _end(frames[last]) - frames[start].offset
            yield _Window(start, last + 1, memoryview(self._fetch(frames[start].offset, length)))
            start = last + 1

    def _opened(self, window: _Window) -> Iterator[tuple[FrameIndex, bytes]]:
        """Yield each decompressed frame in a window. Frames are not kept in memory because a long backup chain can have
        a hundred files open.
        """
        for number in range(window.start, window.stop):
            yield self.footer.frames[number], self._unpacked(window, number)

    @_reports_damage
    def _unpacked(self, window: _Window, number: int) -> bytes:
        frame = self.footer.frames[number]
        at = frame.offset - self.footer.frames[window.start].offset
        self._check_length(bytes(window.sealed[at : at + LENGTH_SIZE]), frame.length)
        sealed = window.sealed[at + LENGTH_SIZE : at + LENGTH_SIZE + frame.length]
        content = unpack(self._seal.open(number, sealed), self.name)
        if len(content) != frame.unpacked:
            raise damaged(self.name, f"the size of frame {number} does not match the index")
        return content

    @_reports_damage
    def _fetch(self, offset: int, length: int) -> bytes:
        if self._whole is not None:
            data = self._whole[offset : offset + length]
            if len(data) != length:
                raise damaged(self.name, f"it is truncated before byte {offset + length}")
            return data
        try:
            with closing(self._store.get(self.name, offset=offset, length=length)) as chunks:
                data = b"".join(chunks)
        except errors.BlobNotFound as problem:
            raise missing(self.name, self._store) from problem
        if len(data) != length:
            raise damaged(self.name, f"it is truncated before byte {offset + length}")
        return data

    def _check_frames(self, number: int) -> None:
        """Check that the frames cover the file contiguously from the header to the footer."""
        at = HEADER_SIZE
        for frame in self.footer.frames:
            if frame.offset != at:
                raise damaged(self.name, "its frame index has a gap")
            at = _end(frame)
        if at != self._end or number != len(self.footer.frames):
            raise damaged(self.name, "its frame index does not end where the footer begins")

    def _is_notes(self, frame: FrameIndex) -> bool:
        return self._has_notes and frame is self.footer.frames[-1]

    def _check_length(self, prefix: bytes, length: int) -> None:
        if int.from_bytes(prefix, "big") != length:
            raise damaged(self.name, "the length of a frame does not match the index")

    def _check_count(self, frame: FrameIndex, count: int) -> None:
        if count != frame.items:
            raise damaged(self.name, "the record count of a frame does not match the index")


class MemoryRun(RunReader):
    """An in-memory data file built from verified records, covering the revisions after `start`.

    Each item in `frames` has the format returned by `Rows.next_frame`.
    """

    def __init__(
        self, name: str, lineage: str, start: int, end: int, frames: Sequence[tuple[bytes, int, int, int, bytes]]
    ) -> None:
        self.name = name
        self._frame_contents = [content for content, *_ in frames]
        index = tuple(
            FrameIndex(number, 0, len(content), items, lowest, highest, first)
            for number, (content, items, lowest, highest, first) in enumerate(frames)
        )
        self.footer = Footer(ObjectClass.STATE, lineage, start, end, sum(one.items for one in index), "", "", (), index)
        self.size = sum(frame.unpacked for frame in index)
        self.checks_name = False
        self._has_notes = False
        self._count = len(index)
        self._keys_of_frames = {}

    def authenticate(self) -> None:
        """Do nothing, because the source data files have already been verified."""

    def _contents(self, *, is_hashed: bool = True) -> Iterator[tuple[FrameIndex, bytes]]:
        return zip(self.footer.frames, self._frame_contents, strict=True)

    def _windows(self, start: int, stop: int) -> Iterator[_Window]:
        yield _Window(start, stop, memoryview(b""))

    def _unpacked(self, window: _Window, number: int) -> bytes:
        return self._frame_contents[number]


def missing(name: str, store: BlobStore) -> errors.BackstayError:
    """Return the error for an object that is missing from the repository."""
    return errors.ObjectMissing(f"`{name}` is missing from the repository", where=store.location)


def _end(frame: FrameIndex) -> int:
    return frame.offset + LENGTH_SIZE + frame.length
