"""Verify that etcd's revision history is a continuation of the change archive.

Comparing revision numbers is not enough, because a restored etcd has the same address and IDs and reuses the same
revision numbers. Each new watch therefore starts at the last known revision, which etcd must resend byte for byte.
"""

from collections.abc import Sequence

from backstay.backups.archive.root_backup import End, hash_of
from backstay.repository.records import StoredRecord


class HistoryEndsError(Exception):
    """Raised when archiving cannot continue from its last revision and a new backup is required."""


class OtherHistoryError(HistoryEndsError):
    """Raised when etcd's revision history has diverged from the change archive because etcd was restored or lost
    writes. The next backup starts a new lineage.
    """


class ForkError(HistoryEndsError):
    """Raised when the repository contains archive batches that the local spool does not continue, because the host was
    reverted or lost its spool.

    This does not necessarily mean that etcd lost data. The next backup checks that by comparing its snapshot with these
    batches.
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
    """Raise `OtherHistoryError` unless the records that etcd `sent` match the archived records of `end`, allowing for
    records removed by compaction.
    """
    if (not sent and not end.is_deletion) or not end.hashes.issuperset(map(hash_of, sent)):
        raise OtherHistoryError(
            f"the content of revision {end.revision} has changed, so etcd was restored or has lost writes"
        )
