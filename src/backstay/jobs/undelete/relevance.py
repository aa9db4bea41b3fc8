"""Lets a search skip the days of the change archive on which the selected objects did not change.

Changes to other objects are only needed to determine when an incident began. Reading them means reading every change to
every pod, so they are skipped until a relevant loss has been found.
"""

from collections.abc import Callable, Collection, Iterable, Iterator

from backstay.kube.history.losses import Horizon, Loss, Losses
from backstay.sources.selection import Selection, seek_among
from backstay.text.values import Revision


class Relevance:
    """Tracks whether a search through the revision history has found a relevant loss of an object.

    `sought` returns the keys that the search is looking for. While there are none, every loss in the search scope is
    relevant. Once there are some, only losses of those keys are relevant.
    """

    def __init__(self, sought: Callable[[], Collection[bytes]]) -> None:
        self._sought = sought
        self._met: Collection[bytes] | None = None
        """The keys that the search was looking for when it last found a relevant deletion or change."""

    def noting(self, found: Iterable[Loss | Horizon]) -> Iterator[Loss | Horizon]:
        """Yield every item of `found`, and note when one of them is a relevant deletion or edit.

        An item is checked only after it has been yielded, because the caller may change which keys it is searching for
        in the meantime.
        """
        for loss in found:
            yield loss
            if isinstance(loss, Loss) and not self._has_met and self._is_relevant(loss):
                self._met = self._sought()

    def unless_irrelevant(self, found: Iterator[Loss], losses: Losses, first: Revision) -> Iterator[Loss]:
        """Yield the losses in `found`, but stop early if no relevant loss has been seen and none of the remaining
        losses is relevant.

        `found` iterates over the entries of `losses` since revision `first`.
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
