"""Reads large answers and large batches of events in slices. Other calls are handled between the slices.

The engine has executed the request before, so every slice is read from history. A compaction that would remove this history waits.
"""

from collections.abc import Callable, Hashable, Iterator
from typing import NamedTuple

from backstay.server.handler.context import HandlerContext

MANY_KEYS = 1_000
"""A request that reads more keys than this is answered in slices."""


class _Read(NamedTuple):
    slices: Iterator[None]
    oldest: int


class LongReads:
    """The long reads of one store. They take turns, so other calls wait for one slice, however many reads there are."""

    def __init__(self, context: HandlerContext) -> None:
        self._context = context
        self._reads: dict[Hashable, _Read] = {}
        self._waiting: list[tuple[list[Hashable], Callable[[], None]]] = []
        self._is_scheduled = False

    def begin(self, owner: Hashable, slices: Iterator[None], oldest: int) -> None:
        """Advance `slices` to its end, one step at a time. It reads no revision below `oldest`."""
        self._reads[owner] = _Read(slices=slices, oldest=oldest)
        self._schedule()

    def give_up(self, owner: Hashable) -> None:
        """Stop reading for a client that has left."""
        self._reads.pop(owner, None)

    def postpone(self, revision: int, compact: Callable[[], None]) -> bool:
        """Call `compact` when the present reads below `revision` have ended. Returns False instead if there are none.

        Later reads are not waited for, or a compaction might never run.
        """
        if owners := self._below(revision):
            self._waiting.append((owners, compact))
        return bool(owners)

    def finish_below(self, revision: int) -> None:
        """Finish the reads below `revision` without a pause, because a compaction follows."""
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
                self._reads[owner] = read  # at the end of the queue
        self._schedule()
