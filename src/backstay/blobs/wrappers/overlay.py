"""A read-only view of a blob store in which some objects are read from other stores. It is used, for example, to
preview a repository as it would be after a repair.
"""

from collections.abc import Sequence

from backstay.blobs.interface import Blob, BlobStore, Chunks, sorted_by_name
from backstay.blobs.wrappers.read_only import ReadOnlyStore


class OverlayStore(ReadOnlyStore):
    """A read-only view of `inner` in which the objects listed in `sources` are read from other blob stores."""

    def __init__(self, inner: BlobStore) -> None:
        super().__init__(inner)
        self.sources: dict[str, BlobStore] = {}
        """Maps object names to the blob store to read them from instead of `inner`."""

    def get(self, name: str, *, offset: int = 0, length: int | None = None) -> Chunks:
        return self.sources.get(name, self._inner).get(name, offset=offset, length=length)

    def stat(self, name: str) -> Blob:
        return self.sources.get(name, self._inner).stat(name)

    def list(self, prefix: str = "") -> Sequence[Blob]:
        own = [blob for blob in self._inner.list(prefix) if blob.name not in self.sources]
        return sorted_by_name([*own, *(self.stat(name) for name in self.sources if name.startswith(prefix))])
