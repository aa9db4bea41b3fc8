"""A blob store wrapper that limits bandwidth so that backups do not saturate the cluster's network."""

import threading
from collections.abc import Sequence

from backstay.blobs.wrappers.base import ForwardingStore
from backstay.runtime.clock import Clock
lazy from backstay.blobs.interface import CHUNK_BYTES, Blob, BlobStore, Chunks, Content, list_after, observed


class Rate:
    """A thread-safe rate limiter in bytes per second. After an idle period, it allows a burst of up to one second's
    worth of data.
    """

    def __init__(self, bytes_per_second: float, clock: Clock) -> None:
        if bytes_per_second <= 0:
            raise ValueError("the transfer rate limit must be greater than 0 bytes per second")
        self._bytes_per_second = bytes_per_second
        self._clock = clock
        self._lock = threading.Lock()
        self._free_at = clock.monotonic() - 1.0  # the earliest time at which more bytes may be sent

    @property
    def bytes_of_a_second(self) -> int:
        """The number of bytes allowed per second, with a minimum of one."""
        return max(1, int(self._bytes_per_second))

    def spend(self, size: int) -> None:
        """Wait until `size` bytes may be sent."""
        with self._lock:
            now = self._clock.monotonic()
            self._free_at = max(self._free_at, now - 1.0) + size / self._bytes_per_second
            wait = self._free_at - now
        if wait > 0:
            self._clock.sleep(wait)


class LimitedStore(ForwardingStore):
    """A blob store wrapper with separate upload and download rate limits. A limit of None means unlimited."""

    def __init__(self, inner: BlobStore, *, upload: Rate | None = None, download: Rate | None = None) -> None:
        super().__init__(inner)
        self._upload = upload
        self._download = download

    def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
        if self._upload is not None:
            if isinstance(content, bytes) and len(content) <= CHUNK_BYTES:  # Send a small object in one piece.
                self._upload.spend(len(content))
            else:
                content = observed(content, self._upload.spend)
        return super().put(name, content, create_only=create_only)

    def list_after(self, prefix: str, after: str) -> Sequence[Blob]:
        return list_after(self._inner, prefix, after)

    def get(self, name: str, *, offset: int = 0, length: int | None = None) -> Chunks:
        for chunk in super().get(name, offset=offset, length=length):
            if self._download is None:
                yield chunk
                continue
            step = self._download.bytes_of_a_second  # Yield small pieces so that a slow download still shows progress.
            for start in range(0, len(chunk), step):
                part = chunk[start : start + step]
                self._download.spend(len(part))
                yield part
