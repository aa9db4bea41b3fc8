"""A recovery leaves its id in etcd's data. So the first backup after it can record it, whichever command and host have made it."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta

from backstay import errors
from backstay.formats.recovery_record import RecoveryRecord
from backstay.history.fingerprint import Fingerprint
from backstay.history.last_backups import LastBackup
from backstay.repository.lineage.catalogue import listed_manifests
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.record.entries import ROLLED_BACK, Entry, Kind
from backstay.repository.repository import Repository


def recovery_entries(
    repository: Repository, backup: Manifest, state: Fingerprint, remembered: Sequence[LastBackup]
) -> list[Entry]:
    """The recoveries that were made or undone since the last backup. `state` is that of the new `backup`."""
    made, undone = list[RecoveryRecord](), list[RecoveryRecord]()
    if remembered:
        before = remembered[-1].state
        made = state.recoveries_since(before)
        undone = [] if made else before.recoveries_since(state)  # a recovery from an older backup is not a rollback
    elif state.recoveries and backup.sequence == 1:
        # A new host begins a lineage after a recovery. In a new repository, that recovery may be years old.
        with contextlib.suppress(errors.BackstayError):
            if len(listed_manifests(repository, "")) > 1:
                made = [state.recoveries[-1]]
    entry = Entry(kind=Kind.RECOVERY, time=backup.time)
    return [
        *(_with_discarded(replace(entry, subject=recovery.member), recovery) for recovery in made),
        *(replace(entry, result=ROLLED_BACK, subject=recovery.member) for recovery in undone),
    ]


def _with_discarded(entry: Entry, recovery: RecoveryRecord) -> Entry:
    try:
        begin = datetime.fromisoformat(recovery.source_time)
        end = None if recovery.lost_seconds is None else begin + timedelta(seconds=recovery.lost_seconds)
    except ValueError, OverflowError:  # the time is empty if nothing was discarded
        return entry
    return replace(entry, restored=begin, last_discarded=end)
