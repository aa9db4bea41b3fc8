"""Compute HashKV for each compaction, before the compaction removes the records that the hash covers.

Like etcd, the server computes these hashes in the background and keeps the most recent ones in memory. If the previous
hash is still being computed, the new one is skipped, unless the client has asked to wait for the compaction to finish.
"""

from collections.abc import Callable
from contextlib import suppress

from backstay.errors import FormatError
from backstay.formats.hashkv import HashKV
from backstay.server.handler.context import HandlerContext
from backstay.store.hashkv import plan_hash_kv
from backstay.store.request_errors import Refused
from backstay.text.values import Revision

KEPT = 10
"""The number of compaction hashes to keep, as in etcd."""

Done = Callable[[], None]
"""A completion callback that is invoked on the event loop thread."""


class CompactionHashes:
    """A cache of the HashKV values computed at recent compactions."""

    def __init__(self) -> None:
        self._by_revision: dict[int, HashKV] = {}
        self._under_way: dict[int, list[Done]] = {}

    def at(self, revision: int) -> HashKV | None:
        """Return the hash computed for a compaction at exactly `revision`, or None if there is none."""
        return self._by_revision.get(revision)

    def forget(self) -> None:
        """Discard all cached hashes. This is needed after the stored values have been re-encrypted with a different key."""
        self._by_revision.clear()

    def wait(self, revision: int, done: Done) -> bool:
        """Register `done` to be called once the hash at `revision` has been computed. Return False if that hash is not
        being computed.
        """
        waiting = self._under_way.get(revision)
        if waiting is None:
            return False
        waiting.append(done)
        return True

    def compute_if_idle(self, context: HandlerContext, revision: int, compacted: Revision) -> None:
        """Start `compute` unless another hash is being computed or too much background work is queued."""
        if not self._under_way:
            with suppress(Refused):
                self.compute(context, revision, compacted)

    def compute(self, context: HandlerContext, revision: int, compacted: Revision, *done: Done) -> None:
        """Compute the hash for a compaction at `revision` on a background thread. `compacted` is the previous compact
        revision. May raise `Refused`.

        The `done` callbacks are called when the computation ends, even if it fails because the database is corrupt. The
        next hash request then reports the corruption.
        """
        plan = plan_hash_kv(context.engine.state, Revision(revision), compacted, is_compacting=True)

        def work() -> None:
            try:
                hashed = plan()
            except FormatError:
                context.post(lambda: self._finish(revision))
                return
            context.post(lambda: self._note(hashed))

        context.hosting.in_background(work)
        self._under_way.setdefault(revision, []).extend(done)

    def _note(self, hashed: HashKV) -> None:
        self._by_revision[hashed.revision] = hashed
        while len(self._by_revision) > KEPT:
            del self._by_revision[min(self._by_revision)]
        self._finish(hashed.revision)

    def _finish(self, revision: int) -> None:
        for done in self._under_way.pop(revision, ()):
            done()
