"""Finds the losses after a backup in etcd's recent history, which tells their exact revisions."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from datetime import datetime
from functools import partial
from itertools import chain
from weakref import WeakKeyDictionary, WeakSet

from backstay.kube.finalizers import is_gone
from backstay.kube.history.accidents import Accident, accidents
from backstay.kube.history.losses import Loss, Losses, Present, Scope, present_in
from backstay.kube.history.whole_state import Gap, LostObjects, WholeState
from backstay.kube.objects import Objects
from backstay.kube.restore.undo_file import replaced_versions
from backstay.kube.safe_access import text
from backstay.kube.values import KubernetesObject
from backstay.resolve.recent_history import HistoryPart, RecentHistory
from backstay.text.values import Revision

Comparison = Callable[[Losses], Iterator[Loss]]
"""Finds the losses between the end of a source and a later state."""


class RecentLosses:
    """The losses in `history`. What a restore has overwritten or pruned is no loss: a second run must not undo the first."""

    def __init__(self, history: RecentHistory) -> None:
        self._history = history
        self._replaced = replaced_versions(history.directory)
        self._parts: WeakKeyDictionary[Losses, HistoryPart] = WeakKeyDictionary()
        self._continued: WeakSet[Losses] = WeakSet()

    def after(self, backup: Losses, scope: Scope, compare: Comparison, until: int | None = None) -> Iterator[Loss]:
        """The losses between `backup` and the state of `compare`, newest first. `until` is the revision of that state, if known."""
        for part in self._history.after(backup.objects, until):
            losses = Losses(part.objects, scope, is_recent=True)
            self._parts[losses] = part
            yield from compare(losses)
            yield from (loss for loss in losses.after(part.first) if not self._was_replaced(loss.object))
            compare = partial(Losses.since_end, present=present_in(part.objects.at(part.first)))
            if part.first == backup.objects.revision:
                self._continued.add(backup)
        yield from compare(backup)

    def continues(self, backup: Losses) -> bool:
        """Whether the history follows `backup` without a gap."""
        return backup in self._continued

    def source_of(self, loss: Loss) -> str:
        """The snapshot that has the state before a loss, or else `live`. Empty for a loss in a backup."""
        part = self._history.part_with(loss.revision, loss.losses.objects) if loss.losses.is_recent else None
        return "" if part is None else part.source

    def start_of(self, losses: Losses) -> Revision | None:
        """The first revision of a part of the history; None for a backup."""
        return self._parts[losses].first if losses.is_recent else None

    def time_of(self, losses: Losses) -> datetime | None:
        """When a part of the history ends; None for a backup."""
        return self._parts[losses].time if losses.is_recent else None

    def _was_replaced(self, obj: KubernetesObject) -> bool:
        return (text(obj.json, "metadata", "uid"), str(obj.mod_revision)) in self._replaced


def missing_before(accident: Accident, backup: Losses, present: Present) -> tuple[KubernetesObject, ...]:
    """The objects of `backup` that were gone before `accident`, and still are. A small deletion must not hide a larger one."""
    before = present_in(accident.first.losses.objects.at(accident.first.revision))
    lost = (loss.object for loss in backup.since_end(before))
    return tuple(obj for obj in lost if is_gone(before(obj)) and is_gone(present(obj)))


def state_after_file(
    file: Objects, saved: datetime, history: RecentHistory, scope: Scope, present: Present
) -> WholeState:
    """The state before the last accident in or after a snapshot file. `at` is a revision of `recent_source`, or of the file."""
    recent, backup = RecentLosses(history), Losses(file, scope)
    later = recent.after(backup, scope, partial(Losses.since_end, present=present))
    accident = next(accidents(chain(later, backup.after(Revision(max(1, file.source.compact_revision))))), None)
    if accident is not None and accident.first.revision < file.revision and not accident.is_named:
        accident = None  # a deletion before the backup may have been deliberate
    state = partial(WholeState, time=None, backup_time=saved, accident=str(accident or ""))
    if accident is None or accident.first.revision == file.revision:
        return state(at="", gap=None if recent.continues(backup) else Gap(since=saved, why=history.why_missing))
    first = accident.first
    gap = Gap(since=recent.time_of(first.losses) or saved, why=history.why_missing)
    return state(
        at=str(first.revision),
        recent_source=recent.source_of(first),
        gap=gap if first.is_in_gap else None,
        passed_over=LostObjects(objects=missing_before(accident, backup, present)),
    )
