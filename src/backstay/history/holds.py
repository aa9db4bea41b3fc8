"""Reports backups that are protected from deletion (on hold) because etcd may have lost data, and decides when deleted
keys are considered restored.

The logic is the same for repositories and plain-file destinations. They differ only in how they store a hold: see
`repository_holds` and `backups.plain.holds`.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import NamedTuple, Protocol

from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import advice
from backstay.formats.break_kind import BreakKind
lazy from backstay.findings.backup_contents import HISTORY_BREAK, KEYS_NOT_BACK
lazy from backstay.formats.deletion import MassDeletion
lazy from backstay.history.last_backups import LastBackup, LastBackups


class LastState(NamedTuple):
    """The restore point just before a deletion, as values for the SOURCE argument and `--at`."""

    source: str
    at: str
    is_plain: bool
    is_found_by_name: bool
    """Whether `kube restore` finds this restore point automatically, without `--at`. It does in a repository if a
    single namespace was deleted and has not been recreated.
    """
    time: datetime | None = None
    """The time at which the deletion started, if it can be determined from etcd's history."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KeptBackup:
    """A backup that one destination retains from before etcd lost data. `since` is the time of the backup, and `until`
    is the time at which the loss was detected.
    """

    name: str
    source: str
    """The value to pass to `--from` to select the backup."""
    since: datetime
    until: datetime
    kind: BreakKind | None = None
    """The kind of data loss (history break) that was detected after the backup. None if the backup was never compared
    with a later one, in which case it is retained without a hold.
    """
    hold: str = ""
    """The ID of the backup's retention hold, if it is in a repository."""
    is_plain: bool = False
    cluster_to_name: str = ""
    """The cluster name, if the loss was a deletion and the name must be specified because the repository contains
    several clusters.
    """
    deletion: MassDeletion | None = None
    counts: tuple[int, ...] = ()
    """The number of user keys before and after the loss, if known."""
    last_state: LastState | None = None
    """A restore point that is newer than this backup, if this host knows of one."""
    saved_until: datetime | None = None
    """The time of the newest data that this destination saved before etcd's history diverged. That data is in a later
    backup or in the change archive. The field is not set if the loss was a deletion of keys.
    """

    @property
    def is_deletion(self) -> bool:
        return self.kind is not None and self.kind.is_deletion


@dataclass(frozen=True, slots=True, kw_only=True)
class LossFinding(Finding):
    """A finding that etcd may have lost data, as seen from one destination. `history.events` merges the findings from
    all destinations into one message.
    """

    kept: KeptBackup | None = None

    @staticmethod
    def of(finding: Finding, kept: KeptBackup | None) -> LossFinding:
        """Return a copy of `finding` with the affected backup attached."""
        if isinstance(finding, LossFinding):
            return replace(finding, kept=kept)
        return LossFinding(finding.code, finding.severity, finding.subject, finding.evidence, finding.remedy, kept=kept)


@dataclass(frozen=True, slots=True, kw_only=True)
class Suspicion(LossFinding):
    """A `HISTORY_BREAK` finding based only on a drop in the key count. It must not be reported as confirmed data loss
    or trigger a recovery.
    """

    backup: str
    """The last backup that contains the missing keys, in the format accepted by `--from`."""


def suspicion_finding(subject: str, evidence: str, backup: str, if_intended: str) -> Suspicion:
    """Create the finding that many keys have disappeared since `backup`, which must be in the format accepted by `--from`."""
    inspect_command = advice(
        "check what is missing with `sudo backstay kube lost --from {}`, or with `sudo backstay keys {}` if you do "
        "not use Kubernetes",
        backup,
        backup,
    )
    return Suspicion(
        HISTORY_BREAK.code,
        HISTORY_BREAK.severity,
        subject,
        evidence,
        f"{inspect_command}; if the deletion was intentional, {if_intended}",
        backup=backup,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class OpenHold:
    """An unresolved retention hold. `source` identifies the held backup in the format accepted by `--from`."""

    backup: str
    source: str
    evidence: str
    is_suspicion: bool
    has_most_keys_back: bool
    removal: str
    """The instruction that tells the operator how to remove the hold."""
    kept: KeptBackup | None


def hold_finding(place: str, hold: OpenHold) -> LossFinding:
    """Return the finding for a retention hold: a warning, or a note once most keys have been restored."""
    if hold.has_most_keys_back:
        evidence = (
            f"backup {hold.backup} remains on hold because it may contain deleted keys that have not been restored"
        )
        finding = KEYS_NOT_BACK.at(place, evidence, remedy=f"if you do not need them, {hold.removal}")
    elif hold.is_suspicion:
        finding = suspicion_finding(place, hold.evidence, hold.source, hold.removal)
    else:
        remedy = advice(
            "to recover the data, run `sudo backstay doctor` on an etcd host; if the change was intentional, {}",
            hold.removal,
        )
        finding = HISTORY_BREAK.at(place, hold.evidence, remedy=remedy)
    return LossFinding.of(finding, hold.kept)


def warnings_among(findings: Iterable[Finding]) -> list[Finding]:
    """Return the findings that are warnings or errors. A deletion whose warning has cleared is only a note, so it is excluded."""
    return [finding for finding in findings if finding.severity > Severity.NOTE]


class KeysBack(NamedTuple):
    """The progress of restoring the keys lost in one mass deletion. It lists the backups on hold whose deleted keys
    exist in etcd again. The `deletions` module defines when keys count as restored.
    """

    mostly: Sequence[str]
    """The backups for which most of the deleted keys have been restored. One such backup is enough to clear the mass
    deletion warning.
    """
    wholly: Sequence[str]
    """The held backups whose deleted keys have all been restored. These backups stay protected from deletion for a
    further period (`KEPT_AFTER_RESTORE`).
    """


class DeletionHolds(Protocol):
    """The retention holds caused by mass deletions, for one cluster and destination."""

    def held_backups(self) -> Mapping[str, Sequence[str]]:
        """Return the backups on hold for each unresolved deletion, keyed by an identifier for the deletion."""

    def record(self, deletion: str, back: KeysBack, new: LastBackup) -> None:
        """Record which of the deleted keys have reappeared in the `new` backup, so that all hosts can see the result."""


def settle_deletions(holds: DeletionHolds, host: LastBackups, new: LastBackup, max_key_loss: float) -> None:
    """Find out which deleted keys have been restored, by looking for them in the `new` backup. This is done for each
    mass deletion that is still unresolved. Storage and write errors are propagated.
    """
    held = holds.held_backups()
    host.deletions.keep_only([backup for backups in held.values() for backup in backups])
    for name, backups in held.items():
        followed = host.follow_deletions(backups, new, max_key_loss)
        back = KeysBack(
            mostly=[deletion.backup for deletion in followed if deletion.restored is not None],
            wholly=[deletion.backup for deletion in followed if not deletion.missing],
        )
        holds.record(name, back, new)
