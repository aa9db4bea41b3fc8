"""Compares a new plain backup with the last one of this host, as `backup.comparison` does in a repository.

The record of the new backup says what was found. The last backup before a break gets a hold: a file `NAME.hold` beside it, with the
reason. The hold is stored first, so a hold that a record names is missing only if somebody has removed it.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.durable import Disk
from backstay.errors.findings import Finding
from backstay.formats.comparison import NOT_COMPARED, Outcome
from backstay.formats.membership import Member
from backstay.history.breaks import Break, BreakKind, find_break, is_accepted, revert_break, with_previous_revision
from backstay.history.fingerprint import Fingerprint, file_digest
from backstay.history.last_backups import LastBackup, LastBackups, Memory
from backstay.history.proof import StoredBackup, before_breaks
from backstay.history.relation import may_continue
from backstay.policy.plain_retention import Retention, Whose
from backstay.repository.retention.break_holds import AFTER_UNHELD_BREAK, HISTORY_BREAK
from backstay.rotate.destination import (
    Destination,
    comparison_at,
    examine,
    origin_at,
    releases_of,
    stored_backups,
    uncompared_files,
)
from backstay.rotate.file_names import HOLD_SUFFIX, PREFIX, RELEASE_SUFFIX, parse_name
from backstay.rotate.metadata_file import BackupRecord, with_comparison
from backstay.rotate.origin import ANY, Origin
from backstay.rotate.upload import Parcel, bring

_log = logging.getLogger(__name__)
_ABSENT = "absent"


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedState:
    """The state in a new plain backup, and the directory in which this host remembers it."""

    fingerprint: Fingerprint
    members: tuple[Member, ...]
    state_directory: Path | None
    max_key_loss: float


def store_compared(
    destination: Destination,
    parcel: Parcel,
    saved: SavedState,
    *,
    now: datetime,
    retention: Retention,
    disk: Disk,
    verify_copy: bool = False,
) -> errors.BackstayError | None:
    """Compare the backup with the one before it, and store it. Raises as `bring` does.

    Returns the error that has prevented the comparison or a hold. The backup is stored all the same, and the next one tries again.
    """
    record, location = parcel.record, destination.store.location
    cluster = parcel.cluster.name or parcel.cluster.cluster
    host = LastBackups(saved.state_directory, cluster, location, disk) if saved.state_directory and cluster else None
    memory, comparison, failure = Memory(), NOT_COMPARED, None
    held: tuple[str, ...] = ()
    new = LastBackup(
        id=digest_of(record),
        name=record.file,
        cluster=cluster,
        location=location,
        time=record.saved.replace(microsecond=0),
        members=saved.members,
        state=saved.fingerprint,
    )
    try:
        memory = Memory() if host is None else _finish_interrupted(host, destination)
        previous, broken, held = _hold_before_break(destination, parcel, saved, memory)
    except errors.BackstayError as problem:
        failure = problem
    if host is not None and failure is None:
        found = memory.comparison(
            previous, is_break=bool(previous and broken), seed=f"{saved.state_directory} {record}"
        )
        new = replace(new, series=found.series, number=found.number)
        earlier = [backup.state for backup in memory.remembered]
        continues = bool(earlier) and may_continue(new.state, earlier[-1])
        new = replace(new, state=with_previous_revision(new.state, earlier, continues=continues))
        with _only_logged():
            host.begin(new)
            comparison = found
    parcel = replace(parcel, record_bytes=with_comparison(parcel.record_bytes, comparison, held))
    bring(destination, parcel, now, retention, verify_copy=verify_copy)
    if host is not None and saved.state_directory is not None and comparison.series:
        with _only_logged():
            absent = LastBackups(saved.state_directory / _ABSENT, cluster, location, disk)
            _compare_across_disks(destination, absent, memory, saved)
        with _only_logged():
            host.add(replace(new, time=now), _continued(memory, comparison.outcome))
    return failure


@contextlib.contextmanager
def _only_logged() -> Iterator[None]:
    try:
        yield
    except errors.BackstayError as problem:
        _log.info("the next backup will be compared with an older one: %s", problem)


def _compare_across_disks(destination: Destination, absent: LastBackups, memory: Memory, saved: SavedState) -> None:
    """Disks may take turns at one mount point. Then the last file on each of them lacks its proof, which is on the next disk.

    So the fingerprint of a file that is `absent` is kept, and is compared when the file is back.
    """
    for backup in absent.read():
        if _exists(destination, backup.name):
            earlier = backup.fingerprint()
            if earlier.keys is not None and not find_break(saved.fingerprint, earlier, backup.id, saved.max_key_loss):
                with contextlib.suppress(errors.BlobExists):
                    destination.store.put(backup.name + RELEASE_SUFFIX, b"a later backup has shown no break\n")
            absent.forget(backup)
    for last in memory.remembered[-1:]:
        if not _exists(destination, last.name):
            absent.add(replace(last, state=last.fingerprint()), None)


def _exists(destination: Destination, name: str) -> bool:
    try:
        destination.store.stat(name)
    except errors.BlobNotFound:
        return False
    return True


def _continued(memory: Memory, outcome: Outcome) -> LastBackup | None:
    return memory.remembered[-1] if memory.remembered and outcome is Outcome.CONTINUES else None


def _finish_interrupted(host: LastBackups, destination: Destination) -> Memory:
    """The memory of `host`, after it has remembered the backup of a killed run."""
    memory = host.recall(partial(_own_files_since, destination))
    if memory.interrupted is None or memory.later is None or memory.later.comparison is None:
        return memory
    interrupted = replace(memory.interrupted, state=memory.interrupted.fingerprint())
    host.add(interrupted, _continued(memory, memory.later.comparison.outcome))
    return Memory(host.read())


def _own_files_since(destination: Destination, known: Sequence[LastBackup]) -> Iterator[StoredBackup]:
    """The files of the series of the `known` backups. No older record is read."""
    first = min(backup.name for backup in known)
    for blob in reversed(destination.store.list(PREFIX)):
        parsed = parse_name(blob.name)
        if parsed is not None and not parsed.is_record and blob.name >= first:
            comparison = comparison_at(destination, blob.name).comparison
            if comparison is not None and comparison.series == known[0].next_series:
                yield StoredBackup(blob.name, "", "", parsed.saved, comparison)


def _hold_before_break(
    destination: Destination, parcel: Parcel, saved: SavedState, memory: Memory
) -> tuple[str, Break | None, tuple[str, ...]]:
    """Returns the name of the backup with which the new one was compared, the break after it, and the backups that are held now."""
    state, limit = saved.fingerprint, saved.max_key_loss
    last = next(reversed(memory.remembered), None)
    previous = last.name if last is not None else ""
    broken = find_break(state, last.fingerprint(), last.id, limit) if last is not None else None
    if last is not None and broken is None and memory.forgotten is None and not state.recoveries:
        return previous, None, ()
    earlier = _earlier_records(destination, parcel)
    if memory.forgotten is not None:
        previous = memory.forgotten.id
        digest = next((digest_of(record) for record in earlier if record.file == previous), "")
        broken = revert_break(state, digest, previous, limit)
    elif last is None and earlier and state.revision < earlier[-1].revision:
        # Without a fingerprint, only a lower revision shows a break.
        broken = find_break(state, Fingerprint(revision=earlier[-1].revision), digest_of(earlier[-1]), limit)
    is_new = last is None or bool(state.recoveries_since(last.state))
    _release_accepted(destination, earlier, saved, previous, is_new=is_new)
    if broken is None:
        return previous, None, ()
    names = _names_of_undone(memory.remembered, state)
    reported = _reported(destination, _by_name(parcel.cluster), is_reverted=broken.kind is BreakKind.REVERTED)
    if previous not in reported:
        names |= {previous, *(record.file for record in earlier[-1:])}
    else:
        names |= {previous}.intersection(_held_backups(destination))  # a killed run may have stored this hold
        if broken.has_left_history:  # the known break does not explain that etcd is behind a backup made since
            names |= {record.file for record in earlier[-1:] if record.revision > state.revision} - reported
    held = tuple(record.file for record in earlier if record.file in names)
    for name in held:
        with contextlib.suppress(errors.BlobExists):
            destination.store.put(name + HOLD_SUFFIX, f"after this backup, {broken}\n".encode())
    return previous, broken, held


def _reported(destination: Destination, cluster: Origin, *, is_reverted: bool) -> set[str]:
    """The backups after which a stored backup has found a break, or which a person has released."""
    holdings = examine(destination, cluster)
    held = {name for backup in holdings.backups for name in backup.recorded.held}
    return {*holdings.released, *(held if is_reverted else before_breaks(stored_backups(holdings.backups), held))}


def released_files(destination: Destination, cluster: Origin = ANY) -> frozenset[str]:
    """The names of the backups that a person has given up, as `released_backups`. Raises the errors of the storage."""
    holdings = examine(destination, cluster)
    releases = releases_of(holdings.backups, holdings.released)
    accepted = before_breaks(stored_backups(holdings.backups), releases.breaks).union(releases.backups)
    return frozenset(accepted.difference(_held_backups(destination)))


def revert_findings(destination: Destination, name: str, host: LastBackups) -> list[Finding]:
    """A finding if `host` was reverted, and has made no backup since. Raises the errors of the storage."""
    forgotten = host.recall(partial(_own_files_since, destination)).forgotten
    if forgotten is None or forgotten.id in {
        *_held_backups(destination),
        *_reported(destination, ANY, is_reverted=True),
    }:
        return []
    evidence = f"after the backup {forgotten.id}, {BreakKind.REVERTED.value}; the next backup holds it"
    return [HISTORY_BREAK.at(name, evidence, remedy=AFTER_UNHELD_BREAK)]


def break_findings(destination: Destination, name: str, cluster: Origin) -> list[Finding]:
    """A finding for each held backup of `cluster`. `name` is the destination for people. Raises the errors of the storage."""
    return [
        HISTORY_BREAK.at(
            name,
            f"the backup {backup} is held: after this backup, etcd was emptied, restored or reverted, or has lost more "
            "keys than `max_key_loss` allows",
            remedy="to get the data back, run `sudo backstay doctor` on etcd's host; if the change was intended, delete the file "
            f"{backup}{HOLD_SUFFIX} beside the backup",
        )
        for backup in _held_backups(destination)
        if _by_name(cluster).whose(origin_at(destination, backup)) is not Whose.ANOTHER
    ]


def digest_of(record: BackupRecord) -> str:
    """The digest by which a recovery names this backup."""
    return file_digest(record.file, record.size, record.revision)


def _names_of_undone(remembered: Sequence[LastBackup], state: Fingerprint) -> set[str]:
    """The backups from before earlier breaks whose recovery was rolled back."""
    undone = remembered[-1].state.recoveries_since(state) if remembered else []
    return {backup.name for backup in remembered[:-1] if any(recovery.covers(backup.id) for recovery in undone)}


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


def _release_accepted(
    destination: Destination, records: list[BackupRecord], saved: SavedState, previous: str, *, is_new: bool
) -> None:
    """End the holds about which a recovery has decided. If it `is_new`, also release the last backups of other hosts."""
    if not saved.fingerprint.recoveries:
        return
    decided = {
        record.file for record in records if is_accepted(saved.fingerprint, digest_of(record), saved.max_key_loss)
    }
    for name in decided.intersection(_held_backups(destination)):
        destination.store.delete(name + HOLD_SUFFIX)
    if is_new:
        holdings = examine(destination)
        for name in decided & uncompared_files(holdings.backups, holdings.released) - {previous}:
            with contextlib.suppress(errors.BlobExists):
                destination.store.put(name + RELEASE_SUFFIX, b"a recovery has decided about this backup\n")
