"""Match the copies of a backup across destinations. This module performs no I/O.

Each destination assigns its own ID to a backup. Copies are matched by cluster and timestamp, to the microsecond,
because a run uses the same snapshot time for all destinations.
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
"""Matches an abbreviated backup ID. At least six hex digits are required because a shorter prefix could be mistaken for
a year and month.
"""
_MOST_SECONDS_LATE = 60
"""The maximum offset of a plain file's timestamp from its snapshot time. The timestamp is advanced by whole seconds if
the file name is taken (see `file_names.free_time`).
"""


class State(IntEnum):
    """The deletion state of a backup at one destination."""

    KEPT = 0
    MARKED = 1
    DELETED = 2


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupCopy:
    """A backup at one destination. `id` is its repository ID or its file name."""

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
    """Whether the backup has failed verification."""
    manifest: Manifest | None = None
    """The backup's manifest. This field, `facts` and `verified` are None for a plain-file backup."""
    facts: PointFacts | None = None
    verified: tuple[Fact, PointFact] | None = None

    @property
    def is_good(self) -> bool:
        """Whether this is a valid, current, regular backup that is neither deleted nor marked for deletion."""
        return self.state is State.KEPT and not (self.has_failed or self.is_extra or self.assessment.is_stale)


@dataclass(frozen=True, slots=True)
class Backup:
    """One snapshot, stored at one or more destinations. `copies` is in destination order, and its first element
    provides the backup's ID.
    """

    copies: tuple[BackupCopy, ...]

    @property
    def first(self) -> BackupCopy:
        return self.copies[0]

    @property
    def places(self) -> list[str]:
        """The names of the destinations that store this backup."""
        return [copy.place for copy in self.copies]

    @property
    def tags(self) -> tuple[str, ...]:
        """The backup's tags, combined from all destinations."""
        return tuple(dict.fromkeys(tag for copy in self.copies for tag in copy.tags))

    def has_id(self, name: str) -> bool:
        """Check whether the backup has the ID `name` at any destination."""
        return any(copy.id == name for copy in self.copies)


def match_copies(places: Sequence[Sequence[BackupCopy]]) -> list[Backup]:
    """Group the copies from all destinations into backups, oldest first. Repositories must be listed before plain-file
    destinations.

    Within each deletion state, the first destination's order overrides the timestamps, because a clock may have been
    set back.
    """
    matched: dict[tuple[str, datetime, int], list[BackupCopy]] = {}
    for copies in places:
        seen = Counter[tuple[str, datetime]]()
        # After a repair, the replacement backup has the same timestamp as the original, which is marked for deletion.
        # Sort by deletion state so that the replacement is matched first.
        for copy in sorted(copies, key=lambda copy: copy.state):
            known = (time for time in _possible_times(copy) if (copy.cluster, time, 0) in matched)
            snapshot = copy.cluster, next(known, copy.time)
            matched.setdefault((*snapshot, seen[snapshot]), []).append(copy)
            seen[snapshot] += 1
    ranks = _ranks(places)
    backups = (Backup(tuple(copies)) for copies in matched.values())
    return sorted(backups, key=lambda backup: ranks[backup.first.place, backup.first.id])


def _possible_times(copy: BackupCopy) -> Iterable[datetime]:
    """Return the times at which the snapshot for `copy` may have been taken.

    A plain file's timestamp can be a few whole seconds late, because it is advanced until the file name is free. The
    earlier candidates are therefore included too, but only if the timestamp has a fractional part. Without one, a
    candidate could match an unrelated backup by coincidence.
    """
    if copy.manifest is not None or not copy.time.microsecond:
        return [copy.time]
    return (copy.time - timedelta(seconds=late) for late in range(_MOST_SECONDS_LATE))


def _ranks(places: Sequence[Sequence[BackupCopy]]) -> dict[tuple[str, str], tuple[datetime, int]]:
    """Return sort keys that order backups by time while preserving their original order within each destination and
    deletion state.
    """
    ranks = {}
    for copies in places:
        latest: dict[State, datetime] = {}
        for position, copy in enumerate(copies):
            latest[copy.state] = max(copy.time, latest.get(copy.state, copy.time))
            ranks[copy.place, copy.id] = latest[copy.state], position
    return ranks


def only_copies(backups: Iterable[Backup], is_wanted: Callable[[BackupCopy], bool]) -> list[Backup]:
    """Filter the copies of each backup with `is_wanted`, dropping backups that have no copies left."""
    narrowed = (tuple(filter(is_wanted, backup.copies)) for backup in backups)
    return [Backup(copies) for copies in narrowed if copies]


def in_state(backups: Iterable[Backup], *states: State) -> list[Backup]:
    """Filter `backups` to the copies whose deletion state is one of `states`."""
    return only_copies(backups, lambda copy: copy.state in states)


def copies_in(place: str, backups: Iterable[Backup]) -> list[BackupCopy]:
    """Return the copies of `backups` that are stored at the destination `place`."""
    return [copy for backup in backups for copy in backup.copies if copy.place == place]


def named_backups(backups: Sequence[Backup], word: str, now: datetime) -> list[Backup]:
    """Return the backups that match `word`, which the user can give as an ID, a tag, a time, `latest` or `latest~N`. A
    time must match a backup; there is no fallback to the nearest one.

    An ID may still match after the backup has been deleted from one destination, and then selects its copies at other
    destinations.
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
    """Check whether an abbreviated ID refers to `backup` in any repository. `beginning` is the start of the lineage ID,
    and `number` is the backup's sequence number within that lineage.
    """
    points = (copy.manifest for copy in backup.copies if copy.manifest is not None)
    return any(point.lineage.startswith(beginning) and str(point.sequence) == number for point in points)


def _latest(backups: Sequence[Backup], skipped: int) -> list[Backup]:
    """Return the newest backup of each cluster after skipping the `skipped` most recent ones. Backups that are marked
    for deletion or deleted are not counted.
    """
    clusters: dict[str, list[Backup]] = {}
    for backup in reversed(in_state(backups, State.KEPT)):
        clusters.setdefault(backup.first.cluster, []).append(backup)
    return [own[skipped] for own in clusters.values() if skipped < len(own)]
