"""Verify that etcd's revision history is a continuation of the change archive.

Comparing revision numbers is not enough, because a restored etcd has the same address and IDs and reuses revision
numbers. Reading therefore resumes at the last known revision, which etcd must resend byte for byte.
"""

from collections.abc import Sequence

from backstay.backups.archive.root_backup import End, hash_of
from backstay.repository.records import StoredRecord


class HistoryEndsError(Exception):
    """Raised when archiving cannot continue from its last revision and a new backup is required."""


class OtherHistoryError(HistoryEndsError):
    """Raised when etcd's revision history no longer matches the change archive, because etcd was restored or lost
    writes. The next backup starts a new chain of backups (a lineage).
    """


class ForkError(HistoryEndsError):
    """Raised when the repository contains archived changes that this host has no record of. This happens if the host
    was reverted to an earlier state or lost its spool (the local directory of archive batches).

    It does not necessarily mean that etcd lost data. To find out, the next backup compares its snapshot with those
    archived changes.
    """

    def __init__(self) -> None:
        super().__init__("the repository contains archived changes that this host has no record of")


def require_reached(newest: int, end: End) -> None:
    """Raise `OtherHistoryError` if etcd's current revision `newest`, from a linearizable read, is lower than the
    archived revision `end`.
    """
    if newest < end.revision:
        raise OtherHistoryError(
            f"etcd is at revision {newest} but previously reached revision {end.revision}, so it was restored or has "
            "lost writes"
        )


def require_same(sent: Sequence[StoredRecord], end: End) -> None:
    """Raise `OtherHistoryError` if the records that etcd returned for the last archived revision (`sent`) differ from
    the archived ones (`end`). etcd may omit records that compaction has removed.
    """
    if (not sent and not end.is_deletion) or not end.hashes.issuperset(map(hash_of, sent)):
        raise OtherHistoryError(
            f"the content of revision {end.revision} has changed, so etcd was restored or has lost writes"
        )
