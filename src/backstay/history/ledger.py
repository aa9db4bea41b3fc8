"""The storage interface that `break_check` uses. There is a `Ledger` implementation for repositories and one for
directories of plain files.

A ledger answers queries from the metadata that its format records, and stores the decisions of the check. Backups are
identified by `LastBackup.name`.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime
from enum import Enum, auto
from typing import NamedTuple, Protocol

from backstay.formats.break_kind import BreakKind
from backstay.formats.comparison import NOT_COMPARED, Comparison
from backstay.formats.recovery_record import RecoveryRecord
from backstay.history.breaks import Break
from backstay.history.chain import Measures
from backstay.history.holds import DeletionHolds
from backstay.history.key_loss import KeyCount
from backstay.history.last_backups import LastBackup, Memory
from backstay.history.proof import StoredBackup


@dataclass(frozen=True, slots=True, kw_only=True)
class Compared:
    """The result of comparing a new backup with the earlier backups from the same host."""

    new: LastBackup
    memory: Memory
    interrupted: str = ""
    """The name of the preceding backup, if the run that took it was killed."""
    finished: Sequence[LastBackup] = ()
    """The host's recorded backups, excluding the interrupted backup."""
    last: LastBackup | None = None
    """The backup whose fingerprint was used as the baseline, or None if there was no baseline."""
    after_last: Break | None = None
    """The history break found by comparing with `last`, if any."""
    previous: str = ""
    """The name of the preceding backup. This is normally `last`. If the host was rolled back, it is the later backup
    that is missing from the host's record.
    """
    broken: Break | None = None
    """The history break after the `previous` backup, if any."""
    was_empty: bool = False
    """Whether the baseline backup contains no user keys, in which case no later change counts as a history break."""
    has_left_history: bool = False
    """Whether etcd has diverged from the history of the baseline backup without a recovery that explains it."""
    is_overtaken: bool = False
    """Whether this host stored a backup with newer data while the new backup was being read."""
    comparison: Comparison = NOT_COMPARED
    """The comparison result to store with the backup. It has no series if the host will not record the backup locally."""


class BreakHold(NamedTuple):
    """An active retention hold for a history break. The first item in `backups` is the last backup that the reporting
    host took before the break.
    """

    id: str
    backups: Sequence[str]
    kind: BreakKind
    is_suspicion: bool


class KnownBreaks(NamedTuple):
    """The hold status of `backups`: which were ever held for a history break, which are still held, and which were
    released individually.
    """

    backups: Sequence[StoredBackup] = ()
    ever_held: Collection[str] = ()
    still_held: Collection[str] = ()
    given_up: Collection[str] = ()


class LastCopy(NamedTuple):
    """A backup that may contain the last data before a history break. `is_later` is true if it was taken after the
    baseline backup but before etcd diverged from that history.
    """

    name: str
    is_later: bool


class ReleaseReason(Enum):
    """The reason why a backup may expire even though no later backup records a comparison with it."""

    CONTINUED = auto()
    OVERTAKEN = auto()
    RECOVERED = auto()


class Ledger(Protocol):
    """The backups, retention holds and releases of one cluster in one destination. All methods propagate storage errors."""

    holds_first: bool
    """Whether holds are stored before the new backup. A plain-file backup's metadata refers to its holds, so they must
    be stored first. In a repository, a hold may refer to the new backup instead.
    """

    # --- backups ---

    def backups(self) -> Sequence[StoredBackup]:
        """Return the backups from all hosts, in order within each lineage."""

    def own_backups_since(self, known: Sequence[LastBackup]) -> Iterable[StoredBackup]:
        """Return the backups that this host has stored since the `known` ones. Used by `LastBackups.recall`."""

    def backup_before(self, new: LastBackup) -> StoredBackup | None:
        """Return the last backup before `new` that this host may have taken."""

    def last_copies(self, found: Compared) -> Sequence[LastCopy]:
        """Return the previous backup and any later backups that may also predate the history break, oldest first."""

    def measures(self, backup: StoredBackup) -> Measures | None:
        """Return the metadata of `backup` that is readable without a decryption key, or None if it is corrupt."""

    def counts_since(self, time: datetime) -> Iterable[KeyCount]:
        """Return the key counts of all hosts' backups taken after `time`."""

    def lineage_of(self, name: str) -> str:
        """Return the lineage of a backup. All plain-file backups belong to the same lineage."""

    # --- recoveries ---

    def id_of(self, name: str) -> str:
        """Return a backup's ID in the format that `RecoveryRecord.covers` expects, or an empty string if it is unknown."""

    def is_new_host(self, found: Compared, name: str) -> bool:
        """Check whether this host only started backing up the cluster after the recovery, in which case it may be a
        spare machine. `name` is an earlier backup of that cluster.
        """

    def has_revoked_host(self, recovery: RecoveryRecord) -> bool:
        """Check whether an operator has revoked a host whose backups `recovery` considered."""

    def released_by(self, recoveries: Sequence[RecoveryRecord], found: Compared) -> Sequence[str]:
        """Return the existing backups whose holds were released by these recoveries."""

    # --- holds and releases ---

    def known_breaks(self) -> KnownBreaks:
        """Return the history breaks reported by any host."""

    def open_holds(self) -> Sequence[BreakHold]:
        """Return the unresolved retention holds for history breaks. Holds created by an operator are not included."""

    def accepted(self) -> Collection[str]:
        """Return the backups after which a data loss is already known and does not need to be reported again."""

    def uncompared(self) -> Sequence[str]:
        """Return the backups that cannot expire yet because they have not been compared with a later backup."""

    def deletion_holds(self) -> DeletionHolds:
        """Return the active holds that are released when deleted keys are restored."""

    def hold(self, names: Sequence[str], broken: Break, found: Compared) -> None:
        """Place a retention hold on the backups that precede a history break."""

    def end_by_recovery(self, hold: BreakHold, recovery: RecoveryRecord) -> None:
        """Release `hold` because `recovery` has resolved its history break."""

    def record_return(self, hold: BreakHold, names: Sequence[str], new: LastBackup) -> None:
        """Record that `new` contains the data of the held backups `names`. The hold is released once this has been
        recorded for all of its backups.
        """

    def release(self, names: Sequence[str], reason: ReleaseReason, later: LastBackup) -> None:
        """Allow backups to expire, based on the evidence of a `later` backup. Retention holds are not affected."""
