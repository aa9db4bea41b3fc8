"""The base class for blob store wrappers, which override only the methods that they change."""

from collections.abc import Sequence
from datetime import datetime

lazy from backstay.blobs.interface import (
    Blob,
    BlobStore,
    Chunks,
    Content,
    Features,
    Lifecycle,
    lifecycle_of,
    older_versions_of,
)


class ForwardingStore:
    """A blob store that delegates every call to `inner`."""

    def __init__(self, inner: BlobStore) -> None:
        self._inner = inner

    @property
    def location(self) -> str:
        return self._inner.location

    def features(self) -> Features:
        return self._inner.features()

    def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
        return self._inner.put(name, content, create_only=create_only)

    def get(self, name: str, *, offset: int = 0, length: int | None = None) -> Chunks:
        return self._inner.get(name, offset=offset, length=length)

    def stat(self, name: str) -> Blob:
        return self._inner.stat(name)

    def list(self, prefix: str = "") -> Sequence[Blob]:
        return self._inner.list(prefix)

    def delete(self, name: str) -> None:
        self._inner.delete(name)

    def lock(self, name: str, until: datetime) -> None:
        self._inner.lock(name, until)

    def locked_until(self, name: str) -> datetime | None:
        return self._inner.locked_until(name)

    def lifecycle(self) -> Lifecycle:
        return lifecycle_of(self._inner)

    def older_versions(self) -> Sequence[BlobStore] | None:
        return older_versions_of(self._inner)

    def close(self) -> None:
        self._inner.close()
