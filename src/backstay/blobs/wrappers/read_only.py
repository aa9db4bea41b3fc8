"""A read-only blob store wrapper for dry runs and read-only commands.

Code that uses this wrapper cannot write by mistake, because any attempt to write raises an error.
"""

from datetime import datetime

from backstay import errors
from backstay.blobs.interface import Content
from backstay.blobs.wrappers.base import ForwardingStore


class ReadOnlyStore(ForwardingStore):
    """A read-only view of a blob store. `put`, `delete` and `lock` raise `StorageReadOnly`."""

    def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
        raise self._refusal(f"`{name}` was not written")

    def delete(self, name: str) -> None:
        raise self._refusal(f"`{name}` was not deleted")

    def lock(self, name: str, until: datetime) -> None:
        raise self._refusal(f"`{name}` was not locked")

    def _refusal(self, what: str) -> errors.BackstayError:
        return errors.StorageReadOnly(what, where=self.location)
