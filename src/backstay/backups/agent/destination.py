"""The interface of one place for copies of a cluster: a repository, a folder of plain files, or a simulation in tests.

with copy.open() as opened:            raises the errors of the storage, before the cluster is read
    opened.newest(now)                 the time of the newest point; if it is recent enough, the agent skips the copy
    opened.store(source, taken)        make a point; it is complete when this returns
    opened.check_and_mark(now, last)   verify points, and mark those that the policy no longer keeps
    opened.state(now)                  the newest point and its verification, for `status`
"""

from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Protocol

from backstay import errors
from backstay.errors.findings import Finding, Severity
from backstay.findings.backups import POINTS_VANISHED
from backstay.formats.assessment import Assessment
from backstay.policy.three_two_one import CopyStorage
from backstay.repository.notes.silence import Silence
from backstay.repository.record.entries import Entry
lazy from backstay.backups.create.create import BackupReport
lazy from backstay.repository.lineage.manifest import Manifest, PointFacts

LARGEST_LOSS = 0.2
"""The largest share of points that may disappear between two runs without a finding."""


@dataclass(frozen=True, slots=True)
class Stored:
    """A new point. `bytes` is the number of bytes that were sent; `note` explains why a full backup was made."""

    point: str
    bytes: int
    note: str = ""
    findings: tuple[Finding, ...] = ()
    needs_check: bool = False
    """Whether a reader has reported damage in the copy."""
    is_break: bool = False
    """Whether it does not continue the backup before it. `findings` also have the earlier breaks that are still open."""
    base_reason: str = ""
    manifest: Manifest | None = None
    """None for a plain file, as are the `facts`."""
    facts: PointFacts | None = None

    @classmethod
    def of(cls, report: BackupReport, findings: Sequence[Finding]) -> Stored:
        """The new point in a repository."""
        point = report.point
        return cls(
            point=point.manifest.id,
            bytes=point.new_bytes,
            note=f"a full backup, because {point.base_reason}" if point.base_reason else "",
            findings=tuple(findings),
            is_break=report.broken is not None,
            base_reason=point.base_reason,
            manifest=point.manifest,
            facts=point.facts,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class ExtraBackup:
    """An extra backup, by its id or the name of its file. `host` has made it; empty for this host, or if that is unknown."""

    name: str
    time: datetime
    revision: int
    host: str = ""


@dataclass(frozen=True, slots=True)
class Verified:
    """A successful verification: which point reached which level, when, with which programs, and how long it took."""

    point: str
    level: str
    time: datetime
    engine: str
    seconds: float | None = None


@dataclass(frozen=True, slots=True)
class CheckResult:
    """The result of verifying and marking the points of one copy.

    `waiting_since` is when the point with the oldest verification was last verified, or made if it was never verified.
    """

    verified: int = 0
    removed: int = 0
    findings: tuple[Finding, ...] = ()
    levels: Mapping[str, datetime] = field(default_factory=dict)
    """The time at which a point last reached each level."""
    waiting_since: datetime | None = None
    rebuilt_seconds: float | None = None
    points: int | None = None
    """How many points the copy lists."""
    disputed: int = 0
    """How many points are marked or listed as deleted, although the policy keeps them."""
    marked_since: int = 0
    """How many points were marked since the last time, as the policy allows."""
    recalled: int = 0
    """How many points this host had marked, and has brought back because the policy has changed."""
    drilled_elsewhere: Verified | None = None
    """The last drill, if it has passed with the backup of another host."""
    left_to_drill: str = ""
    """The new point, if it is not verified yet, because its drill will read it. Until then, no old point is marked."""


NO_DRILL = (errors.TargetFull, errors.MemoryExhausted, errors.DrillAborted)
"""The errors with which a drill yields to its host. They say nothing about the backup."""
NO_DRILL_CODES = frozenset(error.kind.code for error in (*NO_DRILL, errors.Interrupted))
"""The codes of the troubles that leave a backup untested. A run that the kernel kills counts as interrupted."""


@dataclass(frozen=True, slots=True)
class OwnMaintenance:
    """What an agent that maintains did at one copy. `drilled` is a drill that has passed.

    `waiting` has each marked point that was not deleted, with the reason.
    """

    drilled: Verified | None = None
    findings: tuple[Finding, ...] = ()
    drill_failure: errors.BackstayError | None = None
    deleted: int = 0
    freed_bytes: int = 0
    waiting: tuple[tuple[str, str], ...] = ()
    delete_failure: errors.BackstayError | None = None
    finished_check: CheckResult | errors.BackstayError | None = None
    """The whole check, if a part of it was left to the drill; or the error of that part."""

    @property
    def has_failed_drill(self) -> bool:
        """Whether a drill was tried and did not pass."""
        return self.drill_failure is not None or any(found.severity is Severity.ERROR for found in self.findings)


def with_vanished_finding(check: CheckResult, before: int | None) -> CheckResult:
    """Add a finding if far fewer points are listed than `before`."""
    if (
        check.points is None
        or before is None
        or before - check.points - check.marked_since <= max(LARGEST_LOSS * before, 1)
    ):
        return check
    found = POINTS_VANISHED.at(
        "points", f"the number of backups dropped from {before} to {check.points} since the last run"
    )
    return replace(check, findings=(*check.findings, found))


@dataclass(frozen=True, slots=True, kw_only=True)
class CopyState:
    """The state of a copy. Only `copy_state.build_state` makes one, and no field has a default that could hide a forgotten one.

    `newest` is the time of the newest point, `point` its id or name. `verified` is the highest level of the last point that was
    verified, `rebuilt` the last complete rebuild. `failed` is set if the last verification of a point did not reach the level
    that was tried.
    """

    point: str
    newest: datetime | None
    verified: Verified | None
    rebuilt: Verified | None
    failed: Verified | None
    points: int | None
    disputed: int
    """How many points are marked or listed as deleted, although the policy keeps them."""
    name_conflict: str
    """The two clusters that are backed up to this copy under one name; empty if there is only one."""
    archived: datetime | None
    """The archive in this copy restores every change up to this time; None without an archive."""
    archive_gap: str
    """Why newer changes in this copy cannot be restored; empty if nothing prevents that."""
    oldest: datetime | None
    """The time of the oldest point, if it is known."""
    store_keys: tuple[str, ...]
    """The names of the keys with which `backstay serve` encrypted the values in the newest point, if they are known."""
    listed: tuple[tuple[str, datetime, str], ...]
    """The id, the time and the highest level of each point, oldest first, if they were read anyway."""
    failed_drill: Verified | None
    """The last drill, if it has failed."""
    damaged: tuple[str, ...]
    """The ids of the points in which a reader has met damage."""
    corrupt: frozenset[str]
    """The IDs of all backups that are known to be corrupt. `point`, `newest` and `archived` ignore them."""
    corrupt_times: tuple[datetime, ...]
    """The times of the corrupt backups that no good backup has followed, oldest first."""
    overdue: int
    """How many points expired days ago, if nobody has deleted any since."""
    is_encrypted: bool
    key_used: datetime | None
    """When a secret key last decrypted a backup on this host, or passed `recipient test` anywhere."""
    recipients: frozenset[str]
    """The IDs of the current recipients."""
    tested_elsewhere: frozenset[str]
    """The IDs of the recipients whose private key has passed `recipient test` on another machine."""
    breaks: tuple[Finding, ...]
    """The breaks about which nobody has decided."""
    gaps: tuple[Finding, ...]
    """The backups that nothing was compared with, although the backups have gone on."""
    future: tuple[tuple[str, datetime], ...]
    """The name and the time of each last backup that is dated in the future. Its age is unknown, so `newest` ignores it."""
    left_behind: tuple[tuple[str, str], ...]
    """The id of each backup that cannot expire because its host has gone, and a sentence that says so."""
    silence: Silence | None
    """The cluster's silence note, which may have expired."""
    recent: tuple[Entry, ...]
    """What other hosts have recorded lately, oldest first."""
    last_written: str
    """The backup that was made last. It is not `point` if it is stale."""
    assessment: Assessment
    """That of `last_written`."""


@dataclass(frozen=True, slots=True)
class MaintenanceResult:
    """What a maintainer did at one copy: verified points, merged runs, and deleted points."""

    check: CheckResult
    merged: int
    swept: int
    freed_bytes: int
    findings: tuple[Finding, ...] = ()


class OpenCopy[Source](Protocol):
    """An open place. Its methods raise the errors of the storage."""

    def newest(self, now: datetime) -> datetime | None:
        """The time of the cluster's newest point. Points with a time in the future count only if there are no others."""
        ...

    def store(self, source: Source, taken: datetime) -> Stored:
        """Make a point of `source`, which was read at `taken`."""
        ...

    def check_and_mark(self, now: datetime, last: datetime | None) -> CheckResult:
        """Verify points to the highest level possible on this host, and mark old ones.

        `last` is the time of the previous call.
        """
        ...

    def state(self, now: datetime) -> CopyState:
        """Read the state of the copy."""
        ...


class Copy[Source](Protocol):
    """A configured place. It is not opened yet."""

    @property
    def name(self) -> str:
        """The name of the copy in the configuration."""
        ...

    @property
    def place(self) -> CopyStorage:
        """The site of the copy and its kind of storage, for the 3-2-1 rule."""
        ...

    def open(self) -> AbstractContextManager[OpenCopy[Source]]:
        """Open the place. Raises the errors of the storage."""
        ...


class OpenMaintainableCopy(Protocol):
    """An open place that a maintainer can maintain."""

    def maintain(self, now: datetime, *, rebuild: bool, within: timedelta) -> MaintenanceResult:
        """Verify points, so that no verification is older than `within`; merge runs, and delete old points.

        With `rebuild`, rebuild the newest point.
        """
        ...
