"""Store a plain backup and check it for a history break using `history.break_check`. The result of the check is saved
in the backup's metadata file.
"""

import contextlib
import logging
from collections.abc import Collection
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.plain.destination import (
    Destination,
)
from backstay.backups.plain.file_names import RELEASE_SUFFIX
from backstay.backups.plain.holds import put_break_hold
from backstay.backups.plain.ledger import PlainLedger, digest_of
from backstay.backups.plain.metadata_file import with_comparison
from backstay.backups.plain.upload import Parcel, bring
from backstay.durable import Disk
from backstay.durable.state_directory import StateDirectory
from backstay.formats.membership import Member
from backstay.history.break_check import BreakCheck
from backstay.history.break_holds import hold_before_break
from backstay.history.breaks import (
    Break,
    find_break,
)
from backstay.history.fingerprint import Fingerprint
from backstay.history.key_loss import CountsSince
from backstay.history.last_backups import LastBackup, LastBackups, Memory
from backstay.history.ledger import Compared, ReleaseReason
from backstay.policy.plain_retention import Retention

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedState:
    """The information that this host records about a new plain backup: a summary of its data (fingerprint) and the
    cluster's members. It is stored under `state_directory`.
    """

    fingerprint: Fingerprint
    members: tuple[Member, ...]
    state_directory: Path | None
    max_key_loss: float
    endpoint: str = ""
    counts_elsewhere: CountsSince = lambda _: ()
    """A function that yields the key counts recorded by the cluster's other destinations after a given time."""


class StoredFile(NamedTuple):
    """The result of storing a backup. `broken` is the evidence to report if etcd appears to have lost data. `failure`
    is the error, if any, that prevented backstay from checking for data loss or placing a retention hold.
    """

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
    """Check for data loss by comparing the backup with the previous one, and then store the backup. Errors from storing
    it (see `bring`) are propagated.

    If the comparison fails or a retention hold cannot be placed, the backup is still stored and the next backup
    normally retries the check.
    """
    ledger = PlainLedger(destination, parcel.cluster)
    new = _describe(destination, parcel, saved)
    check = _break_check(ledger, new, saved, disk)
    found = Compared(new=new, memory=Memory())
    broken = failure = None
    try:
        if check is None:
            broken = hold_before_break(ledger, found, saved.max_key_loss)
        else:
            seed = f"{saved.state_directory} {parcel.record}"
            found = check.begin(new, seed=seed, may_be_ahead=lambda _: parcel.record.assessment.is_stale)
            broken = check.broken
    except errors.BackstayError as problem:
        failure = problem
    bring(destination, _with_result(parcel, found, ledger.held), now, retention, verify_copy=verify_copy)
    if check is not None and failure is None:
        check.finish(found, new.name, now)
        for finding in check.findings:
            _log.info("the next backup will be checked for data loss against an older backup: %s", finding.evidence)
    return StoredFile(broken, failure)


def _describe(destination: Destination, parcel: Parcel, saved: SavedState) -> LastBackup:
    record = parcel.record
    return LastBackup(
        id=digest_of(record),
        name=record.file,
        cluster=parcel.cluster.name or parcel.cluster.cluster,
        location=destination.store.location,
        time=record.saved.replace(microsecond=0),
        members=saved.members,
        state=saved.fingerprint,
        endpoint=saved.endpoint,
        is_extra=record.is_extra,
    )


def _break_check(ledger: PlainLedger, new: LastBackup, saved: SavedState, disk: Disk) -> BreakCheck | None:
    """Prepare the check for data loss since the previous backup. The check relies on this host's record of its earlier
    backups. Return None if no such record can be kept because the state directory or the cluster is unknown.
    """
    if saved.state_directory is None or not new.cluster:
        return None
    absent = LastBackups(StateDirectory(saved.state_directory).absent_disks, new.cluster, new.location, disk)
    return BreakCheck(
        ledger,
        LastBackups(saved.state_directory, new.cluster, new.location, disk),
        saved.max_key_loss,
        counts_elsewhere=saved.counts_elsewhere,
        compare_aside=partial(_compare_across_disks, ledger, absent, saved.max_key_loss),
    )


def _with_result(parcel: Parcel, found: Compared, held: Collection[str]) -> Parcel:
    if found.is_overtaken:  # The backup came from a lagging member, so its numbers do not reflect the cluster.
        return parcel
    keys = found.new.recorded_keys(is_break=bool(found.broken or held))
    record = with_comparison(parcel.record_bytes, found.comparison, tuple(sorted(held)), keys)
    return replace(parcel, record_bytes=record)


def _compare_across_disks(ledger: PlainLedger, absent: LastBackups, max_key_loss: float, found: Compared) -> None:
    """Check for data loss when several backup disks are used in rotation at the same mount point.

    A backup may expire only after a later backup has been compared with it. After a disk swap, however, the last backup
    is on a disk that is no longer mounted. A summary of its data (its fingerprint) is therefore saved in `absent`, and
    the comparison is made when that disk is mounted again. If an error occurs, the backup is kept.
    """
    if not found.comparison.series:
        return
    with contextlib.suppress(errors.BackstayError):
        for backup in absent.read():
            if _exists(ledger.destination, backup.name):
                earlier = backup.fingerprint()
                if earlier.keys is not None and not find_break(found.new.state, earlier, backup.id, max_key_loss):
                    ledger.release([backup.name], ReleaseReason.CONTINUED, found.new)
                absent.forget(backup)
        for last in found.memory.remembered[-1:]:
            if not _exists(ledger.destination, last.name):
                absent.add(replace(last, state=last.fingerprint()), None)


def _exists(destination: Destination, name: str) -> bool:
    try:
        destination.store.stat(name)
    except errors.BlobNotFound:
        return False
    return True


def compare_renamed(destination: Destination, former: LastBackup, saved: SavedState) -> None:
    """After a cluster has been renamed, check for data loss by comparing the new backup with the last backup taken
    under the former name. Does nothing if that comparison has already been made. Storage errors are propagated.
    """
    if not _exists(destination, former.name) or _exists(destination, former.name + RELEASE_SUFFIX):
        return
    if broken := find_break(saved.fingerprint, former.fingerprint(), former.id, saved.max_key_loss):
        put_break_hold(destination, former.name, broken)
    destination.store.put(former.name + RELEASE_SUFFIX, b"this backup may expire, unless it has a hold\n")
