"""Finds the deletions of keys in a stretch of etcd's history, and groups them into incidents, for `restore-keys`.

etcd does not record when a revision was written. The time of a deletion is only known to lie between two observations of etcd's
revision, which the archive and the backups supply.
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
    """A value, and the last revision at which its key is known to have had it."""

    item: KeyValue
    until: Revision


@dataclass(slots=True, kw_only=True)
class Replay:
    """What happened to the selected keys from revision `first` to revision `last`."""

    first: Revision
    last: Revision
    alive: dict[bytes, KeyValue] = field(default_factory=dict)
    """The keys that exist at `last`."""
    deleted: dict[bytes, EndedValue] = field(default_factory=dict)
    """The value before the last deletion of each key."""
    replaced: list[EndedValue] = field(default_factory=list)
    """The earlier values of the tracked keys, oldest first."""


def replay(source: Source, selections: Sequence[Selection], first: Revision, tracked: Set[bytes]) -> Replay:
    """Read the history of `source` from `first` on. Raises the errors of reading."""
    found = Replay(first=first, last=source.revision)
    for selection in selections:
        alive = {item.key: item for item in source.items(selection, first)}
        records = source.records(selection, Revision(first + 1)) if first < found.last else ()
        for revision, item in records:
            if revision.main > found.last:  # a running etcd has accepted more writes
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
    """Check whether the selected keys are consistent with `newer` and `older` being the same history of etcd.

    `newer_items` are the keys of `newer` at `older.last`, or at `newer.first` if that is later.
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
    """Estimates when the revisions of one history were written."""

    def __init__(self, observations: Iterable[Observation]) -> None:
        self._observations = sorted(observations)

    def around(self, revision: int) -> tuple[Observation | None, Observation | None]:
        """Return the last observation before `revision` was written, and the first one after."""
        index = bisect_left(self._observations, revision, key=lambda observation: observation.revision)
        before = self._observations[index - 1] if index else None
        return before, self._observations[index] if index < len(self._observations) else None

    def are_close(self, earlier: int, later: int) -> bool:
        """Check whether two revisions were written within a minute. In doubt they were not, so that the user is asked."""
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
    """The last deletion of a key. `item` is its value at the revision `until`."""

    item: KeyValue
    until: Revision
    history: int = 0
    """How many times etcd was restored since. Revisions can be compared only within one history."""
    is_in_gap: bool = False
    """Whether no stored history has the deletion. It then happened at some time after `until`."""


def incidents(deletions: Iterable[KeyDeletion], clocks: Sequence[Clock]) -> list[list[KeyDeletion]]:
    """Group deletions that follow each other within a minute. `clocks` has one entry for each history.

    Returns the newest incident first, each with its deletions in the order in which they happened.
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
        return False  # no state has all of these keys, as in a queue
    if deletion.is_in_gap or previous.is_in_gap:
        return (deletion.is_in_gap, deletion.until) == (previous.is_in_gap, previous.until)
    return clock.are_close(previous.until + 1, deletion.until + 1)
