"""Implement `backstay restore`, which restores a backup to a snapshot file or to data directories.

The file is given its final name only after it has been written and read back. It ends with the SHA-256 trailer that
`etcdutl snapshot restore` and `backstay snapshot restore` require. Data directories are created by the same code as for
any snapshot, with the rebuilt file as their database.
"""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.restore.rebuild import Rebuilt, rebuilt_into
from backstay.crypto.object_encryption import ObjectClass
from backstay.durable import Disk, DurableFile, durable_file, require_room, temporary_file, translated
from backstay.durable.room import spare_memory
from backstay.repository.lineage.manifest import Manifest, PointFacts
from backstay.repository.repository import Entropy
from backstay.runtime.clock import Clock
from backstay.snapshot import restore as snapshot_restore
from backstay.snapshot.canonical import ReadBack
from backstay.snapshot.opened import OpenedStore, open_file
from backstay.snapshot.restore import Changes, NewCluster, RestorePlan, Target
from backstay.telemetry import Progress
from backstay.text.values import Revision
lazy from backstay.durable.nameless_file import DrillDisk
lazy from backstay.formats.hashkv import CURRENT_RULE
lazy from backstay.repository.points.native_records import spilled_bytes
lazy from backstay.repository.points.reader import PointReader
lazy from backstay.runtime import file_status, native
lazy from backstay.snapshot.inspect import Trailer, inspect
lazy from backstay.snapshot.opened.open import open_nameless
lazy from backstay.snapshot.version_gaps import compact_revision_without_gaps, describe_closed_gaps, write_without_gaps

FILE_MODE = 0o600


@dataclass(frozen=True, slots=True)
class DataDirOptions:
    """The options for restoring to data directories instead of a snapshot file. If `parent` is set, all targets are inside it."""

    cluster: NewCluster
    targets: tuple[Target, ...]
    changes: Changes = field(default_factory=Changes)
    parent: Path | None = None


@dataclass(frozen=True, slots=True)
class PointPlan:
    """The source, target and sizes of a planned restore.

    `revision` is the backup's own revision, an older revision from its history, or a newer revision from the change
    archive.
    """

    manifest: Manifest
    facts: PointFacts
    revision: int
    target: Path
    directory: DataDirOptions | None
    read_objects: int
    read_bytes: int
    written_bytes: int

    @property
    def is_of_history(self) -> bool:
        """Whether the revision to restore differs from the backup's own revision."""
        return self.revision != self.facts.revision

    @property
    def is_archived(self) -> bool:
        """Whether the revision to restore is newer than the backup and therefore comes from the change archive."""
        return self.revision > self.facts.revision


@dataclass(frozen=True, slots=True)
class RestoredPoint:
    """The verified result of a restore. `directory` is the result of `snapshot restore` if data directories were requested."""

    plan: PointPlan
    rebuilt: Rebuilt
    sha256: str
    seconds: float
    compact_revision: int
    """The compact revision of the restored data. For a point-in-time restore from the change archive, it can be higher
    than the backup's.
    """
    directory_plan: RestorePlan | None = None
    directory: snapshot_restore.RestoreResult | None = None
    closed_gaps: str = ""
    """A notice for the user if old records were omitted because a key's version numbers were not consecutive. It is set
    only when restoring to a file.
    """


def is_directory_target(text: str) -> bool:
    """Check whether the `--to` value refers to a data directory, meaning that it ends with a slash or is an existing directory."""
    return text.endswith("/") or file_status.is_dir(Path(text))


def plan_restore(
    point: PointReader, target: Path, *, directory: DataDirOptions | None = None, revision: int | None = None
) -> PointPlan:
    """Plan a restore. Raise `TargetExists` if the target is occupied, or `PointNotFound` if the backup does not contain
    `revision`.
    """
    manifest, facts = point.manifest, point.facts
    at = facts.revision if revision is None else revision
    point.require_revision(at)
    if directory is not None:
        snapshot_restore.refuse_occupied_targets(directory.targets, directory.parent)
    else:
        refuse_existing_file(target)
    read = [run for run in manifest.runs if run.kind is not ObjectClass.COMPANIONS]
    return PointPlan(manifest, facts, at, target, directory, len(read), sum(run.size for run in read), facts.file.size)


def refuse_existing_file(target: Path) -> None:
    """Raise `TargetExists` if `target` exists, even as a dangling symlink."""
    if file_status.exists(target) or file_status.is_symlink(target):
        raise errors.TargetExists(f"`{target}` exists", where=str(target))


def restore(
    point: PointReader, plan: PointPlan, *, disk: Disk, clock: Clock, entropy: Entropy, progress: Progress
) -> RestoredPoint:
    """Execute the restore described by `plan`. No output is left behind on failure.

    Raise `TargetFull` if there is not enough disk space. When the backup's own revision is restored, this is checked
    before any records are read. Raise `PointUnproven` if verification fails. Read and write errors are propagated.
    """
    began = clock.monotonic()
    point = point.to_restore(plan.revision)
    compact = point.facts.compact_revision
    _require_room(plan, 0 if native.absent else spilled_bytes(point), disk)
    if plan.directory is None:
        rebuilt, sha256, gap = _write(point, plan, disk=disk, entropy=entropy, progress=progress)
        if gap:
            rebuilt, sha256 = _close_gaps(plan.target, rebuilt, gap, disk)
        return RestoredPoint(
            plan, rebuilt, sha256.hex(), clock.monotonic() - began, compact_revision_without_gaps(Revision(compact), gap),
            closed_gaps=describe_closed_gaps(Revision(compact), gap) if gap else "",
        )  # fmt: skip
    options = plan.directory
    with _opened_unproven(point, plan, disk=disk, entropy=entropy, progress=progress) as unproven:
        store, read_back = unproven.store, unproven.read_back
        facts = snapshot_restore.examine(store, skip_hash_check=False, progress=progress, digest=read_back)
        # The rebuilt file has no trailer, because its SHA-256 is recorded in the backup.
        facts = replace(facts, trailer=Trailer.RIGHT)
        directory_plan = snapshot_restore.make_plan(facts, options.changes, options.cluster, options.targets)
        result = snapshot_restore.restore(
            store, directory_plan, options.cluster, options.targets,
            disk=disk, progress=progress, parent=options.parent, digest=read_back, spare=unproven.file,
        )  # fmt: skip
        sha256 = read_back.sha256()
    seconds = clock.monotonic() - began
    return RestoredPoint(plan, unproven.rebuilt, sha256.hex(), seconds, compact, directory_plan, result)


class _Unproven(NamedTuple):
    """A file that has been rebuilt from a backup and is still being read back for verification. It must not be
    published until `read_back` has verified it.
    """

    file: DurableFile
    store: OpenedStore
    rebuilt: Rebuilt
    read_back: ReadBack


@contextmanager
def _opened_unproven(
    point: PointReader, plan: PointPlan, *, disk: Disk, entropy: Entropy, progress: Progress
) -> Iterator[_Unproven]:
    """Rebuild the backup into a temporary file on the target's file system."""
    place = _place(plan)
    with temporary_file(disk, place, FILE_MODE) as file, ExitStack() as stack:
        with translated(place):
            rebuilt, snapshot = stack.enter_context(
                rebuilt_into(file, point, spill=place, entropy=entropy, progress=progress, revision=plan.revision)
            )
            read_back = snapshot.complete(rebuilt.file, place, is_scratch=True)
        with read_back:
            try:
                with open_nameless(file.descriptor) as store:
                    yield _Unproven(file, store, rebuilt, read_back)
            except errors.FormatError:
                # Report a checksum mismatch first, because it would be the cause of any format error.
                read_back.require()
                raise


def _place(plan: PointPlan) -> Path:
    """Return the directory for temporary files. If the target is a mounted volume, the volume itself is used because
    the parent file system may be small.
    """
    if plan.directory is None:
        return plan.target.absolute().parent
    path = plan.directory.parent or plan.target
    return path if snapshot_restore.is_volume(path) else path.absolute().parent


def _require_room(plan: PointPlan, spilled: int, disk: Disk) -> None:
    """Raise `TargetFull` if there is not enough disk space for the restored data and the temporary files. When
    restoring a revision other than the backup's own, the check is skipped unless this is a restore test (drill).

    `spilled` is the size of the temporary sort file. That file is deleted before the database is copied for additional
    members, so the space is not needed for both at once.
    """
    if spilled <= spare_memory():
        spilled = 0
    if isinstance(disk, DrillDisk):
        disk.require_database(_place(plan), plan.written_bytes, beside_bytes=spilled)
        return
    if plan.is_of_history:
        return
    size, options = plan.written_bytes, plan.directory
    further = 0 if options is None else len(options.targets) - 1
    require_room(
        _place(plan),
        size + max(spilled, size * further),
        f"the restored backup {plan.manifest.id}",
        largest_file_bytes=size,
    )


def _write(
    point: PointReader, plan: PointPlan, *, disk: Disk, entropy: Entropy, progress: Progress
) -> tuple[Rebuilt, bytes, int]:
    """Write the snapshot file, verify it by reading it back, and then give it its final name.

    Return the rebuild result, the file's SHA-256, and the last revision at which a key's version numbers have a gap (0
    if there is no gap).
    """
    target = plan.target
    with (
        durable_file(disk, target, mode=FILE_MODE) as durable,
        rebuilt_into(
            durable, point, spill=target.parent, entropy=entropy, progress=progress, revision=plan.revision
        ) as (rebuilt, file),
    ):
        with file.complete(rebuilt.file, target, is_scratch=False) as read_back:
            try:
                gap = _last_version_gap(durable) if point.facts.compact_revision > 1 else 0
            finally:
                # A checksum mismatch takes precedence, because it would be the cause of any other error.
                sha256 = read_back.sha256()
        durable.write([sha256])
        return rebuilt, sha256, gap


def _last_version_gap(file: DurableFile) -> int:
    with open_nameless(file.descriptor) as store:
        return inspect(store, with_trailer=False, with_hash=False).records.last_version_gap


def _close_gaps(target: Path, rebuilt: Rebuilt, gap: int, disk: Disk) -> tuple[Rebuilt, bytes]:
    """Rewrite the restored file so that each key's version numbers are consecutive. They can have gaps if the etcd that
    was backed up had already stored incorrect versions.
    """
    try:
        with open_file(target) as store, durable_file(disk, target, mode=FILE_MODE, replaces=True) as file:
            built, sha256 = write_without_gaps(store, gap, file, target)
        with open_file(target) as store:
            found = inspect(store, with_trailer=False, with_hash_kv=CURRENT_RULE)
    except BaseException:
        target.unlink(missing_ok=True)
        raise
    assert found.hash_kv is not None  # `hash_kv` is None only for a corrupt file.
    return replace(rebuilt, file=built, hash_kv=found.hash_kv.hash, records=found.records.record_count), sha256
