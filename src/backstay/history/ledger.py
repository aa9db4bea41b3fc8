"""What `break_check` needs of a place with backups. A repository and a folder of plain files each have a `Ledger`.

A ledger answers from what its format records, and stores what the sequence has decided. It calls a backup by its `LastBackup.name`.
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
    """A `new` backup, and how it follows the earlier ones of its host."""

    new: LastBackup
    memory: Memory
    interrupted: str = ""
    """The name of the backup of a killed run, which the new one follows."""
    finished: Sequence[LastBackup] = ()
    """What the host remembered without that backup."""
    last: LastBackup | None = None
    """The backup whose fingerprint was compared; None if the host remembers none."""
    after_last: Break | None = None
    """The break that this fingerprint shows."""
    previous: str = ""
    """The name of the backup before the new one: that of `last`, unless a reverted host has forgotten a later one."""
    broken: Break | None = None
    """The break after `previous`."""
    was_empty: bool = False
    """Whether `last` has no keys of users, so that nothing after it is a break."""
    has_left_history: bool = False
    """Whether etcd has left the history of `last`, and no recovery explains that."""
    is_overtaken: bool = False
    """Whether this host has saved a newer state while the new backup was being read."""
    comparison: Comparison = NOT_COMPARED
    """What the stored backup must say. It has no series if the host will not remember the backup."""


class BreakHold(NamedTuple):
    """An open hold for a break. The first of its `backups` is the last one that the reporting host had made."""

    id: str
    backups: Sequence[str]
    kind: BreakKind
    is_suspicion: bool


class KnownBreaks(NamedTuple):
    """Which of the `backups` were `ever_held` for a break, are `still_held`, or were `given_up` one by one."""

    backups: Sequence[StoredBackup] = ()
    ever_held: Collection[str] = ()
    still_held: Collection[str] = ()
    given_up: Collection[str] = ()


class LastCopy(NamedTuple):
    """A backup that may have the last data before a break. `is_later` if it has gone on in the history that etcd has left."""

    name: str
    is_later: bool


class ReleaseReason(Enum):
    """Why a backup may expire, although the comparison of no later one names it."""

    CONTINUED = auto()
    OVERTAKEN = auto()
    RECOVERED = auto()


class Ledger(Protocol):
    """The backups, holds and releases of one cluster in one place. All methods raise the errors of the storage."""

    holds_first: bool
    """Whether holds are stored before the new backup. A plain file's record names them; a repository's hold may name the backup."""

    # --- backups ---

    def backups(self) -> Sequence[StoredBackup]:
        """The backups of all hosts, each lineage in its order."""

    def own_backups_since(self, known: Sequence[LastBackup]) -> Iterable[StoredBackup]:
        """This host's backups since those that are `known`, for `LastBackups.recall`."""

    def backup_before(self, new: LastBackup) -> StoredBackup | None:
        """The last backup before `new` that this host may have made."""

    def last_copies(self, found: Compared) -> Sequence[LastCopy]:
        """The previous backup, and the later ones that may also come before the break. Oldest first."""

    def measures(self, backup: StoredBackup) -> Measures | None:
        """What can be read of `backup` without a key; None if it is damaged."""

    def counts_since(self, time: datetime) -> Iterable[KeyCount]:
        """The counts of keys in the backups of all hosts after `time`."""

    def lineage_of(self, name: str) -> str:
        """The lineage of a backup. All plain files have the same."""

    # --- recoveries ---

    def id_of(self, name: str) -> str:
        """A backup as `RecoveryRecord.covers` takes it; empty if that is unknown."""

    def is_new_host(self, found: Compared, name: str) -> bool:
        """Whether this host made no backups of the cluster of `name` before the recovery. Then it may be a spare machine."""

    def has_revoked_host(self, recovery: RecoveryRecord) -> bool:
        """Whether a person has declared a host lost whose backups `recovery` has seen."""

    def released_by(self, recoveries: Sequence[RecoveryRecord], found: Compared) -> Sequence[str]:
        """The existing backups whose holds these recoveries have ended."""

    # --- holds and releases ---

    def known_breaks(self) -> KnownBreaks:
        """The breaks that any host has reported."""

    def open_holds(self) -> Sequence[BreakHold]:
        """The holds for breaks about which nobody has decided. Those that a person has made are not among them."""

    def accepted(self) -> Collection[str]:
        """The backups whose loss is no news."""

    def uncompared(self) -> Sequence[str]:
        """The backups that still lack the proof on which they may expire."""

    def deletion_holds(self) -> DeletionHolds:
        """The open holds that end when deleted keys are back."""

    def hold(self, names: Sequence[str], broken: Break, found: Compared) -> None:
        """Hold the backups before a break."""

    def end_by_recovery(self, hold: BreakHold, recovery: RecoveryRecord) -> None:
        """End `hold`, because `recovery` has decided about its break."""

    def record_return(self, hold: BreakHold, names: Sequence[str], new: LastBackup) -> None:
        """Store that `new` contains these backups of `hold`. The hold ends when that is stored for all its backups."""

    def release(self, names: Sequence[str], reason: ReleaseReason, later: LastBackup) -> None:
        """Let backups expire on the proof of a `later` one. That ends no hold."""
