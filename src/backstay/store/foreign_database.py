"""Detects a database file that does not belong to the WAL in the same data directory, before the WAL is replayed onto it."""

from backstay.errors import FormatError
from backstay.formats import wal
from backstay.formats.raft import EntryType
from backstay.formats.wal import Log
from backstay.store.overlap import applied_indexes, compare
from backstay.store.state import EMPTY_STORE, StoreState

NEXT_STEP_IF_FOREIGN = (
    "restore a backup of this cluster and replay this WAL on top of it with `backstay snapshot restore BACKUP "
    "--roll-forward DIR --data-dir NEW`. If you copied the database file into this directory from a backup, restore "
    "that backup instead"
)

_MANY_WRITES = 16
"""The number of unexplained WAL writes at which a database with no matching writes is treated as unrelated. A few
missing writes could be requests that etcd rejected, because leases or users were different at the time.
"""


def why_foreign(state: StoreState, log: Log) -> str | None:
    """Check the database against the WAL entries that it should already contain. Return a description of the mismatch,
    or None if none is found.

    `state` must hold the database before any later entries are replayed, and its key index must include the keys in
    `log.earlier`.

    The two are assumed to belong together unless there is evidence against it, because they were found in the same
    directory. Rolling a backup forward is stricter and requires positive evidence of a match.
    """
    if not log.earlier or log.earlier[-1].index != state.consistent_index:
        return None
    if _is_restored_into_new_cluster(state, log):
        return "the database was created by a restore, but the WAL comes from a cluster that was started with no data"
    reasons = []
    for applied in applied_indexes(state):
        entries = (
            entry for entry in reversed(log.earlier) if entry.index <= applied and entry.kind is EntryType.NORMAL
        )
        later = (entry.data for entry in log.entries if entry.kind is EntryType.NORMAL)
        try:
            overlap = compare(state, ((entry.index, entry.data) for entry in entries), later)
        except FormatError:
            return None  # The corruption is reported later, when the records are read.
        if overlap.contradiction:
            reasons.append(overlap.contradiction)
        elif not overlap.confirmed and overlap.unexplained >= _MANY_WRITES:
            reasons.append(
                f"the database does not contain any of the last {overlap.unexplained} writes that should already have "
                "been applied to it"
            )
        else:
            return None
    return f"the database is corrupt or was copied from another cluster: {reasons[0]}"


def _is_restored_into_new_cluster(state: StoreState, log: Log) -> bool:
    """Check whether an existing database appears to have been copied into the data directory of a new cluster. Such a
    database already contains data although it has not applied the cluster's first leader election, and the WAL shows no
    sign of a restore.

    Other tools may create such a directory on purpose. It stops matching this check once etcd has run on it and applied
    the election's WAL entry.
    """
    has_only_members = log.earlier[0].index == 1 and all(entry.kind is not EntryType.NORMAL for entry in log.earlier)
    following = next((entry for entry in log.entries if entry.kind is EntryType.NORMAL), None)
    if not has_only_members or following is None or following.data:
        return False
    return state.revision > EMPTY_STORE and not wal.follows_a_restore(following.index - 1, log.snapshots)
