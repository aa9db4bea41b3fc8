"""Compares a new backup with the end of this host's archive: etcd may have gone back to a state after the last backup.

It is the follower's proof (`continuity`), with a snapshot in the place of a watch. `history.break_check` holds the last backup.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import takewhile
from pathlib import Path

from backstay import errors
from backstay.backups.archive.continuity import OtherHistoryError, require_reached, require_same
from backstay.backups.archive.root_backup import End, end_of
from backstay.backups.archive.spool import Spool
from backstay.repository.records import record_of
from backstay.repository.repository import Repository
from backstay.runtime import file_status
from backstay.snapshot.opened import OpenedStore


def archived_end(directory: Path, repository: Repository, backup: str) -> End | None:
    """The last change after `backup` in the spool at `directory`; None if it has none that can be read."""
    if not file_status.is_dir(directory):
        return None
    try:
        spool = Spool(directory, repository)
        following = [entry for entry in spool.entries() if f"{entry.lineage}-{entry.root}" == backup]
        with_records = [entry for entry in following if entry.start < entry.end]
        if not with_records:
            return None
        last = with_records[-1]
        return end_of(last.end, spool.open(last).reader.records())
    except errors.BackstayError:  # a damaged spool must not prevent the backup
        return None


def missing_change(end: End, snapshot: OpenedStore, newest_revision: Callable[[], int | None]) -> str:
    """The evidence that the etcd of `snapshot` has left the history that ends with `end`; empty if nothing proves that."""
    try:
        if snapshot.revision < end.revision:
            # The archive may have gone on since the snapshot, so only etcd can tell.
            if (newest := newest_revision()) is not None:
                require_reached(newest, end)
        elif snapshot.compact_revision < end.revision:
            records = (record_of(*element) for element in snapshot.elements(end.revision))
            require_same(list(takewhile(lambda record: record.main == end.revision, records)), end)
    except OtherHistoryError as problem:
        return str(problem)
    return ""
