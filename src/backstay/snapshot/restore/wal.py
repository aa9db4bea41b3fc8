"""Write the initial WAL of a restored member. It is a single file, not preallocated, that lists the N members of the
new cluster.

The file contains these records, in order:

* a checksum and the metadata
* a snapshot record at index 0 and term 0
* one configuration change per member
* the hard state
* a snapshot record at index N and term 1

The last record makes etcd send the database to members that join later. Without it, they would receive only the WAL
entries, which do not contain the restored keys, and would silently be missing all of those keys.
"""

from pathlib import Path

from backstay import errors
from backstay.durable import Disk, durable_file
from backstay.formats import raft
from backstay.formats.membership import Member
from backstay.formats.raft import ConfChange, ConfChangeType, EntryType, HardState, LogEntry
from backstay.formats.wal import LogEncoder, Segment, SegmentName, SnapshotRecord, read_log
from backstay.snapshot.restore.database import FILE_MODE, mapped
from backstay.snapshot.restore.members import NewCluster
from backstay.snapshot.restore.records import LOG_TERM

LOG_NAME = str(SegmentName(0, 0))


def write_log(disk: Disk, directory: Path, member: Member, cluster: NewCluster) -> None:
    """Write the initial WAL of `member` to `directory`, and read it back to verify it."""
    path = directory / LOG_NAME
    wanted = new_log(member, cluster)
    with durable_file(disk, path, mode=FILE_MODE) as file:
        file.write([wanted])
        with mapped(file) as written:
            _prove_log(written[:], wanted, path)


def new_log(member: Member, cluster: NewCluster) -> bytes:
    """Encode the initial WAL for `member` of a new cluster."""
    log = LogEncoder()
    frames = [log.crc(), log.metadata(member.id, cluster.id), log.snapshot(SnapshotRecord(0, 0))]
    for index, new_member in enumerate(cluster.members, start=1):
        change = raft.encode_conf_change(ConfChange(ConfChangeType.ADD_NODE, new_member.id, new_member))
        frames.append(log.entry(LogEntry(LOG_TERM, index, EntryType.CONF_CHANGE, change)))
    # Every member's WAL records a vote for the same member, as if that member had won the election in term 1.
    frames.append(log.state(HardState(LOG_TERM, cluster.members[0].id, len(cluster.members))))
    frames.append(log.snapshot(SnapshotRecord(len(cluster.members), LOG_TERM, cluster.conf_state)))
    return b"".join(frames)


def _prove_log(written: bytes, wanted: bytes, path: Path) -> None:
    log = read_log([Segment(LOG_NAME, written)])
    if written != wanted or log.findings or log.torn:
        raise errors.RestoreUnproven("the new WAL on disk differs from what backstay wrote", where=str(path))
