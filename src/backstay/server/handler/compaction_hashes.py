"""Computes HashKV at the revision of each compaction, before the compaction removes records that belong to the hash.

Like etcd, the store computes these hashes in the background, and keeps the newest hashes until the process ends. If a second
compaction begins while the hash for the first compaction is being computed, the hash for the second is computed only if a client
waits for the second compaction.
"""

from collections.abc import Callable

from backstay.errors import FormatError
from backstay.formats.hashkv import HashKV
from backstay.server.handler.context import HandlerContext
from backstay.store.hashkv import plan_hash_kv
from backstay.store.request_errors import Refused
from backstay.text.values import Revision

KEPT = 10
"""The number of hashes to keep, the same as in etcd."""

Done = Callable[[], None]
"""Called on the store's thread."""


class CompactionHashes:
    """The hashes of one store."""

    def __init__(self) -> None:
        self._by_revision: dict[int, HashKV] = {}
        self._under_way: dict[int, list[Done]] = {}

    def at(self, revision: int) -> HashKV | None:
        """The hash at exactly this revision; None unless it was computed for a compaction."""
        return self._by_revision.get(revision)

    def forget(self) -> None:
        """Forget all hashes, because the stored values were sealed with another key."""
        self._by_revision.clear()

    def wait(self, revision: int, done: Done) -> bool:
        """Call `done` after the hash at this revision is computed; False if no computation is running."""
        waiting = self._under_way.get(revision)
        if waiting is None:
            return False
        waiting.append(done)
        return True

    def compute_if_idle(self, context: HandlerContext, revision: int, compacted: Revision) -> None:
        """Like `compute`, but does nothing if another hash is being computed, or if too much other work waits."""
        if not self._under_way:
            try:
                self.compute(context, revision, compacted)
            except Refused:
                del self._under_way[revision]

    def compute(self, context: HandlerContext, revision: int, compacted: Revision, *done: Done) -> None:
        """Compute the hash of the present store on another thread. `compacted` is the revision of the previous compaction.

        `done` is also called if the store is damaged. The next request for a hash then gets the error. Raises `Refused`.
        """
        plan = plan_hash_kv(context.engine.state, Revision(revision), compacted, is_compacting=True)

        def work() -> None:
            try:
                hashed = plan()
            except FormatError:
                context.post(lambda: self._finish(revision))
                return
            context.post(lambda: self._note(hashed))

        self._under_way.setdefault(revision, []).extend(done)
        context.hosting.in_background(work)

    def _note(self, hashed: HashKV) -> None:
        self._by_revision[hashed.revision] = hashed
        while len(self._by_revision) > KEPT:
            del self._by_revision[min(self._by_revision)]
        self._finish(hashed.revision)

    def _finish(self, revision: int) -> None:
        for done in self._under_way.pop(revision, ()):
            done()
