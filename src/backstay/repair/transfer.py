"""Takes lost backups from another repository of the same cluster.

The repositories of backstay.toml have different keys, and so no file in common. But `run` stores one snapshot in all of them,
with the same time. That snapshot is restored from the other repository and stored again, in a new lineage, as an import is.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime

from backstay import errors
from backstay.backup.changed_records import compute
from backstay.backup.create import examine
from backstay.crypto.object_encryption import ObjectClass
from backstay.durable import LocalDisk, scratch_directory
from backstay.repair.plan import RepairPlan
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.manifest import BACKUP, FileFacts, HashFacts, Manifest
from backstay.repository.points.companions import CompanionsDraft, CopiedCompanions
from backstay.repository.points.draft import BackupDraft, CommittedPoint, Writer
from backstay.repository.points.reader import PointReader
from backstay.repository.points.writer import back_up
from backstay.repository.points.writer_state import WriterMemory
from backstay.repository.repository import Repository
from backstay.repository.retention.holds import put_hold, read_holds
from backstay.restore.restore import plan_restore, restore
from backstay.runtime.clock import Clock
from backstay.snapshot.opened import open_file


@dataclass(frozen=True, slots=True, kw_only=True)
class Transfer:
    """The backup `point` in `source`, which has the `name` in backstay.toml."""

    name: str
    source: Repository
    point: Manifest


def find_transfers(plan: RepairPlan, earlier: Sequence[Manifest], name: str, source: Repository) -> list[Transfer]:
    """The backups in `source` that `plan` writes off, or that an `earlier` repair has written off. Needs no identity."""
    catalogue = plan.catalogue
    lost_ids = {point.id for point in plan.write_off}
    present = {(point.cluster, point.time) for point in catalogue.points if point.id not in lost_ids}
    lost = {(point.cluster, point.time) for point in (*plan.write_off, *earlier)} - present
    known = {(point.cluster, point.time) for point in (*catalogue.points, *catalogue.expired, *catalogue.swept)}
    periods = list(_lost_periods(plan))

    def is_wanted(point: Manifest) -> bool:
        if (point.cluster, point.time) in known:
            return (point.cluster, point.time) in lost
        return any(point.cluster == cluster and begin < point.time < end for cluster, begin, end in periods)

    points = filter(is_wanted, read_catalogue(source).points)
    return [Transfer(name=name, source=source, point=point) for point in points]


def _lost_periods(plan: RepairPlan) -> Iterator[tuple[str, datetime, datetime]]:
    """For each gap in the manifests: the cluster, and the times of the backups around the gap."""
    lineages = {lineage.id: lineage.manifests for lineage in plan.catalogue.lineages}
    for gap in plan.losses.manifests:
        backups = [manifest for manifest in lineages.get(gap.lineage, ()) if manifest.kind == BACKUP]
        if backups:
            before = (backup.time for backup in backups if backup.sequence < gap.first)
            after = (backup.time for backup in backups if backup.sequence > gap.last)
            begin = max(before, default=datetime.min.replace(tzinfo=UTC))
            yield backups[0].cluster, begin, min(after, default=datetime.max.replace(tzinfo=UTC))


def transfer_backups(
    repository: Repository, transfers: Sequence[Transfer], writer: Writer, clock: Clock
) -> Iterator[tuple[Transfer, Manifest | errors.BackstayError]]:
    """Store each backup once. Yields the new backup, or the error: a damaged source does not stop the others."""
    previous: dict[str, WriterMemory] = {}
    done: set[tuple[str, datetime]] = set()
    for transfer in transfers:
        cluster = transfer.point.cluster
        if (cluster, transfer.point.time) in done:
            continue
        try:
            committed = _transfer_backup(repository, transfer, previous.get(cluster), writer, clock)
        except errors.BackstayError as problem:
            yield transfer, problem
            continue
        previous[cluster] = committed.memory
        done.add((cluster, transfer.point.time))
        _copy_holds(repository, committed.manifest, writer)
        yield transfer, committed.manifest


def _copy_holds(repository: Repository, new: Manifest, writer: Writer) -> None:
    """Protect the new backup as the lost one was protected."""
    active = [hold for hold in read_holds(repository) if hold.is_active(writer.now)]
    if not active:
        return
    lost = {
        point.id
        for point in read_catalogue(repository).expired
        if (point.cluster, point.time) == (new.cluster, new.time)
    }
    for hold in active:
        if not lost.isdisjoint(hold.points):
            put_hold(repository, [new], hold.reason, hold.until, writer.key, now=writer.now, entropy=writer.entropy)


def _transfer_backup(
    repository: Repository, transfer: Transfer, previous: WriterMemory | None, writer: Writer, clock: Clock
) -> CommittedPoint:
    """Restore one backup, and store it in `repository` after the `previous` one. Raises the errors of both steps."""
    point = PointReader(transfer.source, transfer.point)
    with scratch_directory(writer.spill, in_clear=True) as directory:
        file = directory / "backup.db"
        restore(
            point,
            plan_restore(point, file),
            disk=LocalDisk(),
            clock=clock,
            entropy=writer.entropy,
            progress=writer.progress,
        )
        with open_file(file) as store:
            inspection, _ = examine(store, writer.progress, classifies=True)
            classification, built = compute(store, inspection.classification)
            hash_kv = inspection.hash_kv
            assert hash_kv is not None  # the restore has computed it too
            draft = BackupDraft(
                cluster=transfer.point.cluster,
                file=FileFacts(built.pages_sha256, built.size, built.page_size, built.hash),
                hash_kv=HashFacts(hash_kv.hash, hash_kv.revision, hash_kv.compact_revision),
                source=point.facts.source,
                tags=point.facts.tags,
                companions=_companions(point),
                lineage=writer.entropy(8).hex(),
            )
            return back_up(repository, store, classification, draft, previous, replace(writer, now=transfer.point.time))


def _companions(point: PointReader) -> CompanionsDraft | None:
    for run in point.manifest.of_kind(ObjectClass.COMPANIONS):
        return CompanionsDraft(CopiedCompanions(digest=run.sha256, elements=tuple(point.run(run).entries())))
    return None
