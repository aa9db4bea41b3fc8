"""Lets a search skip the days of an archive in which nothing happened to the objects that it is about.

The losses of other objects only show how far an accident reaches back. So they matter only once a relevant loss was met, and
reading them means reading every change of every Pod.
"""

from collections.abc import Callable, Collection, Iterable, Iterator

from backstay.kube.history.losses import Horizon, Loss, Losses
from backstay.sources.selection import Selection, seek_among
from backstay.text.values import Revision


class Relevance:
    """Follows one search. A loss is relevant if it is in the scope; once there are `sought` keys, only if it has one of them."""

    def __init__(self, sought: Callable[[], Collection[bytes]]) -> None:
        self._sought = sought
        self._met: Collection[bytes] | None = None
        """The sought keys at the time of the last relevant loss."""

    def noting(self, found: Iterable[Loss | Horizon]) -> Iterator[Loss | Horizon]:
        """Pass on all losses of the search. Each is judged afterwards, because the caller may change the sought keys meanwhile."""
        for loss in found:
            yield loss
            if isinstance(loss, Loss) and not self._has_met and self._is_relevant(loss):
                self._met = self._sought()

    def unless_irrelevant(self, found: Iterator[Loss], losses: Losses, first: Revision) -> Iterator[Loss]:
        """`found`, which are those of `losses` since `first`, for as long as a relevant loss was met or is still to come."""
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
