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
    """The result of comparing a newly stored plain backup with earlier backups."""

    vanished: tuple[Finding, ...]
    """A warning if the destination was empty although this host had stored backups there."""
    breaks: tuple[Finding, ...] = ()
    """The unacknowledged history breaks, including any that this backup detected."""
    gaps: tuple[Finding, ...] = ()
    is_break: bool = False
    failure: errors.BackstayError | None = None
    """The error that prevented the comparison or the processing of its result. Old backups must not be deleted if it is set."""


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
    """Store a backup and compare it with earlier ones. Raise an error only if the upload or its check fails.

    `name` identifies the destination in findings, and `files` lists its contents before this backup.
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
    """Return findings for the unacknowledged history breaks of `cluster`. Storage errors are propagated."""
    unheld = unheld_findings(PlainLedger(destination, ANY), host, name) if host is not None else ()
    return [*held_file_findings(destination, name, cluster, host), *unheld]
