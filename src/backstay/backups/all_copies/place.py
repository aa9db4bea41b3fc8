"""The interface of an open repository or folder, for the commands that work on all copies of a backup."""

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple, Protocol

from backstay import errors
from backstay.backups.all_copies.backups import BackupCopy
from backstay.blobs.interface import BlobStore
from backstay.errors.findings import Finding
from backstay.history.holds import LossFinding
from backstay.policy.retention.forecast import NextBackup
from backstay.repository.retention.holds import Hold
from backstay.telemetry import Progress


@dataclass(frozen=True, slots=True)
class Rules[RetentionRules]:
    """What backstay.toml says about one cluster in one place."""

    retention: RetentionRules
    next_backup: NextBackup
    max_key_loss: float
    maintain: bool


class ArchivedChanges(NamedTuple):
    """The batches of an archive. The rules will have deleted them by `until`, which is None if that is unknown."""

    until: datetime | None


class Place(Protocol):
    """It only reads and stores; `deletion` has the rules. All methods raise the errors of the storage."""

    @property
    def name(self) -> str:
        """The place as the user types it."""

    def copies(self) -> list[BackupCopy]:
        """The backups of all clusters; those in one state come oldest first."""

    def size(self) -> int:
        """The bytes of all files."""

    def add_tag(self, copy: BackupCopy, tag: str) -> None:
        """Store a tag that everybody with access to the storage can read."""

    def holds(self) -> Sequence[Hold]:
        """All holds, oldest first."""

    def add_hold(self, copy: BackupCopy, hold: Hold) -> Hold:
        """Store `hold` for `copy`. Returns it as it is stored."""

    def protect_holds(self) -> Sequence[Finding]:
        """Guard the holds against the removal of their files. Returns a finding if they could not be locked."""

    def release_hold(self, hold: Hold, reason: str) -> Hold:
        """End a hold. Returns it with its release."""

    def uncompared(self) -> Collection[str]:
        """The ids of the backups that stay because no later one was compared with them."""

    def release_backup(self, copy: BackupCopy, reason: str) -> None:
        """Let one of the `uncompared` backups expire."""

    def require_may_delete(self) -> None:
        """Raise `SigningKeyInvalid` unless this host may mark backups."""

    def before_losses(self, cluster: str) -> Collection[str]:
        """The ids of the backups that have no hold, although data seems to be lost after them."""

    def locked_until(self, copy: BackupCopy) -> datetime | None:
        """The end of the storage's lock; None without a lock."""

    def is_intact(self, copy: BackupCopy, progress: Progress) -> bool:
        """Read every byte of `copy`, and compare the checksums."""

    def built_on(self, copy: BackupCopy) -> Collection[str]:
        """The ids of the later backups that need the data files of `copy`."""

    def archived_changes(self, cluster: str, without: Collection[str]) -> ArchivedChanges | None:
        """None if the place has no batches of `cluster`. `without` is as for `expected_end`."""

    def expected_end(self, ids: Collection[str], cluster: str, without: Collection[str]) -> datetime | None:
        """When the rules will have deleted all these backups, if those in `without` are gone; None if that is unknown."""

    def other_hosts(self, cluster: str) -> Sequence[str]:
        """The other hosts that would report a mark of this host."""

    def is_swept_by_runs(self, cluster: str) -> bool:
        """Whether the scheduled runs of this host delete marked backups."""

    def mark(self, copies: Sequence[BackupCopy]) -> datetime:
        """Mark `copies` for deletion, unless they are marked, and confirm their marks. Returns when the first grace ends."""

    def recallable(self) -> Collection[str]:
        """The ids of the backups that have a mark, of any host, which `unmark` can remove."""

    def unmark(self, copies: Sequence[BackupCopy], reason: str) -> None:
        """Keep `copies` after all."""


def kept_backups(findings: Iterable[Finding]) -> set[str]:
    """The ids of the last backups before the losses in `findings`."""
    return {one.kept.name for one in findings if isinstance(one, LossFinding) and one.kept is not None}


def end_of_locks(store: BlobStore, names: Iterable[str]) -> datetime | None:
    """When the last lock on these files ends. If the credentials may not read locks, the sweep finds out."""
    ends = []
    for name in names:
        with suppress(errors.LockUnsupported, errors.BlobNotFound, errors.StorageDenied):
            ends.append(store.locked_until(name))
    return max(filter(None, ends), default=None)
