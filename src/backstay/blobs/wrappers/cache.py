"""A blob store wrapper that caches blocks on the local disk to speed up repeated reads from a remote repository.

    DIR/<2 hex digits>/<SHA-256 of location, name, block size and number>   the block's SHA-256, then the block

Only objects under the given prefixes are cached, and they must be immutable. Encrypted objects stay encrypted in the
cache. A block that fails its checksum is fetched again. The cache is limited in size, is not crash-safe, and can be
deleted at any time. If it is unusable, all blocks are read from the storage. Verification must bypass the cache so that
it reads the actual stored data.
"""

import contextlib
import hashlib
import os
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from backstay.blobs.interface import Blob, BlobStore, Chunks, check_name, check_range
from backstay.blobs.wrappers.base import ForwardingStore
from backstay.durable.os_errors import RoomRefusedError
from backstay.durable.pacing import STEP_BYTES, is_paced
from backstay.durable.room import grant_room
from backstay.durable.unsupported_operations import warn
from backstay.runtime import file_status

BLOCK_BYTES = 256 << 10
LIMIT_BYTES = 1 << 30
_FILE_BYTES = 4096
"""The maximum disk overhead of one cache file."""
_HASH = 32
_AFTER_TIDYING = 0.8
_READ_AT_ONCE = 16


@dataclass(slots=True)
class CacheUsage:
    """Counts of block cache hits and misses."""

    hits: int = 0
    misses: int = 0


class CachingStore(ForwardingStore):
    """A blob store wrapper that caches blocks of the objects under `prefixes` in `directory`."""

    def __init__(
        self,
        inner: BlobStore,
        directory: Path,
        prefixes: Sequence[str],
        *,
        limit_bytes: int = LIMIT_BYTES,
        block_bytes: int = BLOCK_BYTES,
    ) -> None:
        super().__init__(inner)
        self._disk = BlockFiles(directory, limit_bytes, "XDG_CACHE_HOME")
        self._prefixes = tuple(prefixes)
        self._block = block_bytes
        self.usage = CacheUsage()

    def get(self, name: str, *, offset: int = 0, length: int | None = None) -> Chunks:
        check_name(name)
        check_range(offset, length)
        if length is None or not name.startswith(self._prefixes):
            yield from self._inner.get(name, offset=offset, length=length)
            return
        left, at = length, offset
        number = offset // self._block
        last = (offset + max(length, 1) - 1) // self._block
        while left > 0 and number <= last:
            for block in self._blocks(name, number, min(last, number + _READ_AT_ONCE - 1)):
                begin = at - number * self._block
                piece = block[begin : begin + left]
                if piece:
                    yield piece
                left -= len(piece)
                at += len(piece)
                number += 1
                if len(block) < self._block:  # A short block marks the end of the object.
                    return

    def _blocks(self, name: str, first: int, last: int) -> Iterator[bytes]:
        """Yield blocks `first` to `last`, stopping at the end of the object. Consecutive uncached blocks are fetched in
        a single request.
        """
        number = first
        while number <= last:
            kept = self._disk.read(self._key(name, number))
            if kept is not None:
                self.usage.hits += 1
                yield kept
                number += 1
                continue
            end = number
            while end < last and not self._disk.has(self._key(name, end + 1)):
                end += 1
            for block in self._fetched(name, number, end):
                self.usage.misses += 1
                self._disk.write(self._key(name, number), block)
                yield block
                number += 1
                if len(block) < self._block:
                    return

    def _fetched(self, name: str, first: int, last: int) -> Iterator[bytes]:
        """Fetch blocks `first` to `last` from the storage. An object's final block is short or empty."""
        held = bytearray()
        wanted = last - first + 1
        with closing(self._inner.get(name, offset=first * self._block, length=wanted * self._block)) as chunks:
            for chunk in chunks:
                held += chunk
                while len(held) >= self._block and wanted:
                    yield bytes(held[: self._block])
                    del held[: self._block]
                    wanted -= 1
        if wanted:
            yield bytes(held)

    def _key(self, name: str, number: int) -> str:
        return hashlib.sha256(f"{self.location}\n{name}\n{self._block}\n{number}".encode()).hexdigest()


class ListingCacheStore(ForwardingStore):
    """A blob store wrapper that caches small reads until a listing shows that the object's size or modification time
    has changed.

    Objects that were not listed through this wrapper, and objects under `uncached`, are always read from the storage.
    """

    def __init__(self, inner: BlobStore, directory: Path, *, uncached: tuple[str, ...] = ()) -> None:
        super().__init__(inner)
        self._disk = BlockFiles(directory, LIMIT_BYTES // 4, "`state_dir` in backstay.toml")
        self._listed: dict[str, Blob] = {}
        self._uncached = uncached

    def list(self, prefix: str = "") -> Sequence[Blob]:
        blobs = self._inner.list(prefix)
        self._listed.update((blob.name, blob) for blob in blobs)
        return blobs

    def get(self, name: str, *, offset: int = 0, length: int | None = None) -> Chunks:
        blob = self._listed.get(name)
        if (
            blob is None
            or name.startswith(self._uncached)
            or min(blob.size - offset, length or blob.size) > BLOCK_BYTES
        ):
            yield from self._inner.get(name, offset=offset, length=length)
            return
        key = self._key(blob, offset, length)
        content = self._disk.read(key)
        if content is None:
            content = b"".join(self._inner.get(name, offset=offset, length=length))
            self._disk.write(key, content)
        yield content

    def unread(self, prefix: str, limit_bytes: int) -> int:
        """Count the objects under `prefix` that `read_all` would have to fetch from the storage. The size limit is part
        of the cache key, so `limit_bytes` must match the value passed to `read_all`.
        """
        return sum(not self._disk.has(self._key(blob, 0, limit_bytes + 1)) for blob in self.list(prefix))

    def _key(self, blob: Blob, offset: int, length: int | None) -> str:
        text = f"{self.location}\n{blob.name}\n{blob.size}\n{blob.modified}\n{offset}\n{length}"
        return hashlib.sha256(text.encode()).hexdigest()


class BlockFiles:
    """The on-disk files of a block cache. A disk error is treated as a cache miss. `setting` names the option that
    controls `directory`, for use in warnings.
    """

    def __init__(self, directory: Path, limit: int, setting: str) -> None:
        self._directory = directory
        self._limit = limit
        self._setting = setting
        self._size: int | None = None
        self._granted_bytes = 0
        self._has_yielded = False

    def has(self, key: str) -> bool:
        try:
            return file_status.exists(self._path(key))
        except OSError:
            return False

    def read(self, key: str) -> bytes | None:
        path = self._path(key)
        try:
            data = path.read_bytes()
            os.utime(path)
        except OSError:
            return None
        block = data[_HASH:]
        if hashlib.sha256(block).digest() == data[:_HASH]:
            return block
        self.remove(key)
        return None

    def remove(self, key: str) -> None:
        with contextlib.suppress(OSError):
            self._path(key).unlink()

    def write(self, key: str, block: bytes) -> None:
        path = self._path(key)
        with contextlib.suppress(OSError):
            path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            if not self._has_room(len(block) + _HASH):
                return
            descriptor, temporary = tempfile.mkstemp(dir=path.parent, prefix=".")
            try:
                with os.fdopen(descriptor, "wb") as file:
                    file.write(hashlib.sha256(block).digest() + block)
                    if len(block) >= BLOCK_BYTES and is_paced(descriptor):
                        os.fsync(descriptor)
                os.replace(temporary, path)
            except BaseException:
                with contextlib.suppress(OSError):
                    os.unlink(temporary)
                raise
            self._tidy(len(block) + _HASH)

    def _has_room(self, size: int) -> bool:
        """Check whether there is enough disk space to add `size` bytes to the cache. After the first refusal, the cache
        stops growing.
        """
        if size > self._granted_bytes and not self._has_yielded:
            try:
                grant_room(self._directory, size + STEP_BYTES, can_wait=True)
                self._granted_bytes = size + STEP_BYTES
            except RoomRefusedError as refusal:
                self._has_yielded = True
                warn(
                    f"cannot add data to the cache in `{self._directory}`: {refusal.strerror}; use {self._setting} to "
                    "move the cache"
                )
        self._granted_bytes -= size + _FILE_BYTES
        return not self._has_yielded

    def _tidy(self, added: int) -> None:
        """Evict the least recently used blocks if the cache exceeds its size limit."""
        if self._size is not None and self._size + added <= self._limit:
            self._size += added
            return
        found = []
        for path in file_status.glob(self._directory, "*/*"):
            with contextlib.suppress(OSError):
                status = path.stat()
                found.append((status.st_mtime, status.st_size, path))
        self._size = sum(size for _, size, _ in found)
        if self._size <= self._limit:
            return
        for _, size, path in sorted(found):
            if self._size <= self._limit * _AFTER_TIDYING:
                break
            with contextlib.suppress(OSError):
                path.unlink()
            self._size -= size

    def _path(self, key: str) -> Path:
        return self._directory / key[:2] / key
