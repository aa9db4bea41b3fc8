"""The interface through which the data loss check (`break_check`) accesses stored backups. `Ledger` has one
implementation for repositories and one for directories of plain snapshot files.

Each implementation looks up information about the backups in the metadata that its format records, and stores the
decisions that the check makes. Backups are identified by `LastBackup.name`.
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
    """The earlier backup that serves as the baseline for the new one, or None if there is none."""
    after_last: Break | None = None
    """The evidence of data loss (a history break) that was found by comparing with the baseline backup `last` or the
    changes archived after it, if any.
    """
    previous: str = ""
    """The name of the backup that precedes the new one. This is normally the backup that was used for the comparison
    (`last`). If the host was rolled back, it is instead the newer backup that is missing from the host's record.
    """
    broken: Break | None = None
    """The history break after the `previous` backup, if any."""
    was_empty: bool = False
    """Whether the latest known earlier backup contains no user keys. If so, a comparison with that backup cannot show a
    history break, although the changes archived after it can.
    """
    has_left_history: bool = False
    """Whether etcd's revision history has diverged from the backup used for the comparison, or from the changes
    archived after that backup. A divergence caused by a deliberate recovery normally does not count.
    """
    is_overtaken: bool = False
    """Whether this host's last backup is ahead of the new backup even though no data was lost. Either the last backup
    completed while the new one was still being read, or the new backup contains stale data.
    """
    comparison: Comparison = NOT_COMPARED
    """The result of the data loss check, to be stored with the backup. Its `series` is empty if the host will not
    record the backup in its local state.
    """


class BreakHold(NamedTuple):
    """An active retention hold that protects the backups from before a data loss (history break). The first entry in
    `backups` determines the reported time of the loss.
    """

    id: str
    backups: Sequence[str]
    kind: BreakKind
    is_suspicion: bool


class KnownBreaks(NamedTuple):
    """What is already known about data losses (history breaks) in a destination: its backups, and which of them were
    put on hold because of a loss.

    * `ever_held`: the backups that have been on hold at any time
    * `still_held`: the backups that are still on hold
    * `given_up`: the individual backups that have been explicitly allowed to expire
    """

    backups: Sequence[StoredBackup] = ()
    ever_held: Collection[str] = ()
    still_held: Collection[str] = ()
    given_up: Collection[str] = ()


class LastCopy(NamedTuple):
    """A backup that may be the last remaining copy of data that etcd has lost.

    The loss was detected by comparing etcd with a baseline backup. `is_later` marks a backup that may be newer than the
    baseline but still precede the loss.
    """

    name: str
    is_later: bool


class ReleaseReason(Enum):
    """The reason for explicitly allowing a backup to expire. This is normally unnecessary, because a backup can expire
    once a later backup has recorded a comparison with it.
    """

    CONTINUED = auto()
    OVERTAKEN = auto()
    RECOVERED = auto()


class Ledger(Protocol):
    """The backups of one cluster in one destination, with the holds that protect backups from deletion and the releases
    that let backups expire. Most methods propagate storage errors.
    """

    holds_first: bool
    """Whether retention holds must be stored before the new backup.

    This is true for plain-file backups, whose metadata refers to the holds. In a repository, it is the other way round:
    a hold may refer to the new backup.
    """

    # --- backups ---

    def backups(self) -> Sequence[StoredBackup]:
        """Return the backups from all hosts, in order within each lineage."""

    def own_backups_since(self, known: Sequence[LastBackup]) -> Iterable[StoredBackup]:
        """Return stored backups that may be missing from this host's local state. `known` lists its latest entries.
        Used by `LastBackups.recall`.
        """

    def backup_before(self, new: LastBackup) -> StoredBackup | None:
        """Return the most recent backup before the `new` one, considering only backups that may have been taken by this host."""

    def last_copies(self, found: Compared) -> Sequence[LastCopy]:
        """Return the backups that may still contain the lost data, oldest first. These are normally the previous backup
        and some later ones that may also precede the loss.
        """

    def measures(self, backup: StoredBackup) -> Measures | None:
        """Return the metadata of `backup` that needs no decryption key. May return None if it is corrupt."""

    def counts_since(self, time: datetime) -> Iterable[KeyCount]:
        """Return the key counts of all hosts' backups taken after `time`."""

    def lineage_of(self, name: str) -> str:
        """Return the lineage of a backup. All plain-file backups belong to the same lineage."""

    # --- recoveries ---

    def id_of(self, name: str) -> str:
        """Return a backup's ID in the format that `RecoveryRecord.covers` expects, or an empty string if it is unknown."""

    def is_new_host(self, found: Compared, name: str) -> bool:
        """Check whether this host may be a spare machine rather than part of production, typically because it took no
        backups before the recovery. `name` is an earlier backup of the cluster.
        """

    def has_revoked_host(self, recovery: RecoveryRecord) -> bool:
        """Check whether any backup that was considered as a source for `recovery` came from a host whose signing key an
        operator has since revoked.
        """

    def released_by(self, recoveries: Sequence[RecoveryRecord], found: Compared) -> Sequence[str]:
        """Return the backups that were on hold until one of these recoveries lifted the hold. Only backups that still
        exist are included.
        """

    # --- holds and releases ---

    def known_breaks(self) -> KnownBreaks:
        """Return the history breaks reported by any host."""

    def open_holds(self) -> Sequence[BreakHold]:
        """Return the unresolved retention holds for history breaks. Holds created by an operator are not included."""

    def accepted(self) -> Collection[str]:
        """Return the backups that were followed by a data loss that has already been accepted or resolved, so that the
        loss is not reported again.
        """

    def uncompared(self) -> Sequence[str]:
        """Return the backups that cannot expire yet because no later backup has been compared with them to check for data loss."""

    def deletion_holds(self) -> DeletionHolds:
        """Return the active retention holds that were set because of a deletion and are lifted after the keys have been
        restored.
        """

    def hold(self, names: Sequence[str], broken: Break, found: Compared) -> None:
        """Place a retention hold on the backups that precede a history break."""

    def end_by_recovery(self, hold: BreakHold, recovery: RecoveryRecord) -> None:
        """Release `hold` because `recovery` has resolved its history break."""

    def record_return(self, hold: BreakHold, names: Sequence[str], new: LastBackup) -> None:
        """Record that the data of the held backups `names` is present again in the backup `new`. Once the data of all
        backups under `hold` has returned, the hold is released.
        """

    def release(self, names: Sequence[str], reason: ReleaseReason, later: LastBackup) -> None:
        """Allow the backups in `names` to expire. `later` is the newer backup that shows this to be safe. Retention
        holds are not affected.
        """
