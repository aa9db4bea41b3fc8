"""Keeps the last plain backup before a break (`history.breaks`). Its hold is a file `NAME.hold` beside it, with the reason."""

from __future__ import annotations

import contextlib
import logging
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from backstay import errors
from backstay.durable import Disk
from backstay.errors.findings import Finding
from backstay.formats.membership import Member
from backstay.history.breaks import find_break, is_accepted
from backstay.history.fingerprint import Fingerprint, file_digest
from backstay.history.last_backups import LastBackup, LastBackups
from backstay.policy.plain_retention import Whose
from backstay.repository.retention.break_holds import HISTORY_BREAK
from backstay.rotate.destination import Destination, examine, origin_at
from backstay.rotate.file_names import HOLD_SUFFIX, PREFIX
from backstay.rotate.metadata_file import BackupRecord
from backstay.rotate.origin import Origin
from backstay.rotate.upload import Parcel

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedState:
    """The state in a new plain backup, and the directory in which this host remembers it."""

    fingerprint: Fingerprint
    members: tuple[Member, ...]
    state_directory: Path | None
    max_key_loss: float


def hold_before_break(destination: Destination, parcel: Parcel, saved: SavedState, now: datetime, disk: Disk) -> None:
    """Compare the backup that has just arrived with the one before it. Call this before a cleanup.

    Raises the errors of the storage.
    """
    state, cluster = saved.fingerprint, parcel.cluster.name or parcel.cluster.cluster
    location = destination.store.location
    host = LastBackups(saved.state_directory, cluster, location, disk) if saved.state_directory and cluster else None
    remembered = host.read() if host is not None else []
    last = next(reversed(remembered), None)
    broken = find_break(state, last.fingerprint(), last.id, saved.max_key_loss) if last is not None else None
    if last is None or broken is not None or state.recoveries:
        earlier = _earlier_records(destination, parcel)
        if last is None and earlier:  # without a fingerprint, only a lower revision shows a break
            revision_only = Fingerprint(revision=earlier[-1].revision)
            if state.revision < revision_only.revision:
                broken = find_break(state, revision_only, digest_of(earlier[-1]), saved.max_key_loss)
        _release_accepted(destination, earlier, saved)
        if broken is not None:
            names = _names_before_break(remembered, state)
            own = [record for record in earlier if record.file in names]
            for record in {*own, *earlier[-1:]}:
                with contextlib.suppress(errors.BlobExists):
                    destination.store.put(record.file + HOLD_SUFFIX, f"after this backup, {broken}\n".encode())
    if host is None:
        return
    record = parcel.record
    new = LastBackup(
        id=digest_of(record),
        name=record.file,
        cluster=cluster,
        location=location,
        time=now,
        members=saved.members,
        state=state,
    )
    try:
        host.add(new, continued=None if broken else last)
    except errors.BackstayError as problem:
        _log.info("the next backup will be compared with an older one: %s", problem)


def break_findings(destination: Destination, name: str, cluster: Origin) -> list[Finding]:
    """A finding for each held backup of `cluster`. `name` is the destination for people. Raises the errors of the storage."""
    return [
        HISTORY_BREAK.at(
            name,
            f"the backup {backup} is held: after this backup, etcd was emptied or restored, or has lost many of its keys",
            remedy="to get the data back, run `sudo backstay doctor` on etcd's host; if the change was intended, delete the file "
            f"{backup}{HOLD_SUFFIX} beside the backup",
        )
        for backup in _held_backups(destination)
        if _by_name(cluster).whose(origin_at(destination, backup)) is not Whose.ANOTHER
    ]


def digest_of(record: BackupRecord) -> str:
    """The digest by which a recovery names this backup."""
    return file_digest(record.file, record.size, record.revision)


def _names_before_break(remembered: list[LastBackup], state: Fingerprint) -> set[str]:
    """The last backup, and those from before earlier breaks whose recovery was rolled back."""
    if not remembered:
        return set()
    *earlier, last = remembered
    undone = last.state.recoveries_since(state)
    return {last.name, *(backup.name for backup in earlier if any(recovery.covers(backup.id) for recovery in undone))}


def _by_name(cluster: Origin) -> Origin:
    """An emptied or restored etcd may have another id. Its name in backstay.toml stays."""
    return Origin(name=cluster.name) if cluster.name else cluster


def _earlier_records(destination: Destination, parcel: Parcel) -> list[BackupRecord]:
    cluster = _by_name(parcel.cluster)
    records = (backup.record for backup in examine(destination).backups if cluster.whose(backup.origin) is Whose.OWN)
    earlier = (record for record in records if record is not None and record.file != parcel.record.file)
    return sorted(earlier, key=lambda record: record.saved)


def _held_backups(destination: Destination) -> list[str]:
    names = {blob.name for blob in destination.store.list(PREFIX)}
    return sorted(name for name in names if name + HOLD_SUFFIX in names)


def _release_accepted(destination: Destination, records: list[BackupRecord], saved: SavedState) -> None:
    held = _held_backups(destination) if saved.fingerprint.recoveries else []
    for record in records:
        if record.file in held and is_accepted(saved.fingerprint, digest_of(record), saved.max_key_loss):
            destination.store.delete(record.file + HOLD_SUFFIX)
