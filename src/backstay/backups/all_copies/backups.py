"""A backup and its copies. Pure.

Each place gives its copy another id. Copies belong together if they have the same cluster and the same time, to the microsecond,
because a run gives the time of its one snapshot to all places.
"""

import re
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import IntEnum

from backstay.repository.lineage.manifest import Manifest, PointFacts
from backstay.repository.notes.verification_results import Fact, PointFact
lazy from backstay.formats.assessment import NOT_ASSESSED, Assessment
lazy from backstay.text.time_syntax import read_relative, read_time

_LATEST = re.compile(r"latest(?:~([0-9]{1,5}))?")
_SHORT_ID = re.compile(r"([0-9a-f]{6,15})-([1-9][0-9]*)")
"""A shorter beginning could be a year and its month."""
_MOST_SECONDS_LATE = 60
"""A plain file is dated whole seconds later if the name of its own second is taken (`file_names.free_time`)."""


class State(IntEnum):
    """How far the deletion of a copy has come."""

    KEPT = 0
    MARKED = 1
    DELETED = 2


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupCopy:
    """A backup in one place. `id` is its id in a repository, or the name of its file."""

    place: str
    id: str
    cluster: str
    time: datetime
    state: State = State.KEPT
    size: int = 0
    revision: int | None = None
    tags: tuple[str, ...] = ()
    assessment: Assessment = NOT_ASSESSED
    is_extra: bool = False
    has_failed: bool = False
    """Whether it has failed a check."""
    manifest: Manifest | None = None
    """None for a plain file, as are `facts` and `verified`."""
    facts: PointFacts | None = None
    verified: tuple[Fact, PointFact] | None = None

    @property
    def is_good(self) -> bool:
        """Whether a person can rely on it for as long as the retention rules say."""
        return self.state is State.KEPT and not (self.has_failed or self.is_extra or self.assessment.is_stale)


@dataclass(frozen=True, slots=True)
class Backup:
    """One snapshot. `copies` are in the order of the places, and the `first` one gives the backup its id."""

    copies: tuple[BackupCopy, ...]

    @property
    def first(self) -> BackupCopy:
        return self.copies[0]

    @property
    def places(self) -> list[str]:
        """The names of the places that have it."""
        return [copy.place for copy in self.copies]

    @property
    def tags(self) -> tuple[str, ...]:
        """The tags of all copies."""
        return tuple(dict.fromkeys(tag for copy in self.copies for tag in copy.tags))

    def has_id(self, name: str) -> bool:
        """Whether any copy has this id."""
        return any(copy.id == name for copy in self.copies)


def match_copies(places: Sequence[Sequence[BackupCopy]]) -> list[Backup]:
    """The backups in these places, oldest first. Repositories must come before plain files.

    The first place keeps its own order, because a clock may have been set back.
    """
    matched: dict[tuple[str, datetime, int], list[BackupCopy]] = {}
    for copies in places:
        seen = Counter[tuple[str, datetime]]()
        for copy in sorted(copies, key=lambda copy: copy.state):  # a repair gives a marked backup's time to a new one
            known = (time for time in _possible_times(copy) if (copy.cluster, time, 0) in matched)
            snapshot = copy.cluster, next(known, copy.time)
            matched.setdefault((*snapshot, seen[snapshot]), []).append(copy)
            seen[snapshot] += 1
    ranks = _ranks(places)
    backups = (Backup(tuple(copies)) for copies in matched.values())
    return sorted(backups, key=lambda backup: ranks[backup.first.place, backup.first.id])


def _possible_times(copy: BackupCopy) -> Iterable[datetime]:
    """When the snapshot of `copy` may have been taken. Without a fraction of a second, a later date would prove nothing."""
    if copy.manifest is not None or not copy.time.microsecond:
        return [copy.time]
    return (copy.time - timedelta(seconds=late) for late in range(_MOST_SECONDS_LATE))


def _ranks(places: Sequence[Sequence[BackupCopy]]) -> dict[tuple[str, str], tuple[datetime, int]]:
    """A key that sorts by time, but never puts a copy before an earlier one of the same place and state."""
    ranks = {}
    for copies in places:
        latest: dict[State, datetime] = {}
        for position, copy in enumerate(copies):
            latest[copy.state] = max(copy.time, latest.get(copy.state, copy.time))
            ranks[copy.place, copy.id] = latest[copy.state], position
    return ranks


def only_copies(backups: Iterable[Backup], is_wanted: Callable[[BackupCopy], bool]) -> list[Backup]:
    """`backups` with only the wanted copies. A backup without any is left out."""
    narrowed = (tuple(filter(is_wanted, backup.copies)) for backup in backups)
    return [Backup(copies) for copies in narrowed if copies]


def in_state(backups: Iterable[Backup], *states: State) -> list[Backup]:
    """`backups` with only their copies in one of these `states`."""
    return only_copies(backups, lambda copy: copy.state in states)


def copies_in(place: str, backups: Iterable[Backup]) -> list[BackupCopy]:
    """The copies of `backups` in one place."""
    return [copy for backup in backups for copy in backup.copies if copy.place == place]


def named_backups(backups: Sequence[Backup], word: str, now: datetime) -> list[Backup]:
    """The backups that have `word` as their id, their tag or their time; never merely the nearest one.

    The id of a deleted copy still names the copies that remain elsewhere.
    """
    if with_id := [backup for backup in backups if backup.has_id(word)]:
        return with_id
    if (short := _SHORT_ID.fullmatch(word)) and (fitting := [one for one in backups if _fits(one, *short.groups())]):
        return fitting
    if latest := _LATEST.fullmatch(word):
        return _latest(backups, int(latest[1] or 0))
    existing = in_state(backups, State.KEPT, State.MARKED)
    if tagged := [backup for backup in existing if word in backup.tags]:
        return tagged
    with suppress(ValueError):
        if span := read_time(word) or read_relative(word, now):
            return [backup for backup in existing if span.names(backup.first.time)]
    return []


def _fits(backup: Backup, beginning: str, number: str) -> bool:
    """Whether a copy has this number in a series whose id has this beginning."""
    points = (copy.manifest for copy in backup.copies if copy.manifest is not None)
    return any(point.lineage.startswith(beginning) and str(point.sequence) == number for point in points)


def _latest(backups: Sequence[Backup], skipped: int) -> list[Backup]:
    """Of each cluster, the newest backup before the `skipped` ones."""
    clusters: dict[str, list[Backup]] = {}
    for backup in reversed(in_state(backups, State.KEPT)):
        clusters.setdefault(backup.first.cluster, []).append(backup)
    return [own[skipped] for own in clusters.values() if skipped < len(own)]
