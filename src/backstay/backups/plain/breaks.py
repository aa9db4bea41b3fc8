"""Compares a new plain backup with the last one of this host, as `backups.create.comparison` does in a repository.

The record of the new backup says what was found. The last backup before a break gets a hold: a file `NAME.hold` beside it, with the
reason. The hold is stored first, so a hold that a record names is missing only if somebody has removed it.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.plain.destination import (
    Destination,
    Holdings,
    comparison_at,
    examine,
    origin_at,
    releases_of,
    stored_backups,
    uncompared_files,
)
from backstay.backups.plain.file_names import HOLD_SUFFIX, PREFIX, RELEASE_SUFFIX, parse_name
from backstay.backups.plain.holds import PlainDeletionHolds, by_name, held_backups, read_hold
from backstay.backups.plain.metadata_file import BackupRecord, with_comparison
from backstay.backups.plain.origin import ANY, Origin
from backstay.backups.plain.upload import Parcel, bring
from backstay.durable import Disk
from backstay.durable.state_directory import StateDirectory
from backstay.errors.findings import Finding
from backstay.formats.break_kind import BreakKind
from backstay.formats.comparison import NOT_COMPARED, Outcome
from backstay.formats.hold_file import HoldFile, encode_hold_file
from backstay.formats.membership import Member
from backstay.history.breaks import (
    Break,
    deciding_recovery,
    ends_suspicion,
    find_break,
    find_fall,
    is_accepted,
    is_released_by_recovery,
    revert_break,
)
from backstay.history.chain import Measures, before_gaps, has_witness
from backstay.history.findings import Gap, forgetful_findings, uncompared_findings
from backstay.history.fingerprint import Fingerprint, file_digest
from backstay.history.holds import AFTER_UNHELD_BREAK, HISTORY_BREAK, settle_deletions
from backstay.history.key_loss import KeyCount
from backstay.history.last_backups import LastBackup, LastBackups, Memory, break_after_last
from backstay.history.proof import StoredBackup, before_breaks
from backstay.history.relation import Relation, compare
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.policy.plain_retention import Retention, Whose
from backstay.text.values import hex_id

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedState:
    """The state in a new plain backup, and the directory in which this host remembers it."""

    fingerprint: Fingerprint
    members: tuple[Member, ...]
    state_directory: Path | None
    max_key_loss: float
    endpoint: str = ""
    counts_elsewhere: Callable[[datetime], Iterable[KeyCount]] = lambda _: ()
    """Yields the counts of keys that the repositories of the cluster have recorded after a time."""


class StoredFile(NamedTuple):
    """`broken` is the break for which a backup was held. `failure` has prevented the comparison or a hold."""

    broken: Break | None
    failure: errors.BackstayError | None


def store_compared(
    destination: Destination,
    parcel: Parcel,
    saved: SavedState,
    *,
    now: datetime,
    retention: Retention,
    disk: Disk,
    verify_copy: bool = False,
) -> StoredFile:
    """Compare the backup with the one before it, and store it. Raises as `bring` does.

    If the comparison or a hold fails, the backup is stored all the same, and the next one tries again.
    """
    record, location = parcel.record, destination.store.location
    cluster = parcel.cluster.name or parcel.cluster.cluster
    host = LastBackups(saved.state_directory, cluster, location, disk) if saved.state_directory and cluster else None
    known = host.read()[-1:] if host is not None and record.assessment.is_stale else []
    if any(compare(saved.fingerprint, last.fingerprint()) is Relation.BEHIND for last in known):
        bring(
            destination, parcel, now, retention, verify_copy=verify_copy
        )  # its member is behind, and etcd has lost nothing
        destination.store.put(record.file + RELEASE_SUFFIX, b"an earlier backup has all its data\n")
        return StoredFile(None, None)
    memory, comparison, broken, failure = Memory(), NOT_COMPARED, None, None
    held: tuple[str, ...] = ()
    new = LastBackup(
        id=digest_of(record),
        name=record.file,
        cluster=cluster,
        location=location,
        time=record.saved.replace(microsecond=0),
        members=saved.members,
        state=saved.fingerprint,
        endpoint=saved.endpoint,
        is_extra=record.is_extra,
    )
    try:
        memory = Memory() if host is None else _finish_interrupted(host, destination)
        previous, broken, held = _hold_before_break(destination, parcel, saved, memory, host)
        is_break = bool(previous and broken)
        if broken is None and memory.is_outdated:
            broken, held = _hold_before_unremembered_fall(destination, parcel, saved, previous)
    except errors.BackstayError as problem:
        failure = problem
    if host is not None and failure is None:
        found = memory.comparison(previous, is_break=is_break, seed=f"{saved.state_directory} {record}")
        new = replace(new, series=found.series, number=found.number)
        with _only_logged():
            host.begin(new)
            comparison = found
    keys = new.recorded_keys(is_break=broken is not None)
    parcel = replace(parcel, record_bytes=with_comparison(parcel.record_bytes, comparison, held, keys))
    bring(destination, parcel, now, retention, verify_copy=verify_copy)
    if host is not None and saved.state_directory is not None and comparison.series:
        with _only_logged():
            absent = LastBackups(StateDirectory(saved.state_directory).absent_disks, cluster, location, disk)
            _compare_across_disks(destination, absent, memory, saved)
        with _only_logged():
            settle_deletions(PlainDeletionHolds(destination, parcel.cluster), host, new, saved.max_key_loss)
        with _only_logged():
            host.add(replace(new, time=now), _continued(memory, comparison.outcome))
    return StoredFile(broken if held else None, failure)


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
    """The files of the series of the `known` backups, and those without a series. No older record is read."""
    first = min(backup.name for backup in known)
    for blob in reversed(destination.store.list(PREFIX)):
        parsed = parse_name(blob.name)
        if parsed is not None and not parsed.is_record and blob.name >= first:
            comparison = comparison_at(destination, blob.name).comparison
            if comparison is not None and comparison.series in (known[0].next_series, ""):
                yield StoredBackup(blob.name, "", "", parsed.saved, comparison)


def _hold_before_break(
    destination: Destination, parcel: Parcel, saved: SavedState, memory: Memory, host: LastBackups | None
) -> tuple[str, Break | None, tuple[str, ...]]:
    """Returns the name of the backup with which the new one was compared, the break after it, and the backups that are held now."""
    state, limit = saved.fingerprint, saved.max_key_loss

    def counts_since(time: datetime) -> Iterator[KeyCount]:
        yield from stored_counts(destination, parcel.cluster, time)
        yield from host.counts_elsewhere(state, time) if host is not None else ()
        yield from saved.counts_elsewhere(time)

    last = next(reversed(memory.remembered), None)
    broken = None
    if last is not None:
        last, broken = break_after_last(state, memory.remembered, last.fingerprint(), limit, counts_since)
    previous = last.name if last is not None else ""
    if last is not None and broken is None and memory.forgotten is None and not state.recoveries:
        return previous, None, ()
    earlier = _earlier_records(destination, parcel)
    if memory.forgotten is not None:
        previous = memory.forgotten.id
        digest = next((digest_of(record) for record in earlier if record.file == previous), "")
        broken = revert_break(state, digest, previous, limit)
    elif last is None and earlier and state.revision < earlier[-1].revision:
        # Without a fingerprint, only a lower revision proves a break.
        broken = find_break(state, Fingerprint(revision=earlier[-1].revision), digest_of(earlier[-1]), limit)
    elif last is None and earlier:
        broken = _unremembered_fall(destination, earlier[-1], saved)
    _release_accepted(destination, earlier, saved, previous, memory.remembered)
    if broken is None or (memory.forgotten is not None and _has_witness(destination, parcel.cluster, previous, saved)):
        return previous, broken, ()
    names = _names_of_undone(memory.remembered, state)
    reported = _reported(destination, by_name(parcel.cluster), is_reverted=broken.kind is BreakKind.REVERTED)
    if previous not in reported:
        names |= {previous, *(record.file for record in earlier[-1:])}
    else:
        names |= {previous}.intersection(held_backups(destination))  # a killed run may have stored this hold
        if broken.has_left_history:  # the known break does not explain that etcd is behind a backup made since
            names |= {record.file for record in earlier[-1:] if record.revision > state.revision} - reported
    held = tuple(record.file for record in earlier if record.file in names)
    for name in held:
        _put_hold(destination, name, broken)
    return previous, broken, held


def _unremembered_fall(destination: Destination, record: BackupRecord, saved: SavedState) -> Break | None:
    """The loss of keys since a file that was made without a memory. It expires without a proof, so nothing else would keep it."""
    if is_accepted(saved.fingerprint, digest_of(record), saved.max_key_loss):
        return None
    recorded = comparison_at(destination, record.file)
    if recorded.comparison is None or recorded.comparison.outcome is not Outcome.NOT_COMPARED:
        return None
    return find_fall(saved.fingerprint, recorded.keys, saved.max_key_loss)


def _hold_before_unremembered_fall(
    destination: Destination, parcel: Parcel, saved: SavedState, compared: str
) -> tuple[Break | None, tuple[str, ...]]:
    """Hold the last file if keys are gone that the older, `compared` one never had. Returns the break, and what is held."""
    for last in _earlier_records(destination, parcel)[-1:]:
        if last.file != compared and (broken := _unremembered_fall(destination, last, saved)):
            _put_hold(destination, last.file, broken)
            return broken, (last.file,)
    return None, ()


def stored_counts(destination: Destination, cluster: Origin, since: datetime) -> Iterator[KeyCount]:
    """The counts of keys in the backups of `cluster` after `since`, by all hosts. Raises the errors of the storage."""
    for backup in examine(destination, cluster).backups:
        if backup.file.whose is Whose.OWN and backup.file.saved > since and backup.recorded.keys is not None:
            yield KeyCount(backup.file.saved, backup.recorded.keys)


def _has_witness(destination: Destination, cluster: Origin, forgotten: str, saved: SavedState) -> bool:
    files = examine(destination, cluster).backups
    ahead = {one.file.name for one in files if one.record is None or one.record.revision > saved.fingerprint.revision}
    return has_witness(stored_backups(files), forgotten, saved.members, lambda witness: witness.id in ahead)


def files_before_gaps(holdings: Holdings, cluster: Origin, remembered: Sequence[LastBackup] = ()) -> list[str]:
    """The names of the backups of `cluster` that nothing was compared with, as `points_before_gaps`."""
    own = {one.file.name: one for one in holdings.backups if by_name(cluster).whose(one.origin) is not Whose.ANOTHER}
    held = {name for name, backup in own.items() if backup.file.is_held}
    waiting = uncompared_files(holdings.backups, holdings.released) - held - {backup.name for backup in remembered}

    def is_successor(later: StoredBackup, last: StoredBackup) -> bool:
        """Files have no signer, so the member from which a backup was taken stands for its host."""
        new, old = own[later.id].origin, own[last.id].origin
        if new.cluster == old.cluster:
            return new.members == old.members
        record = own[last.id].record
        recoveries = (recovery for backup in remembered[-1:] for recovery in backup.state.recoveries)
        return record is None or not any(recovery.covers(digest_of(record)) for recovery in recoveries)

    def time_of_deleted(name: str, _: StoredBackup) -> datetime | None:
        return parsed.saved if (parsed := parse_name(name)) is not None else None

    backups = stored_backups(own.values())
    return [one.id for one in before_gaps(backups, waiting, is_successor=is_successor, time_of_deleted=time_of_deleted)]


def gap_findings(
    holdings: Holdings, name: str, cluster: Origin, remembered: Sequence[LastBackup], max_key_loss: float = MAX_KEY_LOSS
) -> tuple[Finding, ...]:
    """A finding for each of the `files_before_gaps` with a sign of loss, and one if the host keeps no memory.

    `name` is the destination for people.
    """
    own = {one.file.name: one for one in holdings.backups if by_name(cluster).whose(one.origin) is not Whose.ANOTHER}
    backups = stored_backups(own.values())
    measures = {
        file: Measures(keys=one.recorded.keys, revision=one.record.revision, cluster_id=one.origin.cluster)
        for file, one in own.items()
        if one.record is not None
    }
    certain = (one for one in own.values() if by_name(cluster).whose(one.origin) is Whose.OWN)
    findings = forgetful_findings(name, stored_backups(certain))
    before = files_before_gaps(holdings, cluster, remembered)
    gaps = (
        Gap(last, source=last.id, release=f"create the empty file {last.id}{RELEASE_SUFFIX} beside it", is_plain=True)
        for last in backups
        if last.id in before
    )
    return (*findings, *uncompared_findings(name, gaps, backups, measures, max_key_loss))


def is_held_on_suspicion(destination: Destination, backup: str) -> bool:
    """Whether the hold of `backup` rests only on the number of keys. Raises the errors of the storage."""
    hold = read_hold(destination, backup)
    return hold.is_suspicion or hold.has_most_keys_back


def _reported(destination: Destination, cluster: Origin, *, is_reverted: bool) -> set[str]:
    """The backups after which a stored backup has found a break, or which a person has released."""
    holdings = examine(destination, cluster)
    held = {name for backup in holdings.backups for name in backup.recorded.held}
    return {*holdings.released, *(held if is_reverted else before_breaks(stored_backups(holdings.backups), held))}


def compare_renamed(destination: Destination, former: LastBackup, saved: SavedState) -> None:
    """Compare a new backup with the last one under a `former` name of its cluster, once. Raises the errors of the storage."""
    if not _exists(destination, former.name) or _exists(destination, former.name + RELEASE_SUFFIX):
        return
    if broken := find_break(saved.fingerprint, former.fingerprint(), former.id, saved.max_key_loss):
        _put_hold(destination, former.name, broken)
    destination.store.put(former.name + RELEASE_SUFFIX, b"this backup may expire, unless it has a hold\n")


def _put_hold(destination: Destination, name: str, broken: Break) -> None:
    with contextlib.suppress(errors.BlobExists):
        destination.store.put(name + HOLD_SUFFIX, encode_hold_file(HoldFile.of_break(broken.kind, broken.evidence)))


def released_files(destination: Destination, cluster: Origin = ANY) -> frozenset[str]:
    """The names of the backups that a person has given up, as `released_backups`. Raises the errors of the storage."""
    holdings = examine(destination, cluster)
    releases = releases_of(holdings.backups, holdings.released)
    accepted = before_breaks(stored_backups(holdings.backups), releases.breaks).union(releases.backups)
    return frozenset(accepted.difference(held_backups(destination)))


def revert_findings(destination: Destination, name: str, host: LastBackups) -> list[Finding]:
    """A finding if `host` was reverted, and has made no backup since. Raises the errors of the storage."""
    memory = host.recall(partial(_own_files_since, destination))
    forgotten = memory.forgotten
    if forgotten is None or forgotten.id in {
        *held_backups(destination),
        *_reported(destination, ANY, is_reverted=True),
    }:
        return []
    backups = stored_backups(examine(destination).backups)
    if any(has_witness(backups, forgotten.id, last.members) for last in memory.remembered[-1:]):
        return []
    evidence = f"after the backup {forgotten.id}, {BreakKind.REVERTED.value}; the next backup holds it"
    return [HISTORY_BREAK.at(name, evidence, remedy=AFTER_UNHELD_BREAK)]


def digest_of(record: BackupRecord) -> str:
    """The digest by which a recovery names this backup."""
    return file_digest(record.file, record.size, record.revision)


def _names_of_undone(remembered: Sequence[LastBackup], state: Fingerprint) -> set[str]:
    """The backups from before earlier breaks whose recovery was rolled back."""
    undone = remembered[-1].state.recoveries_since(state) if remembered else []
    return {backup.name for backup in remembered[:-1] if any(recovery.covers(backup.id) for recovery in undone)}


def _earlier_records(destination: Destination, parcel: Parcel) -> list[BackupRecord]:
    cluster = by_name(parcel.cluster)
    records = (backup.record for backup in examine(destination).backups if cluster.whose(backup.origin) is Whose.OWN)
    earlier = (record for record in records if record is not None and record.file != parcel.record.file)
    return sorted(earlier, key=lambda record: record.saved)


def _release_accepted(
    destination: Destination,
    records: list[BackupRecord],
    saved: SavedState,
    previous: str,
    remembered: Sequence[LastBackup],
) -> None:
    """End the holds about which a recovery has decided, and release the uncompared backups that it has compared or named.

    A host that remembers no backup of the same cluster from before the recovery may be a spare machine, and ends no hold.
    """
    state, limit = saved.fingerprint, saved.max_key_loss
    if not state.recoveries:
        return
    digests = {record.file: digest_of(record) for record in records}

    def is_new_host(name: str) -> bool:
        recovery, saved_from = deciding_recovery(state, digests[name]), origin_at(destination, name).members
        before = (backup for backup in remembered if recovery in state.recoveries_since(backup.state))
        return not any(one.name == name or saved_from & {hex_id(member.id) for member in one.members} for one in before)

    def is_settled(held: str) -> bool:
        if is_new_host(held):
            return False
        if not is_held_on_suspicion(destination, held):
            return is_accepted(state, digests[held], limit)
        own = (backup.fingerprint() for backup in remembered if backup.name == held)
        return ends_suspicion(state, digests[held], next(own, None), limit)

    for name in filter(is_settled, digests.keys() & held_backups(destination)):
        destination.store.delete(name + HOLD_SUFFIX)
    if all(state.recoveries_since(last.state) for last in remembered[-1:]):
        holdings = examine(destination)
        for name in digests.keys() & uncompared_files(holdings.backups, holdings.released) - {previous}:
            if is_released_by_recovery(state, digests[name], limit, is_new_host=is_new_host(name)):
                with contextlib.suppress(errors.BlobExists):
                    destination.store.put(name + RELEASE_SUFFIX, b"a recovery has decided about this backup\n")
