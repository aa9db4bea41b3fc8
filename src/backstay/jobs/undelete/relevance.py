"""Lets a search skip the days of the change archive on which the selected objects did not change.

Changes to other objects are only needed to determine when an incident began. Reading them means reading every change to
every pod, so they are skipped until a relevant loss has been found.
"""

from collections.abc import Callable, Collection, Iterable, Iterator

from backstay.kube.history.losses import Horizon, Loss, Losses
from backstay.sources.selection import Selection, seek_among
from backstay.text.values import Revision


class Relevance:
    """Tracks whether a search of the revision history has found a relevant deletion or edit.

    `sought` is a function that returns the keys that the search is looking for. Only changes to those keys are
    relevant. If it returns no keys, every deletion or edit in the search scope is relevant.
    """

    def __init__(self, sought: Callable[[], Collection[bytes]]) -> None:
        self._sought = sought
        self._met: Collection[bytes] | None = None
        """The keys that the search was looking for when it last found a relevant deletion or change."""

    def noting(self, found: Iterable[Loss | Horizon]) -> Iterator[Loss | Horizon]:
        """Pass through the items of `found`, and record when one of them is a relevant deletion or edit.

        Each item is checked after it has been yielded, because the caller may respond to it by changing the keys that
        it is looking for.
        """
        for loss in found:
            yield loss
            if isinstance(loss, Loss) and not self._has_met and self._is_relevant(loss):
                self._met = self._sought()

    def unless_irrelevant(self, found: Iterator[Loss], losses: Losses, first: Revision) -> Iterator[Loss]:
        """Yield the deletions and edits in `found`. As long as no relevant one has been seen, stop early if the rest
        are all irrelevant.

        `found` must iterate over the entries of `losses` since revision `first`.
        """
        last = losses.objects.revision
        while self._has_met or self._has_relevant(losses, first, last):
            self._met = self._sought()
            if (loss := next(found, None)) is None:
                return
            last = loss.revision
            yield loss

    @property
    def _has_met(self) -> bool:
        return self._met is self._sought()

    def _has_relevant(self, losses: Losses, first: Revision, last: Revision) -> bool:
        if sought := self._sought():
            found = losses.among(Selection(seek=seek_among(sought)), first)
        else:
            found = losses.after(first, is_oldest=True)
        return any(loss.revision <= last and self._is_relevant(loss) for loss in found)

    def _is_relevant(self, loss: Loss) -> bool:
        sought = self._sought()
        return loss.object.key in sought if sought else loss.losses.includes(loss.object)
