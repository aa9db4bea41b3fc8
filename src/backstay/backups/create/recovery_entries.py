"""Add recoveries to the audit log. A recovery writes its ID into etcd's data, so the next backup can log it regardless
of which command or host performed it.
"""

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta

from backstay import errors
from backstay.formats.recovery_record import RecoveryRecord
from backstay.history.fingerprint import Fingerprint
from backstay.history.last_backups import LastBackup
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.record.entries import Entry, Kind
from backstay.repository.record.segments import read_record
from backstay.repository.repository import Repository


def recovery_entries(
    repository: Repository, backup: Manifest, state: Fingerprint, remembered: Sequence[LastBackup]
) -> list[Entry]:
    """Return an audit log entry for each recovery since the last backup that has not been logged yet. The recoveries
    are read from the summary of the new backup's data (`state`).

    Rollbacks cannot be detected here. A rollback removes the recovery's ID from etcd's data, but so does reverting a
    machine. `recover --rollback` therefore writes its own entry.
    """
    if remembered:
        made = state.recoveries_since(remembered[-1].state)
    else:
        # Without an earlier backup, this host cannot determine which recoveries are new. After a recovery, a new host's
        # first backup starts a new backup chain, so log the last recovery only in that case.
        made = list(state.recoveries[-1:]) if backup.sequence == 1 else []
    if not made:
        return []
    try:
        earlier = read_record(repository, backup.cluster).entries
    except errors.BackstayError:
        return []
    if not remembered and not earlier:
        return []  # Log nothing. The cluster is new to this repository, so its recovery could be years old.
    recorded = {entry.subject for entry in earlier if entry.kind is Kind.RECOVERY}
    entry = Entry(kind=Kind.RECOVERY, time=backup.time)
    return [_with_discarded(replace(entry, subject=one.member), one) for one in made if one.member not in recorded]


def _with_discarded(entry: Entry, recovery: RecoveryRecord) -> Entry:
    try:
        begin = datetime.fromisoformat(recovery.source_time)
        end = None if recovery.lost_seconds is None else begin + timedelta(seconds=recovery.lost_seconds)
    except ValueError, OverflowError:
        # `source_time` is empty, and so cannot be parsed, if the recovery discarded no writes.
        return entry
    return replace(entry, restored=begin, last_discarded=end)
