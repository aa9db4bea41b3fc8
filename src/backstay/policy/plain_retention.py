"""Decides which plain snapshot files may be deleted, as a pure function of the files, the time and the retention
options.

`backups.plain.cleanup` calls this module for each destination. The caller must pass only backup files, and must first
determine whether each is valid and which cluster it belongs to.

A file is kept if any of the following is true:

* It belongs to another cluster, or backstay created it and its cluster is unknown. Several clusters may share a
  directory, and one of them may have been lost.
* Another tool created it, and `remove_unrecorded` is not set.
* It is protected by a hold, such as the one placed on the last backup before etcd lost data.
* It has not yet been compared with a later backup to detect data loss, and the operator has not waived that check (see
  `history.proof`).
* It is younger than `keep`, or a rule in `policy` retains it. An extra (unscheduled) backup is instead kept for seven
  days and does not count towards the other rules.
* No newer valid backup is retained.
* It is one of the `keep_last` newest valid backups.
* It is the valid backup with the highest revision. Because revisions only increase, that backup is the newest even if
  the clock was set back.
* It is dated in the future. Such a file does not count as a newer backup or cause other files to be deleted.
* backstay created it, and no other backstay backup of the same cluster is retained.

Files that the operator has marked for deletion are handled differently. They are deleted after a one-day grace period,
provided that they have no hold and a newer valid backup is retained.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import Enum

from backstay.formats.assessment import NOT_ASSESSED, Assessment
from backstay.policy.retention.policy import EXTRA_KEPT, GRACE, Policy
lazy from backstay.policy.retention.decide import kept_by_rules
lazy from backstay.policy.retention.last_readable import last_readable

DEFAULT_KEEP_LAST = 3


class Whose(Enum):
    """Whether a backup belongs to the cluster whose backups are being cleaned up."""

    OWN = "its own"
    ANOTHER = "another cluster's"
    UNKNOWN = "not known"


class Reason(Enum):
    """The reason why a backup file is kept or deleted."""

    ANOTHER_CLUSTER = "a backup of another cluster"
    CLUSTER_UNKNOWN = "not known to be of this cluster"
    HELD = "held by the .hold file beside it"
    MARKED = "a person has deleted it less than a day ago"
    DELETED = "a person has deleted it, and a newer good one stays"
    FUTURE = "from the future"
    YOUNG = "younger than --keep"
    EXTRA = "an extra backup, younger than seven days"
    RULE = "a rule of the tier keeps it"
    LAST = "one of the newest good ones"
    HIGHEST_REVISION = "the highest revision"
    LAST_READABLE = "later backups lack a key or a file"
    NOTHING_NEWER = "no newer good one"
    NOT_OURS = "it has no .json of backstay; --remove-unrecorded removes such files"
    UNCOMPARED = "no later backup was compared with it; an empty file NAME.released beside it lets it expire"
    EXPIRED = "older than --keep, and a newer good one stays"
    EXPIRED_BAD = "not a good backup and older than --keep, and a newer good one stays"


@dataclass(frozen=True, slots=True)
class Retention:
    """The retention options for plain backup files.

    Backups younger than `keep` are kept, as are the newest `keep_last` valid backups, however old they are. These two
    rules do not protect extra (unscheduled) backups or files that are marked for deletion.

    Other tools may create backups with the same naming scheme. Their files expire only if `remove_unrecorded` is set.
    """

    keep: timedelta
    keep_last: int = DEFAULT_KEEP_LAST
    remove_unrecorded: bool = False
    policy: Policy | None = None

    def __post_init__(self) -> None:
        if self.keep < timedelta(0) or self.keep_last < 1:
            raise ValueError("`keep` must not be negative, and `keep_last` must be at least 1")


@dataclass(frozen=True, slots=True)
class BackupFile:
    """A plain backup file. `saved` is in UTC, `revision` is None if unknown, and `ours` is true if backstay created the file."""

    name: str
    saved: datetime
    good: bool
    revision: int | None = None
    ours: bool = True
    whose: Whose = Whose.OWN
    is_held: bool = False
    is_uncompared: bool = False
    assessment: Assessment = NOT_ASSESSED
    is_extra: bool = False
    marked: datetime | None = None
    """The time at which the operator marked the file for deletion."""


@dataclass(frozen=True, slots=True)
class Decision:
    """The names of the files to keep and to delete, newest first. `why` contains the reason for each file.

    The deletions are safe only if the files in `relied_on` are valid. If one of them is found to be corrupt, the
    decision must be recomputed.
    """

    keep: tuple[str, ...]
    remove: tuple[str, ...]
    why: dict[str, Reason]
    relied_on: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class _Staying:
    """The valid backup files that are always kept, regardless of their age. Other files can be deleted safely because
    these remain.
    """

    newest: BackupFile | None
    last: frozenset[str]
    highest: str

    @classmethod
    def of(cls, newest_first: Sequence[BackupFile], keep_last: int) -> _Staying:
        highest = max(newest_first, key=lambda file: (file.revision or 0, file.saved), default=None)
        current = [file for file in newest_first if not file.assessment.is_stale]
        last = frozenset(file.name for file in (*newest_first[:keep_last], *current[:keep_last]))
        return cls(newest_first[0] if newest_first else None, last, "" if highest is None else highest.name)


def decide(files: Iterable[BackupFile], now: datetime, retention: Retention) -> Decision:
    """Decide which backup files to keep and which to delete as of `now`."""
    ordered = sorted(files, key=lambda file: (file.saved, file.name), reverse=True)
    regular = [file for file in ordered if not file.is_extra and file.marked is None]
    good = [file for file in regular if file.good and file.saved <= now and file.whose is not Whose.ANOTHER]
    ours = _Staying.of([file for file in good if file.ours and file.whose is Whose.OWN], retention.keep_last)
    every = _Staying.of(good, retention.keep_last)
    why = {file.name: _reason(file, ours if file.ours else every, now, retention) for file in ordered}
    removals = (Reason.EXPIRED, Reason.EXPIRED_BAD, Reason.DELETED)
    own = [file for file in reversed(good) if file.ours and file.whose is Whose.OWN]
    readable = last_readable({file.name: file.assessment for file in own})
    why |= {name: Reason.LAST_READABLE for name in readable if why[name] in removals}
    times = {file.name: file.saved for file in own if not file.assessment.is_stale}
    if retention.policy is not None and times:
        by_rules = kept_by_rules(times, list(times.values()), retention.policy)
        why |= {name: Reason.RULE for name, _ in by_rules if why[name] in removals}
    relied_on = {name for stay in (ours, every) for name in (*stay.last, stay.highest)}
    return Decision(
        keep=tuple(file.name for file in ordered if why[file.name] not in removals),
        remove=tuple(file.name for file in ordered if why[file.name] in removals),
        why=why,
        relied_on=tuple(file.name for file in good if file.name in relied_on),
    )


def _reason(file: BackupFile, staying: _Staying, now: datetime, retention: Retention) -> Reason:
    # Keep the files of other clusters. Files that are already marked for deletion are an exception: a restore changes
    # the cluster ID, so files that this cluster marked earlier can appear to belong to another cluster.
    if file.whose is Whose.ANOTHER and file.marked is None:
        return Reason.ANOTHER_CLUSTER
    if file.is_held:
        return Reason.HELD
    if file.saved > now:
        return Reason.FUTURE
    if file.marked is not None:
        return _reason_of_marked(file, now - file.marked, staying)
    if file.is_extra and now - file.saved <= EXTRA_KEPT:
        return Reason.EXTRA
    if not file.is_extra and now - file.saved <= retention.keep:
        return Reason.YOUNG
    if file.name in staying.last:
        return Reason.LAST
    if file.name == staying.highest:
        return Reason.HIGHEST_REVISION
    if staying.newest is None or staying.newest.saved <= file.saved:
        return Reason.NOTHING_NEWER
    if not (file.ours or retention.remove_unrecorded):
        return Reason.NOT_OURS
    if file.ours and file.whose is Whose.UNKNOWN:
        return Reason.CLUSTER_UNKNOWN
    if file.is_uncompared:
        return Reason.UNCOMPARED
    return Reason.EXPIRED if file.good else Reason.EXPIRED_BAD


def _reason_of_marked(file: BackupFile, age_of_mark: timedelta, staying: _Staying) -> Reason:
    if age_of_mark < GRACE:
        return Reason.MARKED
    has_successor = staying.newest is not None and staying.newest.saved > file.saved
    return Reason.DELETED if has_successor else Reason.NOTHING_NEWER
