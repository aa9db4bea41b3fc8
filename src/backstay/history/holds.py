"""The rules about a backup that is held after a break: what a person is told, and when deleted keys count as back.

Repositories and plain copies differ only in how they store a hold: see `repository_holds` and `backups.plain.holds`.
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
    """The state just before a deletion, as SOURCE and --at take it."""

    source: str
    at: str
    is_plain: bool
    is_found_by_name: bool
    """Whether `kube restore` finds it without --at, as it does for one namespace that is still gone."""
    time: datetime | None = None
    """When the deletion began, if etcd's history has told that."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KeptBackup:
    """The last backup before a loss in one place. It was made at `since`, and the loss was noticed at `until`."""

    name: str
    source: str
    """The backup as --from takes it."""
    since: datetime
    until: datetime
    kind: BreakKind | None = None
    """None if nothing was compared with the backup. It then stays without a hold."""
    hold: str = ""
    """The id of its hold in a repository."""
    is_plain: bool = False
    cluster_to_name: str = ""
    """Its cluster, if the repository also has others."""
    deletion: MassDeletion | None = None
    counts: tuple[int, ...] = ()
    """The numbers of users' keys before and after the loss, if they are known."""
    last_state: LastState | None = None
    """A later state than this backup, if this host knows that one was saved."""
    saved_until: datetime | None = None
    """If etcd has left this history: the time of its last state in this place, in a later backup or in the archive."""

    @property
    def is_deletion(self) -> bool:
        return self.kind is not None and self.kind.is_deletion


@dataclass(frozen=True, slots=True, kw_only=True)
class LossFinding(Finding):
    """A finding about one place. `history.events` joins those of all places into one message."""

    kept: KeptBackup | None = None

    @staticmethod
    def of(finding: Finding, kept: KeptBackup | None) -> LossFinding:
        """`finding` with the backup that it is about."""
        if isinstance(finding, LossFinding):
            return replace(finding, kept=kept)
        return LossFinding(finding.code, finding.severity, finding.subject, finding.evidence, finding.remedy, kept=kept)


@dataclass(frozen=True, slots=True, kw_only=True)
class Suspicion(LossFinding):
    """A `HISTORY_BREAK` that rests only on the number of keys. It must not be called a loss of data, or lead to a recovery."""

    backup: str
    """The last backup with these keys, as --from takes it."""


def suspicion_finding(subject: str, evidence: str, backup: str, if_intended: str) -> Suspicion:
    """The finding about many keys that are gone since `backup`, which is named as --from takes it."""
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
    """A hold about which nobody has decided. `source` is its `backup` as --from takes it."""

    backup: str
    source: str
    evidence: str
    is_suspicion: bool
    has_most_keys_back: bool
    removal: str
    """The step with which a person ends it."""
    kept: KeptBackup | None


def hold_finding(place: str, hold: OpenHold) -> LossFinding:
    """A warning about `hold`, or only a note once most keys are back."""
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
    """`findings` without the deletions whose warning has ended."""
    return [finding for finding in findings if finding.severity > Severity.NOTE]


class KeysBack(NamedTuple):
    """The held backups of one deletion whose keys are back, by the rules of `deletions`."""

    mostly: Sequence[str]
    """One of these ends the warning."""
    wholly: Sequence[str]
    """These need their hold only for `KEPT_AFTER_RESTORE` more."""


class DeletionHolds(Protocol):
    """The holds for the deletions of one cluster in one place."""

    def held_backups(self) -> Mapping[str, Sequence[str]]:
        """The backups that are held for each open deletion, by any name of that deletion."""

    def record(self, deletion: str, back: KeysBack, new: LastBackup) -> None:
        """Store what the `new` backup has shown, for all hosts."""


def settle_deletions(holds: DeletionHolds, host: LastBackups, new: LastBackup, max_key_loss: float) -> None:
    """Compare the `new` backup with each open deletion. Raises the errors of the storage and of writing."""
    held = holds.held_backups()
    host.deletions.keep_only([backup for backups in held.values() for backup in backups])
    for name, backups in held.items():
        followed = host.follow_deletions(backups, new, max_key_loss)
        back = KeysBack(
            mostly=[deletion.backup for deletion in followed if deletion.restored is not None],
            wholly=[deletion.backup for deletion in followed if not deletion.missing],
        )
        holds.record(name, back, new)
