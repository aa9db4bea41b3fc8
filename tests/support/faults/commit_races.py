"""An object store with hooks around each commit, for simulating a concurrent writer or a lost lease."""

from collections.abc import Callable

from backstay.blobs.interface import Content
from tests.support.services.memory_store import MemoryStore


class OvertakingStore(MemoryStore):
    """An in-memory store that calls the `before` and `after` hooks around each manifest upload, except uploads made by
    the hooks themselves.
    """

    before: Callable[[], object] | None = None
    after: Callable[[], object] | None = None
    commits = 0

    def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
        if not name.startswith("manifests/") or (self.before is None and self.after is None):
            return super().put(name, content, create_only=create_only)
        before, after, self.before, self.after = self.before, self.after, None, None
        self.commits += 1
        try:
            if before is not None:
                before()
            size = super().put(name, content, create_only=create_only)
            if after is not None:
                after()
            return size
        finally:
            self.before, self.after = before, after
