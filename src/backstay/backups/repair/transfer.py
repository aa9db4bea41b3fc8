"""Recover lost backups from another repository of the same cluster.

The files cannot be copied directly, because each repository in backstay.toml is encrypted with different keys. However,
`backstay run` stores the same snapshot with the same timestamp in every repository. The snapshot can therefore be
restored from another repository and stored again.

Replacements go into a new chain of backups (lineage), and each records which backup it replaces. It takes over that
backup's position in the backup history, its retention holds and its eligibility for expiry.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime

from backstay import errors
from backstay.backups.create.changed_records import compute
from backstay.backups.create.create import examine
from backstay.backups.repair.plan import RepairPlan
from backstay.backups.restore.temporary_snapshot import open_private
from backstay.crypto.object_encryption import ObjectClass
from backstay.formats.comparison import Comparison, ComparisonResult
from backstay.history.retained import uncompared_points
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.manifest import BACKUP, FileFacts, HashFacts, Manifest
from backstay.repository.losses import ManifestRange
from backstay.repository.notes.releases import Release, put_release
from backstay.repository.points.companions import CompanionsDraft, CopiedCompanions
from backstay.repository.points.draft import BackupDraft, CommittedPoint, Writer
from backstay.repository.points.reader import PointReader
from backstay.repository.points.writer import back_up
from backstay.repository.points.writer_state import WriterMemory
from backstay.repository.repository import Repository
from backstay.repository.retention.break_holds import carry_hold
from backstay.repository.retention.holds import Hold, read_holds


@dataclass(frozen=True, slots=True, kw_only=True)
class Transfer:
    """A backup to copy from another repository. `point` is its manifest, `source` is the repository, and `name` is the
    repository's name in backstay.toml.
    """

    name: str
    source: Repository
    point: Manifest
    gaps: tuple[ManifestRange, ...]
    """The ranges of lost manifests, one of which may have been the manifest of this backup."""
    is_compared: bool
    """Whether the `source` repository allows this backup to expire, normally because it has been compared with a later
    backup to check for data loss.
    """


def find_transfers(
    plan: RepairPlan, earlier: Sequence[Manifest], gaps: Sequence[ManifestRange], name: str, source: Repository
) -> list[Transfer]:
    """Return the backups in the repository `source` that can replace lost backups.

    A backup needs a replacement in these cases:

    * This repair or an earlier one declared it unrecoverable.
    * Its manifest is in one of the missing ranges (`gaps`).
    * It is an extra (unscheduled) backup that loses its revision history, and `source` still has that history.
    """
    catalogue = plan.catalogue
    lost_ids = {point.id for point in plan.write_off}
    present = {(point.cluster, point.time) for point in catalogue.points if point.id not in lost_ids}
    lost = {(point.cluster, point.time) for point in (*plan.write_off, *earlier)} - present
    faded = {(point.cluster, point.time) for point in plan.faded_extras}
    known = {(point.cluster, point.time) for point in (*catalogue.points, *catalogue.expired, *catalogue.swept)}
    transfers = []
    offered = read_catalogue(source)
    uncompared = uncompared_points(source, offered)
    for point in offered.points:
        is_known = (point.cluster, point.time) in known
        fitting = tuple(gap for gap in gaps if not is_known and _fits(point, gap, plan))
        has_history = (point.cluster, point.time) in faded and not point.is_state_only
        if fitting or has_history or (point.cluster, point.time) in lost:
            transfers.append(
                Transfer(name=name, source=source, point=point, gaps=fitting, is_compared=point.id not in uncompared)
            )
    return transfers


def _fits(point: Manifest, gap: ManifestRange, plan: RepairPlan) -> bool:
    """Check whether the backup `point` could be one of the missing manifests in `gap`. Its cluster and timestamp must
    be consistent with the manifests before and after the gap.
    """
    around = next((lineage.manifests for lineage in plan.catalogue.lineages if lineage.id == gap.lineage), ())
    if not around:
        # This chain of backups has no manifests left to compare with. Accept the gap only if the current repair found
        # it. A gap from an earlier repair means that the rest of the chain has expired since then.
        return gap in plan.losses.manifests
    before = [own.time for own in around if own.sequence < gap.first and own.kind == BACKUP]
    after = [own.time for own in around if own.sequence > gap.last]
    is_between = max(before, default=point.time) <= point.time <= min(after, default=point.time)
    return is_between and point.cluster == around[0].cluster


def transfer_backups(
    repository: Repository, transfers: Sequence[Transfer], writer: Writer
) -> Iterator[tuple[Transfer, Manifest | errors.BackstayError]]:
    """Copy each backup once, yielding the transfer with either the new manifest or the error. Most errors do not stop
    other transfers.
    """
    previous: dict[str, WriterMemory] = {}
    done: set[tuple[str, datetime]] = set()
    for transfer in transfers:
        cluster = transfer.point.cluster
        if (cluster, transfer.point.time) in done:
            continue
        try:
            lost = _lost_id(repository, transfer)
            committed = _transfer_backup(repository, transfer, lost, previous.get(cluster), writer)
        except errors.BackstayError as problem:
            yield transfer, problem
            continue
        previous[cluster] = committed.memory
        done.add((cluster, transfer.point.time))
        _copy_holds(repository, committed.manifest, transfer.gaps, writer)
        if transfer.is_compared:
            release = Release(writer.now, (committed.manifest.id,), compared_with=f"a later backup in {transfer.name}")
            put_release(repository, release, writer.key, writer.entropy)
        yield transfer, committed.manifest


def _lost_id(repository: Repository, transfer: Transfer) -> str:
    """Return the ID of the lost backup that `transfer` replaces. If its exact position among several lost manifests is
    unknown, the sequence number in the ID is 0.
    """
    catalogue = read_catalogue(repository)
    for point in (*catalogue.expired, *catalogue.points):
        if (point.cluster, point.time) == (transfer.point.cluster, transfer.point.time):
            return "{}-{}".format(*point.original)
    for gap in transfer.gaps:
        return f"{gap.lineage}-{gap.first if len(transfer.gaps) == 1 and gap.first == gap.last else 0}"
    return ""


def _copy_holds(repository: Repository, new: Manifest, gaps: Sequence[ManifestRange], writer: Writer) -> None:
    """Copy the active retention holds of a lost backup to the backup that replaces it."""
    active = [hold for hold in read_holds(repository) if hold.is_active(writer.now)]
    if not active:
        return
    lost = {
        point.id
        for point in read_catalogue(repository).expired
        if (point.cluster, point.time) == (new.cluster, new.time)
    }
    lost.update(
        f"{gap.lineage}-{sequence}"
        for gap in gaps
        for sequence in _held_sequences(active)
        if gap.first <= sequence <= gap.last
    )
    for hold in active:
        if not lost.isdisjoint(hold.points):
            carry_hold(repository, hold, new, writer.key, entropy=writer.entropy)


def _held_sequences(holds: Sequence[Hold]) -> set[int]:
    return {int(point.partition("-")[2]) for hold in holds for point in hold.points}


def _transfer_backup(
    repository: Repository, transfer: Transfer, lost: str, previous: WriterMemory | None, writer: Writer
) -> CommittedPoint:
    """Restore one backup from the source repository and store it in `repository` after `previous`. Errors from either
    step are propagated.
    """
    point = PointReader(transfer.source, transfer.point)
    with open_private(point, writer.spill, entropy=writer.entropy, progress=writer.progress).store as store:
        inspection, _ = examine(store, writer.progress, classifies=True)
        classification, built = compute(store, inspection.classification)
        hash_kv = inspection.hash_kv
        assert hash_kv is not None  # The restore has already computed the HashKV successfully.
        draft = BackupDraft(
            cluster=transfer.point.cluster,
            file=FileFacts(built.pages_sha256, built.size, built.page_size, built.hash),
            hash_kv=HashFacts(hash_kv.hash, hash_kv.revision, hash_kv.compact_revision),
            source=point.facts.source,
            tags=point.facts.tags,
            companions=_companions(point),
            lineage=writer.entropy(8).hex(),
            public=transfer.point.public._replace(comparison=Comparison(ComparisonResult.REPLACES, lost)),
        )
        return back_up(repository, store, classification, draft, previous, replace(writer, now=transfer.point.time))


def _companions(point: PointReader) -> CompanionsDraft | None:
    for run in point.manifest.of_kind(ObjectClass.COMPANIONS):
        return CompanionsDraft(CopiedCompanions(digest=run.sha256, elements=tuple(point.run(run).entries())))
    return None
