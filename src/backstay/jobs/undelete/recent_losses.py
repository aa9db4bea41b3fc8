"""Finds the losses after a backup in etcd's recent history, which tells their exact revisions."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from functools import partial
from itertools import chain
from weakref import WeakKeyDictionary, WeakSet

from backstay import errors
from backstay.kube.cluster_uid import is_same_etcd
from backstay.kube.compare import Change
from backstay.kube.finalizers import is_gone
from backstay.kube.history.accidents import Accident, BeyondHorizon, accidents
from backstay.kube.history.losses import Horizon, Loss, Losses, Present, Scope, present_in
from backstay.kube.history.whole_state import LostObjects
from backstay.kube.objects import Objects
from backstay.kube.restore.undo_file import replaced_versions
from backstay.kube.safe_access import text
from backstay.kube.values import KubernetesObject
from backstay.resolve.recent_history import HistoryPart, RecentHistory
from backstay.text.values import Revision

Comparison = Callable[[Losses], Iterator[Loss]]
"""Finds the losses between the end of a source and a later state."""
StateName = Callable[[Loss], str]
"""Returns the --at of the state before a loss."""
_MOST_PASSED_OVER = 3


class RecentLosses:
    """The losses in `history`. What a restore has overwritten or pruned is no loss: a second run must not undo the first."""

    def __init__(self, history: RecentHistory) -> None:
        self._history = history
        self._replaced = replaced_versions(history.directory)
        self._parts: WeakKeyDictionary[Losses, HistoryPart] = WeakKeyDictionary()
        self._continued: WeakSet[Losses] = WeakSet()
        self._abandoned: WeakSet[Losses] = WeakSet()
        self._own: WeakSet[Losses] = WeakSet()

    def after(self, backup: Losses, scope: Scope, compare: Comparison, until: int | None = None) -> Iterator[Loss]:
        """The losses between `backup` and the state of `compare`, newest first. `until` is the revision of that state, if known.

        If the running etcd has a loss that contradicts `backup`, etcd was restored. Only its own history counts then.
        """
        if until is None and (live := self._contradicting(backup, scope)) is not None:
            own = Losses(live.objects, scope, is_recent=True)
            self._parts[own] = live
            self._own.add(own)
            self._abandoned.add(backup)
            self._continued.add(backup)
            yield from compare(own)
            yield from self.within(own, live.first)
            return
        for part in self._history.after(backup.objects, until):
            losses = Losses(part.objects, scope, is_recent=True)
            self._parts[losses] = part
            yield from compare(losses)
            yield from self.within(losses, part.first)
            compare = partial(Losses.since_end, present=present_in(part.objects.at(part.first)))
            if part.first == backup.objects.revision:
                self._continued.add(backup)
        yield from compare(backup)

    def within(self, losses: Losses, first: Revision, *, is_oldest: bool = False) -> Iterator[Loss]:
        """`Losses.after`, without the writes of restores."""
        found = losses.after(first, is_oldest=is_oldest)
        return (loss for loss in found if loss.change is Change.CREATED or not self._was_replaced(loss.object))

    def is_abandoned(self, backup: Losses) -> bool:
        """Check whether `after` has replaced `backup` by etcd's own history. Older stored losses must not be searched then."""
        return backup in self._abandoned

    def is_own(self, losses: Losses) -> bool:
        """Check whether `losses` are of a restored etcd, whose revisions mean something else in the backups."""
        return losses in self._own

    def _contradicting(self, backup: Losses, scope: Scope) -> HistoryPart | None:
        """Return etcd's history if it has a loss in `scope` at a revision for which `backup` has other data."""
        live, saved = self._history.live, backup.objects
        if live is None or live.first > saved.revision or not is_same_etcd(saved, live.objects):
            return None
        overlap = Losses(
            live.objects.at(Revision(min(saved.revision + 1, live.objects.revision))), scope, is_recent=True
        )
        with suppress(errors.RevisionCompacted):  # the search then reports the gap
            losses = self.within(overlap, live.first, is_oldest=True)
            last = next(
                (one for one in losses if one.change is not Change.CREATED and overlap.includes(one.object)), None
            )
            if last is not None and not _is_saved(last, saved) and self._has_beginning(live, scope):
                return live
        return None

    def _has_beginning(self, live: HistoryPart, scope: Scope) -> bool:
        """Check that etcd has not compacted the beginning of its last accident, as in a slow deletion of a namespace."""
        losses = Losses(live.objects, scope, is_recent=True)
        horizon = [Horizon(live.first, live.time)] if live.first > 1 else []
        try:
            next(accidents(chain(self.within(losses, live.first), horizon)), None)
        except BeyondHorizon as beyond:
            return beyond.unfinished is None or not losses.has_named(beyond.unfinished.first.revision)
        return True

    def continues(self, backup: Losses) -> bool:
        """Whether the history follows `backup` without a gap."""
        return backup in self._continued

    def source_of(self, loss: Loss) -> str:
        """`live` if it has the state before a loss, or else a snapshot of 0.7.0. Empty for a loss in a backup."""
        if self.is_own(loss.losses):
            return self._parts[loss.losses].source
        part = self._history.part_with(loss.revision, loss.losses.objects) if loss.losses.is_recent else None
        return "" if part is None else part.source

    def start_of(self, losses: Losses) -> Revision | None:
        """The first revision of a part of the history; None for a backup."""
        return self._parts[losses].first if losses.is_recent else None

    def time_of(self, losses: Losses) -> datetime | None:
        """When a part of the history ends; None for a backup."""
        return self._parts[losses].time if losses.is_recent else None

    def lost_objects(self, deletions: Sequence[Loss], name: StateName) -> LostObjects | None:
        """Those of the deleted objects that the state before all `deletions` has."""
        if not deletions:
            return None
        first = min(deletions, key=lambda loss: loss.revision)
        objects = tuple(loss.object for loss in deletions if loss.object.create_revision <= first.revision)
        return LostObjects(
            objects=objects, at=name(first), recent_source=self.source_of(first), is_before_gap=first.is_in_gap
        )

    def passed_over(
        self, found: Iterable[Accident], chosen: Objects, present: Present, name: StateName
    ) -> tuple[LostObjects, ...]:
        """What the largest accidents before the `chosen` state have left missing. A small deletion must not hide a larger one."""
        earlier = [accident for accident in found if accident.last.revision < chosen.revision]
        if not earlier:
            return ()  # `present_in` reads the keys of all namespaces
        in_chosen, seen, missing = present_in(chosen), set[bytes](), []
        for accident in earlier:
            deletions = [loss for key, loss in accident.deletions.items() if key not in seen]
            seen.update(accident.deletions)
            missing.append(
                [one for one in deletions if is_gone(in_chosen(one.object)) and is_gone(present(one.object))]
            )
        largest = sorted(missing, key=len, reverse=True)[:_MOST_PASSED_OVER]
        return tuple(filter(None, (self.lost_objects(deletions, name) for deletions in largest)))

    def _was_replaced(self, obj: KubernetesObject) -> bool:
        return (text(obj.json, "metadata", "uid"), str(obj.mod_revision)) in self._replaced


def _is_saved(loss: Loss, saved: Objects) -> bool:
    """Check whether `saved` has the same versions of the object as etcd, just before and just after a loss."""
    if loss.revision < saved.source.compact_revision:
        return False
    key, etcd = loss.object.key, loss.losses.objects.source
    revisions = (Revision(revision) for revision in (loss.revision, loss.revision + 1) if revision <= saved.revision)
    return all(saved.source.get(key, revision) == etcd.get(key, revision) for revision in revisions)
