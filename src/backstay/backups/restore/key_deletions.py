"""Find key deletions in a range of etcd's revision history and group them into incidents for `restore-keys`.

etcd does not record when a revision was written, but the change archive and the backups provide timestamps for some
revisions. A deletion is therefore only known to have happened between the two nearest timestamps.
"""

from bisect import bisect_left
from collections.abc import Iterable, Sequence, Set
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import NamedTuple

from backstay.formats.mvcc import KeyValue
from backstay.sources import Selection, Source
from backstay.text.values import Revision

ONE_INCIDENT = timedelta(minutes=1)


class EndedValue(NamedTuple):
    """A value and the last revision at which its key is known to have had that value."""

    item: KeyValue
    until: Revision


@dataclass(slots=True, kw_only=True)
class Replay:
    """The changes to the selected keys between revisions `first` and `last`."""

    first: Revision
    last: Revision
    alive: dict[bytes, KeyValue] = field(default_factory=dict)
    """The keys that exist at revision `last`."""
    deleted: dict[bytes, EndedValue] = field(default_factory=dict)
    """The value of each deleted key just before its most recent deletion."""
    replaced: list[EndedValue] = field(default_factory=list)
    """The earlier values of the tracked keys, oldest first."""


def replay(source: Source, selections: Sequence[Selection], first: Revision, tracked: Set[bytes]) -> Replay:
    """Replay the revision history of `source`, starting at revision `first`. Read errors are propagated."""
    found = Replay(first=first, last=source.revision)
    for selection in selections:
        alive = {item.key: item for item in source.items(selection, first)}
        records = source.records(selection, Revision(first + 1)) if first < found.last else ()
        for revision, item in records:
            if revision.main > found.last:  # A live etcd may have accepted more writes since the replay began.
                break
            if (previous := alive.pop(item.key, None)) is not None:
                ended = EndedValue(previous, Revision(revision.main - 1))
                if revision.tombstone:
                    found.deleted[item.key] = ended
                if item.key in tracked:
                    found.replaced.append(ended)
            if not revision.tombstone:
                alive[item.key] = item
        found.alive |= alive
    return found


def continues(newer: Replay, newer_items: Iterable[KeyValue], older: Replay) -> bool:
    """Check whether the etcd revision history `newer` could be a continuation of `older`. Only the selected keys are
    compared.

    `newer_items` contains the keys from `newer` to compare. They must be read at the last revision of `older`, or at
    the first revision of `newer` if the two histories do not overlap.
    """
    if newer.last < older.last:
        return False
    unchanged = {item.key: item for item in newer_items if item.mod_revision <= older.last}
    if newer.first > older.last:
        return all(older.alive.get(key) == item for key, item in unchanged.items())
    shared = (ended for ended in newer.deleted.values() if older.first <= ended.until < older.last)
    return unchanged == older.alive and all(older.deleted.get(ended.item.key) == ended for ended in shared)


class Observation(NamedTuple):
    """etcd's revision at a known time."""

    revision: int
    time: datetime


class Clock:
    """Estimates when each revision in a revision history was written, based on timestamped observations."""

    def __init__(self, observations: Iterable[Observation]) -> None:
        self._observations = sorted(observations)

    def around(self, revision: int) -> tuple[Observation | None, Observation | None]:
        """Return the last observation before `revision` was written and the first observation after it."""
        index = bisect_left(self._observations, revision, key=lambda observation: observation.revision)
        before = self._observations[index - 1] if index else None
        return before, self._observations[index] if index < len(self._observations) else None

    def are_close(self, earlier: int, later: int) -> bool:
        """Check whether two revisions were probably written within a minute of each other.

        If there are too few timestamps, the result is normally False. The deletions are then treated as separate
        incidents, and the user is asked to choose.
        """
        before, after = self.around(earlier)
        _, after_later = self.around(later)
        if before is not None and after_later is not None and after_later.time - before.time <= ONE_INCIDENT:
            return True
        if after != after_later:
            return False
        between = later - earlier - 1
        if between <= 0:
            return True
        if before is None or after is None:
            return False
        return (after.time - before.time) * between / (after.revision - before.revision) <= ONE_INCIDENT


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyDeletion:
    """The most recent deletion of a key. `until` is the last revision at which the key is known to have existed, and
    `item` is its value at that revision.
    """

    item: KeyValue
    until: Revision
    history: int = 0
    """The number of times etcd has been restored from a backup since this deletion. The revisions of two deletions can
    only be compared if this number is the same for both.
    """
    is_in_gap: bool = False
    """Whether the deletion happened during a gap in the stored revision history. If so, its time is unknown, except
    that it was after revision `until`.
    """


def incidents(deletions: Iterable[KeyDeletion], clocks: Sequence[Clock]) -> list[list[KeyDeletion]]:
    """Group related deletions into incidents, mainly by how close they are in time. `clocks` has one entry per revision
    history.

    Incidents are returned newest first, and the deletions within each are in chronological order.
    """
    groups: list[list[KeyDeletion]] = []
    for deletion in sorted(deletions, key=lambda one: (-one.history, one.until, one.is_in_gap)):
        if groups and _belongs_to(deletion, groups[-1], clocks[deletion.history]):
            groups[-1].append(deletion)
        else:
            groups.append([deletion])
    return groups[::-1]


def _belongs_to(deletion: KeyDeletion, group: Sequence[KeyDeletion], clock: Clock) -> bool:
    first = group[0]
    previous = group[-1]
    if deletion.history != first.history or deletion.item.create_revision > first.until:
        return False  # This key and the group's first key never existed at the same time, as is typical of a queue.
    if deletion.is_in_gap or previous.is_in_gap:
        return (deletion.is_in_gap, deletion.until) == (previous.is_in_gap, previous.until)
    return clock.are_close(previous.until + 1, deletion.until + 1)
