"""Makes one plain backup: saves and verifies a snapshot, packs it, copies it to every place, and removes old backups.

Called by `backstay snapshot rotate`. A place that fails does not stop the others; its error is in the report.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.backups.plain.breaks import SavedState, gap_findings, store_compared
from backstay.backups.plain.cleanup import Cleanup, clean
from backstay.backups.plain.compress_encrypt import Sealing
from backstay.backups.plain.destination import Destination, examine
from backstay.backups.plain.file_names import PREFIX, free_time
from backstay.backups.plain.holds import hold_findings
from backstay.backups.plain.metadata_file import BackupRecord
from backstay.backups.plain.upload import Parcel, pack
from backstay.durable import Disk, scratch_directory
from backstay.errors.findings import Finding
from backstay.history.breaks import with_evidence
from backstay.history.fingerprint import fingerprint_of
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.policy.plain_retention import Retention
from backstay.repository.retention.break_holds import warnings_among
from backstay.runtime.clock import Clock
from backstay.snapshot.members import members_of
from backstay.snapshot.opened import open_file
from backstay.snapshot.save import SaveReport, SnapshotSource, saved_without_name
from backstay.telemetry import Progress


@dataclass(frozen=True, slots=True)
class RotateOptions:
    """The options of `rotate`. A snapshot with fewer than `min_size` bytes is refused."""

    retention: Retention
    sealing: Sealing
    min_size: int = 0
    verify_copies: bool = False
    state_directory: Path | None = None
    """Where this host remembers its last backup, to compare the next one with it."""
    max_key_loss: float = MAX_KEY_LOSS


@dataclass(frozen=True, slots=True)
class Arrival:
    """The result at one place.

    `failure` is the error if the backup could not be stored. `cleanup_failure` is the error if old backups could not be removed.
    """

    location: str
    failure: errors.BackstayError | None = None
    cleanup: Cleanup | None = None
    cleanup_failure: errors.BackstayError | None = None
    breaks: tuple[Finding, ...] = ()


@dataclass(frozen=True, slots=True)
class Rotation:
    """The new backup, and the result at each place, in the order of the places."""

    record: BackupRecord
    saved: SaveReport
    arrivals: tuple[Arrival, ...]


def rotate(
    destinations: tuple[Destination, ...],
    source: SnapshotSource,
    options: RotateOptions,
    *,
    staging_parent: Path,
    disk: Disk,
    clock: Clock,
    progress: Progress,
) -> Rotation:
    """Make one backup.

    Failures of single places are in the report. Raises the errors of saving and sealing before anything is sent,
    `SNAPSHOT_INVALID` for a snapshot smaller than `min_size`, and the first error if no place can be listed.
    """
    unreachable: dict[int, errors.BackstayError] = {}
    taken: list[str] = []
    for number, destination in enumerate(destinations):
        try:
            taken += [blob.name for blob in destination.store.list(PREFIX)]
        except errors.BackstayError as problem:
            unreachable[number] = problem
    if len(unreachable) == len(destinations):
        raise unreachable[0]
    saved_at = free_time(clock.now(), taken)
    with (
        scratch_directory(staging_parent) as directory,
        saved_without_name(directory, source, disk=disk, clock=clock, progress=progress) as report,
    ):
        if report.size < options.min_size:
            why = f"the snapshot has {report.size} bytes, and --min-size requires {options.min_size} bytes"
            raise errors.SNAPSHOT_INVALID.error(
                "the snapshot is too small, so backstay did not keep it",
                where=report.endpoint,
                why=why,
                next_step="check that --endpoints names the right cluster; if the cluster really has so little data, lower "
                "--min-size",
            )
        parcel = pack(report, directory / "sealed", saved_at, options.sealing, disk=disk, progress=progress)
        with open_file(report.path) as store:
            saved = SavedState(
                fingerprint=fingerprint_of(store),
                members=members_of(store),
                state_directory=options.state_directory,
                max_key_loss=options.max_key_loss,
                endpoint=report.endpoint,
            )
        arrivals = tuple(
            Arrival(storage.store.location, failure=unreachable[number])
            if number in unreachable
            else _store(storage, parcel, saved, options, clock, disk)
            for number, storage in enumerate(destinations)
        )
    return Rotation(parcel.record, report, arrivals)


def _store(
    destination: Destination, parcel: Parcel, saved: SavedState, options: RotateOptions, clock: Clock, disk: Disk
) -> Arrival:
    location = destination.store.location
    try:
        broken, uncompared = store_compared(
            destination,
            parcel,
            saved,
            now=clock.now(),
            retention=options.retention,
            disk=disk,
            verify_copy=options.verify_copies,
        )
    except errors.BackstayError as problem:
        return Arrival(location, failure=problem)
    if uncompared is not None:
        return Arrival(location, cleanup_failure=uncompared)
    try:
        breaks = with_evidence(warnings_among(hold_findings(destination, location, parcel.cluster)), broken)
        breaks += gap_findings(examine(destination, parcel.cluster), location, parcel.cluster, ())
        cleanup = clean(destination, clock.now(), options.retention, parcel.cluster, arrived=parcel.record.file)
    except errors.BackstayError as problem:
        return Arrival(location, cleanup_failure=problem)
    return Arrival(location, cleanup=cleanup, cleanup_failure=cleanup.failure, breaks=breaks)
