"""A blob store wrapper that reports the number of bytes read, for progress display."""

from collections.abc import Callable

from backstay.blobs.interface import BlobStore, Chunks
from backstay.blobs.wrappers.base import ForwardingStore


class WatchedStore(ForwardingStore):
    """Forwards to `inner`, and calls `report` with the size of every chunk that is read."""

    def __init__(self, inner: BlobStore, report: Callable[[int], None]) -> None:
        super().__init__(inner)
        self._report = report

    def get(self, name: str, *, offset: int = 0, length: int | None = None) -> Chunks:
        for chunk in super().get(name, offset=offset, length=length):
            self._report(len(chunk))
            yield chunk
