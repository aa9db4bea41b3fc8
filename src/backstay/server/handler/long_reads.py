"""Read large responses and large event batches in slices so that other calls can be handled in between.

The engine has already executed the request, so each slice is read from the revision history. A compaction that would
remove this history is delayed.
"""

from collections.abc import Callable, Hashable, Iterator
from typing import NamedTuple

from backstay.server.handler.context import HandlerContext

MANY_KEYS = 1_000
"""The number of keys above which a request is read incrementally, in slices."""


class _Read(NamedTuple):
    slices: Iterator[None]
    oldest: int


class LongReads:
    """A round-robin scheduler for long reads. Other calls normally wait for at most one slice, however many reads are
    in progress.
    """

    def __init__(self, context: HandlerContext) -> None:
        self._context = context
        self._reads: dict[Hashable, _Read] = {}
        self._waiting: list[tuple[list[Hashable], Callable[[], None]]] = []
        self._is_scheduled = False

    def begin(self, owner: Hashable, slices: Iterator[None], oldest: int) -> None:
        """Start a long read, which runs in steps until the iterator `slices` is exhausted. `oldest` is the lowest
        revision that the read may access.
        """
        self._reads[owner] = _Read(slices=slices, oldest=oldest)
        self._schedule()

    def give_up(self, owner: Hashable) -> None:
        """Cancel the read of a client that has disconnected or cancelled its request."""
        self._reads.pop(owner, None)

    def postpone(self, revision: int, compact: Callable[[], None]) -> bool:
        """Postpone a compaction at `revision` if running reads still need older revisions. Return True and call
        `compact` once those reads have finished. If there are no such reads, return False without calling `compact`.

        The compaction does not wait for reads that start later, because they could delay it indefinitely.
        """
        if owners := self._below(revision):
            self._waiting.append((owners, compact))
        return bool(owners)

    def finish_below(self, revision: int) -> None:
        """Synchronously finish all reads below `revision` in preparation for a compaction."""
        for owner in self._below(revision):
            for _ in self._reads.pop(owner).slices:
                pass

    def _below(self, revision: int) -> list[Hashable]:
        return [owner for owner, read in self._reads.items() if read.oldest < revision]

    def _schedule(self) -> None:
        if (self._reads or self._waiting) and not self._is_scheduled:
            self._is_scheduled = True
            self._context.post(self._take_turn)

    def _take_turn(self) -> None:
        self._is_scheduled = False
        if self._waiting and self._reads.keys().isdisjoint(self._waiting[0][0]):
            _, compact = self._waiting.pop(0)
            compact()
        elif self._reads:
            owner = next(iter(self._reads))
            read = self._reads.pop(owner)
            if next(read.slices, True) is None:
                self._reads[owner] = read  # Move the read to the back of the queue.
        self._schedule()
