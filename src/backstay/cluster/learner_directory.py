"""Creates the data directory for a joining member, containing only a WAL with the member ID and cluster ID.

    DIR/member/snap/     empty
    DIR/member/wal/      CRC, metadata with both IDs, and a snapshot record at index 0 and term 0

etcd writes the same records when it joins a cluster. If the records already exist, etcd behaves as if its first start
had been interrupted. It ignores --initial-cluster and the related state and token flags, does not query the other
members, and receives all data from the leader.

`recover` writes these records in advance, which has two advantages (measured with etcd 3.5.35, 3.6.16 and 3.7.3):

* The manifest change that prevents etcd from bootstrapping a new cluster (see `host.bootstrap_guard_manifest`) can be
  made before the first start, which saves a restart.
* The member accepts requests immediately instead of after a seven-second delay.
"""

from pathlib import Path

from backstay.durable import Disk, durable_directory, make_parents, write_durable
from backstay.formats.data_directory import DIRECTORY_MODE, FILE_MODE, FIRST_SEGMENT, MEMBER, SNAP, WAL
from backstay.formats.wal import LogEncoder, SnapshotRecord
from backstay.text.values import ClusterId, MemberId


def write_joining_directory(
    directory: Path, log_directory: Path | None, member: MemberId, cluster: ClusterId, disk: Disk
) -> None:
    """Create the data directory for a joining member, placing the WAL in `log_directory` if it is given. Errors from
    `durable_directory` are propagated.
    """
    inside = log_directory is None or log_directory.is_relative_to(directory)
    make_parents(disk, directory)
    if log_directory is not None and not inside:
        make_parents(disk, log_directory)
        with durable_directory(disk, log_directory, mode=DIRECTORY_MODE) as temporary:
            _write_log(temporary, member, cluster, disk)
    with durable_directory(disk, directory, mode=DIRECTORY_MODE) as temporary:
        log = temporary / (log_directory.relative_to(directory) if log_directory and inside else Path(MEMBER, WAL))
        wanted = [temporary / MEMBER, temporary / MEMBER / SNAP]
        if inside:
            wanted += [ancestor for ancestor in (*reversed(log.parents), log) if temporary in ancestor.parents]
        for path in dict.fromkeys(wanted):
            disk.make_directory(path, DIRECTORY_MODE)
        if inside:
            _write_log(log, member, cluster, disk)
        for path in reversed(list(dict.fromkeys(wanted))):
            disk.sync_directory(path)


def _write_log(directory: Path, member: MemberId, cluster: ClusterId, disk: Disk) -> None:
    log = LogEncoder()
    content = log.crc() + log.metadata(member, cluster) + log.snapshot(SnapshotRecord(0, 0))
    write_durable(disk, directory / FIRST_SEGMENT, content, mode=FILE_MODE)
