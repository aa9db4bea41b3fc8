"""Stores a packed plain backup at one destination, for both `snapshot rotate` and the destinations in backstay.toml."""

from collections.abc import Collection
from dataclasses import dataclass
from datetime import datetime

from backstay import errors
from backstay.backups.plain.breaks import SavedState, store_compared
from backstay.backups.plain.destination import Destination, examine
from backstay.backups.plain.gaps import gap_findings
from backstay.backups.plain.holds import held_file_findings
from backstay.backups.plain.ledger import PlainLedger
from backstay.backups.plain.origin import ANY, Origin
from backstay.backups.plain.upload import Parcel
from backstay.backups.plain.vanished_backups import vanished_findings
from backstay.durable import Disk
from backstay.errors.findings import Finding
from backstay.history.break_holds import unheld_findings
from backstay.history.breaks import with_evidence
from backstay.history.last_backups import LastBackups
from backstay.policy.plain_retention import Retention


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredParcel:
    """What the comparison with earlier backups found after a plain backup was stored."""

    vanished: tuple[Finding, ...]
    """A warning if the backups that this host stored here earlier no longer exist."""
    breaks: tuple[Finding, ...] = ()
    """The history breaks that nobody has acknowledged, including a new one."""
    gaps: tuple[Finding, ...] = ()
    is_break: bool = False
    failure: errors.BackstayError | None = None
    """The error that prevented the comparison. Old backups must not be deleted if it is set."""


def store_parcel(
    destination: Destination,
    parcel: Parcel,
    saved: SavedState,
    *,
    name: str,
    files: Collection[str],
    now: datetime,
    retention: Retention,
    disk: Disk,
    verify_copy: bool = False,
) -> StoredParcel:
    """Store a backup and compare it with the earlier ones. Raises only if the backup could not be stored.

    `name` identifies the destination in findings, and `files` are the names that it contained before this backup.
    """
    host = None
    cluster_name = parcel.cluster.name or parcel.cluster.cluster
    if saved.state_directory is not None and cluster_name:
        host = LastBackups(saved.state_directory, cluster_name, destination.store.location, disk)
    vanished = vanished_findings(name, files, host)
    broken, failure = store_compared(
        destination, parcel, saved, now=now, retention=retention, disk=disk, verify_copy=verify_copy
    )
    if failure is not None:
        return StoredParcel(vanished=vanished, failure=failure)
    try:
        breaks = with_evidence(plain_breaks(destination, name, parcel.cluster, host), broken)
        remembered = [] if host is None else host.read()
        holdings = examine(destination, parcel.cluster)
        gaps = gap_findings(holdings, name, parcel.cluster, remembered, saved.max_key_loss)
    except errors.BackstayError as problem:
        return StoredParcel(vanished=vanished, failure=problem)
    return StoredParcel(vanished=vanished, breaks=breaks, gaps=gaps, is_break=broken is not None)


def plain_breaks(destination: Destination, name: str, cluster: Origin, host: LastBackups | None) -> list[Finding]:
    """The breaks of `cluster` about which nobody has decided. Raises the errors of the storage."""
    unheld = unheld_findings(PlainLedger(destination, ANY), host, name) if host is not None else ()
    return [*held_file_findings(destination, name, cluster, host), *unheld]
