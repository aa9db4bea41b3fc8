"""Checks whether etcd can start on a data directory: database, log and raft snapshots together.

Pure. Even if each of the three is intact, etcd may fail if they are from different times. This happens if a disk lost
acknowledged writes in a power cut, or if somebody put back an older copy of the database (etcd-files section 7).

    raft snapshot at 1500    database has entries up to 900     panic: failed to recover v3 backend from snapshot
    log ends at 1500         database has entries up to 1620    takes writes and loses them, or never becomes ready
    raft snapshot at 1500    database has entries up to 1620    starts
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
    """The problems that stop etcd from starting although each part is intact.

    `consistent_index` is the last entry in the database, `whole` are the readable raft snapshots, and `received` are the raft
    indexes of databases that came from a leader and have not been used yet.
    """
    records = {(snapshot.term, snapshot.index) for snapshot in log.usable_snapshots if snapshot.index}
    # etcd 3.7 uses only the records in the log; older releases also need the .snap file of a record.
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
