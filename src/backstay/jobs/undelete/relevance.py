"""Lets a search skip the days of the change archive on which the selected objects did not change.

Changes to other objects are only needed to determine when an incident began. Reading them means reading every change to
every pod, so they are skipped until a relevant loss has been found.
"""

from collections.abc import Callable, Collection, Iterable, Iterator

from backstay.kube.history.losses import Horizon, Loss, Losses
from backstay.sources.selection import Selection, seek_among
from backstay.text.values import Revision


class Relevance:
    """Tracks whether a search has found a relevant loss.

    Once the search has `sought` keys, a loss is relevant only if it affects one of them. Until then, every loss in the
    search scope is relevant.
    """

    def __init__(self, sought: Callable[[], Collection[bytes]]) -> None:
        self._sought = sought
        self._met: Collection[bytes] | None = None
        """The keys that were being searched for when the last relevant loss was found."""

    def noting(self, found: Iterable[Loss | Horizon]) -> Iterator[Loss | Horizon]:
        """Yield every loss in `found`. Relevance is evaluated after each yield, because the caller may change the
        sought keys in between.
        """
        for loss in found:
            yield loss
            if isinstance(loss, Loss) and not self._has_met and self._is_relevant(loss):
                self._met = self._sought()

    def unless_irrelevant(self, found: Iterator[Loss], losses: Losses, first: Revision) -> Iterator[Loss]:
        """Yield from `found` as long as a relevant loss has been seen or is still to come. `found` contains the entries
        of `losses` since revision `first`.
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
