"""A blob store that downloads an object once, for a verification that reads it several times.

Unlike a cache, it keeps nothing for a later command, so the first read always tests the real storage.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from backstay import errors
from backstay.blobs.interface import BlobStore, Chunks
from backstay.blobs.local import LocalStore
from backstay.blobs.wrappers.base import ForwardingStore


class DownloadingStore(ForwardingStore):
    """`inner`, but the objects in `names` are copied into the empty `directory` when they are first read."""

    def __init__(self, inner: BlobStore, directory: Path, names: Collection[str]) -> None:
        super().__init__(inner)
        self._local = LocalStore(directory)
        self._wanted = set(names)
        self._downloaded: set[str] = set()

    def get(self, name: str, *, offset: int = 0, length: int | None = None) -> Chunks:
        if name in self._wanted:
            self._wanted.discard(name)
            with suppress(
                errors.BackstayError
            ):  # then the read below reports the error, or does without the local disk
                self._local.put(name, self._inner.get(name))
                self._downloaded.add(name)
        source = self._local if name in self._downloaded else self._inner
        yield from source.get(name, offset=offset, length=length)
