"""Finds objects that were deleted or changed after a backup, using etcd's recent history to determine the exact revisions."""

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
"""A function that compares a source's last revision with a later state of the cluster, and yields the objects that were
deleted or changed in between.
"""
StateName = Callable[[Loss], str]
"""A function that returns the `--at` value for the restore point just before a loss."""
_MOST_PASSED_OVER = 3


class RecentLosses:
    """Finds deleted or changed objects in `history`.

    Objects overwritten or pruned by a restore are normally ignored, so that a second one does not undo the first.
    """

    def __init__(self, history: RecentHistory) -> None:
        self._history = history
        self._replaced = replaced_versions(history.directory)
        self._parts: WeakKeyDictionary[Losses, HistoryPart] = WeakKeyDictionary()
        self._continued: WeakSet[Losses] = WeakSet()
        self._abandoned: WeakSet[Losses] = WeakSet()
        self._own: WeakSet[Losses] = WeakSet()

    def after(self, backup: Losses, scope: Scope, compare: Comparison, until: int | None = None) -> Iterator[Loss]:
        """Yield the objects that have been deleted or changed since `backup`, newest first.

        `compare` finds the differences between a source and a later state of the cluster. `until` is the revision of
        that later state, if known.

        If the running etcd's history contradicts the backup, etcd has presumably been restored. The search may then
        ignore the backup and use only etcd's history.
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
        """Return the deletions and other object changes after revision `first`, excluding those made by earlier restores."""
        found = losses.after(first, is_oldest=is_oldest)
        return (loss for loss in found if loss.change is Change.CREATED or not self._was_replaced(loss.object))

    def is_abandoned(self, backup: Losses) -> bool:
        """Check whether the search has discarded `backup` because the running etcd's history contradicts it. If so,
        only etcd's history is used, and older backups must not be searched either.
        """
        return backup in self._abandoned

    def is_own(self, losses: Losses) -> bool:
        """Check whether `losses` were found in an etcd that has been restored. The revision numbers of such an etcd do
        not correspond to the revision numbers in the backups.
        """
        return losses in self._own

    def _contradicting(self, backup: Losses, scope: Scope) -> HistoryPart | None:
        """Return the running etcd's revision history if it should be searched instead of `backup`, or None.

        This requires a contradiction: etcd shows that an object in `scope` was deleted or edited, but the backup has
        different data for that revision. etcd's history must also reach back to the start of the most recent incident.
        """
        live, saved = self._history.live, backup.objects
        if live is None or live.first > saved.revision or not is_same_etcd(saved, live.objects):
            return None
        overlap = Losses(
            live.objects.at(Revision(min(saved.revision + 1, live.objects.revision))), scope, is_recent=True
        )
        with suppress(errors.RevisionCompacted):  # The search reports the gap later.
            losses = self.within(overlap, live.first, is_oldest=True)
            last = next(
                (one for one in losses if one.change is not Change.CREATED and overlap.includes(one.object)), None
            )
            if last is not None and not _is_saved(last, saved) and self._has_beginning(live, scope):
                return live
        return None

    def _has_beginning(self, live: HistoryPart, scope: Scope) -> bool:
        """Check that etcd's history still contains the start of the most recent incident. If a namespace deletion is
        slow, etcd may have compacted its first revisions.
        """
        losses = Losses(live.objects, scope, is_recent=True)
        horizon = [Horizon(live.first, live.time)] if live.first > 1 else []
        try:
            next(accidents(chain(self.within(losses, live.first), horizon)), None)
        except BeyondHorizon as beyond:
            return beyond.unfinished is None or not losses.has_named(beyond.unfinished.first.revision)
        return True

    def continues(self, backup: Losses) -> bool:
        """Check whether etcd's history continues from `backup` without a gap. The result is also true if the search
        discarded the backup because etcd's history contradicts it.
        """
        return backup in self._continued

    def source_of(self, loss: Loss) -> str:
        """Return the source that contains the data from just before `loss`: `live` for the running etcd, or a snapshot
        that backstay 0.7.0 saved. Return "" if the data is in a backup.
        """
        if self.is_own(loss.losses):
            return self._parts[loss.losses].source
        part = self._history.part_with(loss.revision, loss.losses.objects) if loss.losses.is_recent else None
        return "" if part is None else part.source

    def start_of(self, losses: Losses) -> Revision | None:
        """Return the first revision of the segment of etcd's recent history in which `losses` were found. Return None
        if they were found in a backup instead.
        """
        return self._parts[losses].first if losses.is_recent else None

    def time_of(self, losses: Losses) -> datetime | None:
        """If `losses` were found in a segment of etcd's recent history, return the time at which that segment ends.
        Return None if they were found in a backup.
        """
        return self._parts[losses].time if losses.is_recent else None

    def lost_objects(self, deletions: Sequence[Loss], name: StateName) -> LostObjects | None:
        """Return the objects that were removed by `deletions`. Objects that were created after the first of these
        deletions are omitted.
        """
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
        """Return the objects that were deleted before the restore point `chosen` and are still missing, grouped by
        incident.

        Only the largest incidents are returned. They are reported so that a small, recent deletion does not hide a
        larger, earlier one.
        """
        earlier = [accident for accident in found if accident.last.revision < chosen.revision]
        if not earlier:
            return ()  # Skip the call to `present_in`, which would read the keys of all namespaces.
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
    """Check whether a backup (`saved`) agrees with etcd about `loss`. Both must have the same version of the object
    immediately before the loss and, if the backup extends that far, immediately after it.
    """
    if loss.revision < saved.source.compact_revision:
        return False
    key, etcd = loss.object.key, loss.losses.objects.source
    revisions = (Revision(revision) for revision in (loss.revision, loss.revision + 1) if revision <= saved.revision)
    return all(saved.source.get(key, revision) == etcd.get(key, revision) for revision in revisions)
