"""Write the restored directories under temporary names, verify them and then rename them to their final names.

    DIR/          0700
      member/     0700
        snap/     0700    db (0600): the rebuilt database; TERM-N.snap (0600): the Raft snapshot
        wal/      0700    0000000000000000-0000000000000000.wal (0600): the new WAL

Directories that share a parent are published together. An error does not leave an incomplete data directory behind.
"""

from pathlib import Path

from backstay.durable import Disk, DurableFile, durable_directory, make_parents, require_room, translated, write_durable
from backstay.durable.nameless_file import DrillDisk
from backstay.formats import raft_snapshot
from backstay.formats.membership import Member
from backstay.formats.raft_snapshot import RaftSnapshot, RaftSnapshotName, V2Store
from backstay.runtime import file_status
from backstay.snapshot.opened import OpenedStore
from backstay.snapshot.restore.database import FILE_MODE, RestoreResult, convert_database, copy_database, write_database
from backstay.snapshot.restore.directories import DIRECTORY_MODE, appearing, fill_both, refuse_occupied_targets
from backstay.snapshot.restore.members import NewCluster
from backstay.snapshot.restore.plan import RestorePlan, Target
from backstay.snapshot.restore.records import LOG_TERM, keeps_records
from backstay.snapshot.restore.source_check import PendingDigest
from backstay.snapshot.restore.wal import write_log
from backstay.telemetry import Progress


def restore(
    store: OpenedStore,
    plan: RestorePlan,
    cluster: NewCluster,
    targets: tuple[Target, ...],
    *,
    disk: Disk,
    progress: Progress,
    parent: Path | None = None,
    digest: PendingDigest | None = None,
    spare: DurableFile | None = None,
) -> RestoreResult:
    """Restore the data directories in `targets` according to `plan`. They are moved into place only if the source's
    checksum (`digest`) is correct. To restore several members, pass their common directory as `parent`, which is then
    moved into place as a whole.

    If `store` is read from a temporary file on the target file system, pass that file as `spare`. Where possible, it is
    converted into the new database instead of being copied.

    Raises `RestoreUnproven` if a file differs from what was written. May also raise `TargetExists`, `TargetFull`,
    `TargetUnwritable` or `InputOutput`.
    """
    members = [(cluster.member(target.name), target) for target in targets]
    refuse_occupied_targets(targets, parent)
    filling = _Filling(disk, store, plan, cluster, progress, digest, spare if keeps_records(plan) else None)
    size, new_files = plan.needed_bytes, len(targets) - (filling.spare is not None)
    if isinstance(disk, DrillDisk) and new_files:
        disk.require_database(targets[0].directory.parent, size)
    else:
        require_room(parent or targets[0].directory, size * new_files, "the new database", largest_file_bytes=size)
    make_parents(disk, parent or targets[0].directory)
    if (log := targets[0].wal_directory) is not None and not log.absolute().is_relative_to(
        targets[0].directory.absolute()
    ):
        make_parents(disk, log)
    if parent is not None:
        with durable_directory(disk, parent, mode=DIRECTORY_MODE) as temporary:
            first, proven = None, None
            for member, target in members:
                own = temporary / target.directory.name
                disk.make_directory(own, DIRECTORY_MODE)
                proven = filling.fill(own, own / "member" / "wal", member, copy_of=first) or proven
                disk.sync_directory(own)
                first = first or own / "member" / "snap" / "db"
    else:
        ((member, target),) = members
        proven = _restore_one(filling, member, target, disk)
    assert proven is not None
    return proven


def _restore_one(filling: _Filling, member: Member, target: Target, disk: Disk) -> RestoreResult | None:
    """Write one member's data directory, with the WAL either inside it or in a separate directory."""
    wal_dir = target.wal_directory
    if wal_dir is not None and not wal_dir.absolute().is_relative_to(target.directory.absolute()):
        return fill_both(
            disk,
            target.directory,
            wal_dir,
            fill=lambda directory: filling.fill(directory, None, member),
            write_log=lambda log: write_log(disk, log, member, filling.cluster),
        )
    inside = Path("member", "wal")
    if wal_dir is not None:
        inside = wal_dir.absolute().relative_to(target.directory.absolute())
    with appearing(disk, target.directory) as temporary:
        return filling.fill(temporary, temporary / inside, member)


class _Filling:
    """A writer that populates a member's temporary data directory."""

    def __init__(
        self,
        disk: Disk,
        store: OpenedStore,
        plan: RestorePlan,
        cluster: NewCluster,
        progress: Progress,
        digest: PendingDigest | None,
        spare: DurableFile | None,
    ) -> None:
        self._disk = disk
        self._store = store
        self._plan = plan
        self.cluster = cluster
        self._progress = progress
        self._digest = digest
        self.spare = spare

    def fill(
        self, directory: Path, wal_dir: Path | None, member: Member, *, copy_of: Path | None = None
    ) -> RestoreResult | None:
        """Write the database and any WAL under `directory`. With `copy_of`, copy that database instead of building one,
        and return None.
        """
        member_directory = directory / "member"
        snap = member_directory / "snap"
        self._make(member_directory)
        self._make(snap)
        proven = None
        if copy_of is None:
            proven = self._write_database(snap / "db")
        else:
            copy_database(self._disk, copy_of, snap / "db", self._progress)
        self._write_raft_snapshot(snap)
        if wal_dir is not None:
            missing = [
                parent
                for parent in (wal_dir, *wal_dir.parents)
                if parent.is_relative_to(directory) and not file_status.exists(parent)
            ]
            for ancestor in reversed(missing):
                self._make(ancestor)
            write_log(self._disk, wal_dir, member, self.cluster)
            for ancestor in missing[1:]:
                self._disk.sync_directory(ancestor)
        self._disk.sync_directory(member_directory)
        return proven

    def _write_database(self, path: Path) -> RestoreResult:
        disk, progress, digest, content = (
            self._disk,
            self._progress,
            self._digest,
            (self._store, self._plan, self.cluster),
        )
        if self.spare is not None and digest is not None:
            return convert_database(disk, path, self.spare, *content, progress=progress, digest=digest)
        return write_database(disk, path, *content, progress=progress, digest=digest)

    def _write_raft_snapshot(self, directory: Path) -> None:
        """Write the Raft snapshot file, which etcd 3.6 and earlier read at startup."""
        members = self.cluster.members
        store = raft_snapshot.encode_v2_store(V2Store(members, self.cluster.removed))
        content = raft_snapshot.encode_file(RaftSnapshot(LOG_TERM, len(members), self.cluster.conf_state, store))
        write_durable(self._disk, directory / str(RaftSnapshotName(LOG_TERM, len(members))), content, mode=FILE_MODE)

    def _make(self, path: Path) -> None:
        with translated(path):
            self._disk.make_directory(path, DIRECTORY_MODE)
