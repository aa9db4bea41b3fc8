"""A recovery leaves its id in etcd's data. So the first backup after it can record it, whichever command and host have made it."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

from backstay import errors
from backstay.history.fingerprint import Fingerprint
from backstay.history.last_backups import LastBackup
from backstay.repository.lineage.catalogue import listed_manifests
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.record.entries import OK, ROLLED_BACK, Entry, Kind
from backstay.repository.repository import Repository


def recovery_entries(
    repository: Repository, backup: Manifest, state: Fingerprint, remembered: Sequence[LastBackup]
) -> list[Entry]:
    """The recoveries that were made or undone since the last backup. `state` is that of the new `backup`."""
    results = {}
    if remembered:
        before = remembered[-1].state
        results = {recovery.member: OK for recovery in state.recoveries_since(before)}
        results |= {recovery.member: ROLLED_BACK for recovery in before.recoveries_since(state)}
    elif state.recoveries and backup.sequence == 1:
        # A new host begins a lineage after a recovery. In a new repository, that recovery may be years old.
        with contextlib.suppress(errors.BackstayError):
            if len(listed_manifests(repository, "")) > 1:
                results = {state.recoveries[-1].member: OK}
    return [
        Entry(kind=Kind.RECOVERY, time=backup.time, result=result, subject=member) for member, result in results.items()
    ]
