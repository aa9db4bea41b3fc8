"""Finds the losses after a backup in etcd's recent history, which tells their exact revisions."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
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


def state_after_file(
    file: Objects, saved: datetime, history: RecentHistory, scope: Scope, present: Present
) -> WholeState:
    """The state before the last accident in or after a snapshot file. `at` is a revision of `recent_source`, or of the file."""
    recent, backup = RecentLosses(history), Losses(file, scope)
    later = recent.after(backup, scope, partial(Losses.since_end, present=present))
    found = list(accidents(chain(later, backup.after(Revision(max(1, file.source.compact_revision))))))
    accident = next(iter(found), None)
    if accident is not None and accident.first.revision < file.revision and not accident.is_named:
        accident = None  # a deletion before the backup may have been deliberate

    def name(loss: Loss) -> str:
        return str(loss.revision)

    state = partial(
        WholeState,
        time=None,
        backup_time=saved,
        accident=str(accident or ""),
        accident_time=accident.time if accident else None,
        is_named=accident is not None and accident.is_named,
        newer=recent.lost_objects(accident.newer_versions() if accident else (), name),
        passed_over=recent.passed_over(found, accident.state_before if accident else file, present, name),
    )
    if accident is None or accident.first.revision == file.revision:
        return state(at="", gap=None if recent.continues(backup) else Gap(since=saved, why=history.why_missing))
    first = accident.first
    gap = Gap(since=recent.time_of(first.losses) or saved, why=history.why_missing)
    return state(
        at=str(first.revision),
        recent_source=recent.source_of(first),
        gap=gap if first.is_in_gap else None,
    )
