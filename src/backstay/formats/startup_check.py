"""Checks that the database, WAL and Raft snapshots in a data directory are consistent enough for etcd to start.

Even if all three are intact, etcd may fail if they are from different points in time. This happens when a disk loses
acknowledged writes in a power failure, or when the database is replaced with an older copy (etcd-files section 7). This
module does no I/O.

    Raft snapshot at 1500    database has entries up to 900     panic: failed to recover v3 backend from snapshot
    WAL ends at 1500         database has entries up to 1620    accepts writes and loses them, or never becomes ready
    Raft snapshot at 1500    database has entries up to 1620    starts
"""

from collections.abc import Collection, Iterator

from backstay.errors.findings import Finding, Severity
from backstay.findings.etcd_files import DATABASE_BEHIND_SNAPSHOT, LOG_ENDS_EARLY
from backstay.formats.data_directory import received_database_name
from backstay.formats.raft_snapshot import RaftSnapshot
from backstay.formats.wal import Log


def check_start(
    consistent_index: int, log: Log, whole: Collection[RaftSnapshot], received: Collection[int]
) -> Iterator[Finding]:
    """Yield findings for inconsistencies between the database, WAL and Raft snapshots that prevent etcd from starting
    correctly.

    `consistent_index` is the last entry applied to the database. The intact Raft snapshots are passed in `whole`.
    `received` lists, by Raft index, the database files that etcd has received from a leader but not yet installed.
    """
    records = {(snapshot.term, snapshot.index) for snapshot in log.usable_snapshots if snapshot.index}
    # etcd 3.7 uses only the snapshot records in the WAL. Older releases also require the matching `.snap` file.
    of_files = {(snapshot.term, snapshot.index) for snapshot in whole} & records
    newest = max((index for _, index in of_files or records), default=0)
    if consistent_index and newest > consistent_index and newest not in received:
        yield DATABASE_BEHIND_SNAPSHOT.at(
            "member/snap/db",
            f"the database (at WAL entry {consistent_index}) is behind the latest Raft snapshot (at entry {newest}), "
            f"and the snapshot's database file {received_database_name(newest)} is missing",
        )
    last = max([log.last_index, *(snapshot.index for snapshot in log.snapshots)])
    if consistent_index > last and not any(finding.severity is Severity.ERROR for finding in log.findings):
        evidence = f"the database contains entries up to {consistent_index}, but the WAL ends at entry {last}"
        yield LOG_ENDS_EARLY.at("log", evidence)
