"""The proof that etcd continues the history that the archive has.

The revision number alone proves nothing: a restored etcd has the same address and ids, and continues with the same
numbers. So each new watch begins with the last known revision, which etcd must send again, byte for byte.
"""

from collections.abc import Sequence

from backstay.backups.archive.root_backup import End, hash_of
from backstay.repository.records import StoredRecord


class HistoryEndsError(Exception):
    """The archive cannot continue from its last revision. A new backup must be made."""


class OtherHistoryError(HistoryEndsError):
    """etcd has another history than the archive: etcd was restored, or has lost writes. The next backup begins a new lineage."""


class ForkError(HistoryEndsError):
    """The repository has batches that the spool does not continue, because the host was reverted or has lost its spool.

    That says nothing about etcd yet. The next backup compares its snapshot with these batches.
    """

    def __init__(self) -> None:
        super().__init__("the repository contains archived changes that this host has no record of")


def require_reached(newest: int, end: End) -> None:
    """Raise `OtherHistoryError` if `newest`, the result of a linearizable read, is older than `end`."""
    if newest < end.revision:
        raise OtherHistoryError(
            f"etcd is at revision {newest} but previously reached revision {end.revision}, so it was restored or has "
            "lost writes"
        )


def require_same(sent: Sequence[StoredRecord], end: End) -> None:
    """Raise `OtherHistoryError` unless `sent` are the records of `end`, or those that a compaction has left of them."""
    if (not sent and not end.is_deletion) or not end.hashes.issuperset(map(hash_of, sent)):
        raise OtherHistoryError(
            f"the content of revision {end.revision} has changed, so etcd was restored or has lost writes"
        )
