"""Take one plain backup for `backstay snapshot rotate`: save and verify a snapshot, compress and encrypt it, copy it to
each destination and delete expired backups.

A failure at one destination does not affect the others.
"""

from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.plain.breaks import SavedState
from backstay.backups.plain.cleanup import Cleanup, clean
from backstay.backups.plain.compress_encrypt import Sealing
from backstay.backups.plain.destination import Destination
from backstay.backups.plain.file_names import PREFIX, free_time
from backstay.backups.plain.metadata_file import BackupRecord
from backstay.backups.plain.store import store_parcel
from backstay.backups.plain.upload import Parcel, pack
from backstay.durable import Disk, remove_leftovers
from backstay.durable.nameless_file import NamelessFile
from backstay.errors.findings import Finding
from backstay.history.fingerprint import fingerprint_of
from backstay.history.holds import warnings_among
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.policy.plain_retention import Retention
from backstay.runtime.clock import Clock
from backstay.snapshot.members import members_of
from backstay.snapshot.opened import open_file
from backstay.snapshot.save import SaveReport, SnapshotSource, saved_without_name
from backstay.telemetry import Progress


@dataclass(frozen=True, slots=True)
class RotateOptions:
    """The options for `rotate`. A snapshot smaller than `min_size` bytes is rejected."""

    retention: Retention
    sealing: Sealing
    min_size: int = 0
    verify_copies: bool = False
    state_directory: Path | None = None
    """The directory in which this host records its last backup for comparison with the next one."""
    max_key_loss: float = MAX_KEY_LOSS


@dataclass(frozen=True, slots=True)
class Arrival:
    """The result of a backup at one destination.

    `failure` is set if the backup could not be stored, and `cleanup_failure` is set if old backups could not be
    deleted.
    """

    location: str
    failure: errors.BackstayError | None = None
    cleanup: Cleanup | None = None
    cleanup_failure: errors.BackstayError | None = None
    breaks: tuple[Finding, ...] = ()


@dataclass(frozen=True, slots=True)
class Rotation:
    """The new backup and the result for each destination, in the order in which the destinations were given."""

    record: BackupRecord
    saved: SaveReport
    arrivals: tuple[Arrival, ...]


def rotate(
    destinations: tuple[Destination | Arrival, ...],
    source: SnapshotSource,
    options: RotateOptions,
    *,
    staging_parent: Path,
    disk: Disk,
    clock: Clock,
    progress: Progress,
) -> Rotation:
    """Take one backup and store it at each destination. For a destination that could not be opened, the caller passes a
    failed result (an `Arrival`) in its place.

    A failure at one destination is normally returned in the report. If none of the destinations can be listed, the
    first failure is raised instead. Errors while saving or encrypting the snapshot are raised before anything is
    uploaded. Raise `SnapshotInvalid` if the snapshot is smaller than `min_size`.
    """
    places = [_list(place) if isinstance(place, Destination) else place for place in destinations]
    failures = [place.failure for place in places if isinstance(place, Arrival) and place.failure is not None]
    if len(failures) == len(places):
        raise failures[0]
    saved_at = free_time(clock.now(), [name for place in places if isinstance(place, _Listed) for name in place.names])
    remove_leftovers(staging_parent)
    with (
        NamelessFile(staging_parent) as sealed,
        saved_without_name(
            staging_parent, source, disk=disk, clock=clock, progress=progress, state=options.state_directory
        ) as report,
    ):
        if report.size < options.min_size:
            why = f"the snapshot is {report.size} bytes, but --min-size requires at least {options.min_size} bytes"
            raise errors.SnapshotInvalid(
                "the snapshot was discarded because it is too small",
                where=report.endpoint,
                why=why,
                next_step="check that --endpoints points to the correct cluster; if the cluster really is this "
                "small, lower --min-size",
            )
        parcel = pack(report, sealed, saved_at, options.sealing, progress=progress)
        with open_file(report.path) as store:
            saved = SavedState(
                fingerprint=fingerprint_of(store),
                members=members_of(store),
                state_directory=options.state_directory,
                max_key_loss=options.max_key_loss,
                endpoint=report.endpoint,
            )
        arrivals = tuple(
            _store(place, parcel, saved, options, clock, disk) if isinstance(place, _Listed) else place
            for place in places
        )
    return Rotation(parcel.record, report, arrivals)


class _Listed(NamedTuple):
    destination: Destination
    names: list[str]


def _list(destination: Destination) -> _Listed | Arrival:
    try:
        return _Listed(destination, [blob.name for blob in destination.store.list(PREFIX)])
    except errors.BackstayError as problem:
        return Arrival(destination.store.location, failure=problem)


def _store(
    place: _Listed, parcel: Parcel, saved: SavedState, options: RotateOptions, clock: Clock, disk: Disk
) -> Arrival:
    destination = place.destination
    location = destination.store.location
    try:
        stored = store_parcel(
            destination,
            parcel,
            saved,
            name=location,
            files=place.names,
            now=clock.now(),
            retention=options.retention,
            disk=disk,
            verify_copy=options.verify_copies,
        )
    except errors.BackstayError as problem:
        return Arrival(location, failure=problem)
    if stored.failure is not None:
        return Arrival(location, cleanup_failure=stored.failure)
    try:
        cleanup = clean(destination, clock.now(), options.retention, parcel.cluster, arrived=parcel.record.file)
    except errors.BackstayError as problem:
        return Arrival(location, cleanup_failure=problem)
    findings = (*warnings_among(stored.breaks), *stored.gaps, *stored.vanished)
    return Arrival(location, cleanup=cleanup, cleanup_failure=cleanup.failure, breaks=findings)
