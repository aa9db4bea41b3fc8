"""The interface to a backup destination: a repository, a directory of plain files, or a simulation in tests.

with copy.open() as opened:           open the storage, which may raise errors
    opened.newest(now)                time of the newest backup; if recent, the destination is skipped
    opened.store(source, taken)       write a backup, which is complete when the call returns
    opened.check_and_mark(now, last)  verify backups and mark expired ones for deletion
    opened.state(now)                 the newest backup and its verification result, for `status`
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
"""The maximum fraction of backups that can disappear between two scheduled runs without being reported. The loss of a
single backup is tolerated even if it exceeds this fraction.
"""


@dataclass(frozen=True, slots=True)
class Stored:
    """A stored backup. `bytes` is the number of bytes uploaded, and `note` is a remark, such as why it is a full backup."""

    point: str
    bytes: int
    note: str = ""
    findings: tuple[Finding, ...] = ()
    needs_check: bool = False
    """Whether the destination must be checked now, because corruption has been reported or backups have disappeared."""
    is_break: bool = False
    """Whether this backup revealed that etcd may have lost data since the previous backup (a history break). Earlier
    breaks that are still unresolved appear only in `findings`.
    """
    base_reason: str = ""
    manifest: Manifest | None = None
    """The backup's manifest. Both this field and `facts` are None for a plain-file backup."""
    facts: PointFacts | None = None

    @classmethod
    def of(cls, report: BackupReport, findings: Sequence[Finding]) -> Stored:
        """Create an instance from the report of a backup to a repository."""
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
    """A backup taken outside the schedule. `name` is its ID or file name. `host` is the host that took it, or empty if
    that is this host or unknown.
    """

    name: str
    time: datetime
    revision: int
    host: str = ""


@dataclass(frozen=True, slots=True)
class Verified:
    """The result of a verification: the backup, the level reached, the time, the software used and the duration."""

    point: str
    level: str
    time: datetime
    engine: str
    seconds: float | None = None


@dataclass(frozen=True, slots=True)
class CheckResult:
    """The result of verifying a destination's backups and marking expired ones for deletion.

    `waiting_since` is the oldest of the backups' last verification times. For a backup that has never been verified,
    its creation time is used.
    """

    verified: int = 0
    removed: int = 0
    findings: tuple[Finding, ...] = ()
    levels: Mapping[str, datetime] = field(default_factory=dict)
    """The most recent time at which a backup reached each verification level."""
    waiting_since: datetime | None = None
    rebuilt_seconds: float | None = None
    points: int | None = None
    """The number of backups at the destination."""
    disputed: int = 0
    """The number of backups that are marked for deletion or listed as deleted even though the retention policy keeps them."""
    marked_since: int = 0
    """The number of backups that were marked for deletion since the previous check, minus the disputed ones."""
    recalled: int = 0
    """The number of backups that were marked for deletion and that this host has now unmarked because the retention
    policy changed.
    """
    drilled_elsewhere: Verified | None = None
    """The result of the last restore test, if that test passed and used a backup taken by another host."""
    left_to_drill: str = ""
    """The ID of the new backup if its verification was left to the restore test, which reads the backup anyway. Marking
    old backups for deletion is then postponed as well.
    """


NO_DRILL = (errors.TargetFull, errors.MemoryExhausted, errors.DrillAborted)
"""Errors that abort a restore test, such as a lack of resources. They do not indicate a problem with the backup."""
NO_DRILL_CODES = frozenset(error.kind.code for error in (*NO_DRILL, errors.Interrupted))
"""The error codes that mean that a backup's restore test was not completed. A process that was killed by the kernel is
treated as interrupted.
"""


@dataclass(frozen=True, slots=True)
class OwnMaintenance:
    """The result of the maintenance that a backup host performed on one destination.

    `drilled` is the result of the restore test, and is set only if a test passed. `waiting` lists backups whose
    deletion was postponed, each with the reason.
    """

    drilled: Verified | None = None
    findings: tuple[Finding, ...] = ()
    drill_failure: errors.BackstayError | None = None
    deleted: int = 0
    freed_bytes: int = 0
    waiting: tuple[tuple[str, str], ...] = ()
    delete_failure: errors.BackstayError | None = None
    finished_check: CheckResult | errors.BackstayError | None = None
    """The final verification result or error, if part of the verification was postponed until the restore test."""

    @property
    def has_failed_drill(self) -> bool:
        """Whether a restore test was attempted and failed."""
        return self.drill_failure is not None or any(found.severity is Severity.ERROR for found in self.findings)


def with_vanished_finding(check: CheckResult, before: int | None) -> CheckResult:
    """Return the verification result `check`, with a finding added if backups have disappeared unexpectedly. `before`
    is the number of backups at the last run.
    """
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
    """The status of a backup destination.

    * `point`, `newest`: the ID or file name of the newest backup, and its time.
    * `verified`: the highest verification level of the newest backup that has been verified.
    * `rebuilt`: the last successful verification that rebuilt a backup.
    * `failed`: an unresolved verification failure, other than a failed drill.

    Only `copy_state.build_state` creates instances. The fields have no defaults so that none can be omitted by mistake.
    """

    point: str
    newest: datetime | None
    verified: Verified | None
    rebuilt: Verified | None
    failed: Verified | None
    points: int | None
    disputed: int
    """The number of backups that the retention policy says to keep, but that are marked for deletion or listed as deleted."""
    name_conflict: str
    """A description of the two clusters that are backed up to this destination under the same name, or empty if there
    is no conflict.
    """
    archived: datetime | None
    """The latest time that can be restored from this destination's change archive, or None if there is no archive."""
    archive_gap: str
    """The reason why newer archived changes cannot be restored, or empty if there is no gap."""
    oldest: datetime | None
    """The time of the oldest backup, if known."""
    store_keys: tuple[str, ...]
    """The names of the encryption keys that `backstay serve` used for the values in the newest backup, if known."""
    listed: tuple[tuple[str, datetime, str], ...]
    """The ID, time and highest verification level of each backup, oldest first. Empty if the backup list was not read."""
    failed_drill: Verified | None
    """The last restore test, if it failed."""
    damaged: tuple[str, ...]
    """The IDs of backups in which corruption was encountered during a read."""
    corrupt: frozenset[str]
    """The IDs of the backups that are known to be corrupt. For plain files, only those newer than the last intact
    backup are listed. Corrupt backups are ignored when the `point`, `newest` and `archived` fields are computed.
    """
    corrupt_times: tuple[datetime, ...]
    """The times of the corrupt backups that are newer than the last intact backup, oldest first."""
    overdue: int
    """The number of backups that expired days ago but have not been deleted. It is zero if deletion is still making
    progress, meaning that another backup has been deleted recently.
    """
    is_encrypted: bool
    key_used: datetime | None
    """The last time that a private key was shown to work, either by decrypting a backup on this host or by passing
    `recipient test` on any host.
    """
    recipients: frozenset[str]
    """The IDs of the current recipients."""
    tested_elsewhere: frozenset[str]
    """The IDs of the recipients whose private key has passed `recipient test` on another machine."""
    breaks: tuple[Finding, ...]
    """Findings for history breaks (evidence of etcd data loss) that the operator has not yet resolved."""
    gaps: tuple[Finding, ...]
    """Findings for backups that were never compared with a later backup, although later backups exist. Data loss after
    such a backup may have gone undetected.
    """
    future: tuple[tuple[str, datetime], ...]
    """The names and times of the latest backups if they are dated in the future. The real age of such a backup is
    unknown, so it does not count as the newest backup.
    """
    left_behind: tuple[tuple[str, str], ...]
    """The ID of each backup that cannot expire because no later backup was compared with it, with an explanatory message."""
    silence: Silence | None
    """The cluster's alert silence, which may have expired."""
    recent: tuple[Entry, ...]
    """Recent audit log entries from other hosts, oldest first."""
    last_written: str
    """Normally the regular backup that was written last, and the same as the newest backup (`point`). The two can
    differ, for example if the last backup may contain older data than its timestamp suggests.
    """
    assessment: Assessment
    """The assessment of the most recently written backup (`last_written`)."""


@dataclass(frozen=True, slots=True)
class MaintenanceResult:
    """The result of maintenance on one destination: backups verified, data files merged and files deleted."""

    check: CheckResult
    merged: int
    swept: int
    freed_bytes: int
    findings: tuple[Finding, ...] = ()


class OpenCopy[Source](Protocol):
    """An open backup destination. Its methods propagate storage errors."""

    def newest(self, now: datetime) -> datetime | None:
        """Return the time of the cluster's newest backup that counts towards the schedule. The time may be in the
        future if a host's clock was wrong.
        """
        ...

    def store(self, source: Source, taken: datetime) -> Stored:
        """Write a backup of `source`, which was read at time `taken`."""
        ...

    def check_and_mark(self, now: datetime, last: datetime | None) -> CheckResult:
        """Verify the backups that are due, and delete expired backups or mark them for deletion.

        `last` is the time of the previous call.
        """
        ...

    def state(self, now: datetime) -> CopyState:
        """Read the current status of the destination."""
        ...


class Copy[Source](Protocol):
    """A configured backup destination that has not been opened yet."""

    @property
    def name(self) -> str:
        """The destination's name in the configuration."""
        ...

    @property
    def place(self) -> CopyStorage:
        """The destination's site and storage type, used to check the 3-2-1 backup rule."""
        ...

    def open(self) -> AbstractContextManager[OpenCopy[Source]]:
        """Open the destination. Storage errors are propagated."""
        ...


class OpenMaintainableCopy(Protocol):
    """An open destination that supports maintenance."""

    def maintain(self, now: datetime, *, rebuild: bool, within: timedelta) -> MaintenanceResult:
        """Verify the backups that are due, aiming to cover them all in the period `within`.

        In a repository, also merge data files, delete expired backups and, if `rebuild` is true, rebuild the newest
        backup.
        """
        ...
