"""The interface to an open repository or backup directory, for commands that act on a backup across all destinations."""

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
    """The backstay.toml settings for one cluster at one destination."""

    retention: RetentionRules
    next_backup: NextBackup
    max_key_loss: float
    maintain: bool


class ArchivedChanges(NamedTuple):
    """The archived changes at a destination. `until` is the time by which retention will have deleted them, or None if unknown."""

    until: datetime | None


class Place(Protocol):
    """An open destination. It only reads and writes data; the deletion rules are in the `deletion` module. Most storage
    errors are propagated.
    """

    @property
    def name(self) -> str:
        """The destination's name as the user specifies it."""

    def copies(self) -> list[BackupCopy]:
        """Return the backups of all clusters, oldest first within each deletion state."""

    def size(self) -> int:
        """Return the total size of all files, in bytes."""

    def add_tag(self, copy: BackupCopy, tag: str) -> None:
        """Add a tag to a backup. Tags are readable by anyone with access to the storage."""

    def holds(self) -> Sequence[Hold]:
        """Return all retention holds, oldest first."""

    def add_hold(self, copy: BackupCopy, hold: Hold) -> Hold:
        """Add a retention hold to a backup and return the stored hold."""

    def protect_holds(self) -> Sequence[Finding]:
        """Protect the retention hold files against deletion. Returns a finding if they could not be locked."""

    def release_hold(self, hold: Hold, reason: str) -> Hold:
        """Release a retention hold and return the updated hold."""

    def uncompared(self) -> Collection[str]:
        """Return the IDs of the backups that are retained because they have not been checked for data loss against a
        later backup.
        """

    def release_backup(self, copy: BackupCopy, reason: str) -> None:
        """Allow a backup returned by `uncompared` to expire."""

    def require_may_delete(self) -> None:
        """Raise `SigningKeyInvalid` if this host is not allowed to mark backups for deletion."""

    def before_losses(self, cluster: str) -> Collection[str]:
        """Return the IDs of the backups that precede an apparent data loss but have no retention hold."""

    def locked_until(self, copy: BackupCopy) -> datetime | None:
        """Return the expiry time of the backup's storage lock, or None if none is known."""

    def is_intact(self, copy: BackupCopy, progress: Progress) -> bool:
        """Read the whole backup and check whether its checksums match."""

    def built_on(self, copy: BackupCopy) -> Collection[str]:
        """Return the IDs of the later backups that depend on the data files of `copy`."""

    def archived_changes(self, cluster: str, without: Collection[str]) -> ArchivedChanges | None:
        """Return the cluster's archived changes, or None if there are none. The backups in `without` are treated as
        already deleted.
        """

    def expected_end(self, ids: Collection[str], cluster: str, without: Collection[str]) -> datetime | None:
        """Estimate when retention will have deleted all backups in `ids`, assuming that those in `without` are already
        deleted. Returns None if unknown.
        """

    def other_hosts(self, cluster: str) -> Sequence[str]:
        """Return the other hosts that would raise a warning if this host marked one of the cluster's backups for deletion."""

    def is_swept_by_runs(self, cluster: str) -> bool:
        """Check whether this host's scheduled runs prune the backups that are marked for deletion."""

    def mark(self, copies: Sequence[BackupCopy]) -> datetime:
        """Mark the backups in `copies` for deletion, unless they were already marked manually. Return the earliest time
        at which one of their grace periods ends, after which that backup can be deleted.

        This host also records that the deletion is intentional, so that it does not warn about it later.
        """

    def recallable(self) -> Collection[str]:
        """Return the IDs of the backups whose data or revision history is marked for deletion, by any host, but can
        still be kept by calling `unmark`.
        """

    def unmark(self, copies: Sequence[BackupCopy], reason: str) -> None:
        """Remove the deletion marks from `copies`."""


def kept_backups(findings: Iterable[Finding]) -> set[str]:
    """Return the ID of the last backup before each data loss in `findings`."""
    return {one.kept.name for one in findings if isinstance(one, LossFinding) and one.kept is not None}


def end_of_locks(store: BlobStore, names: Iterable[str]) -> datetime | None:
    """Return the time at which the last object lock on the given files expires. If the credentials cannot read a lock,
    it is ignored here, and pruning detects it later.
    """
    ends = []
    for name in names:
        with suppress(errors.LockUnsupported, errors.BlobNotFound, errors.StorageDenied):
            ends.append(store.locked_until(name))
    return max(filter(None, ends), default=None)
