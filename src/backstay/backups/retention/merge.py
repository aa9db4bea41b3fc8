"""Merge the incremental data files of deleted backups. If all backups between two retained backups have been deleted,
the data files in between are replaced by one merged file.

    1  Find the groups to merge, called rows in the code. A group is a sequence of incremental files that leads
       up to a retained backup, with no other retained backup in between (`policy.retention.merge_candidates`).
    2  Merge each group, store the new file and read it back (`repository.retention.run_merge`).
    3  Read all records of the newest and oldest backups that would use the new files, and check every digest.
    4  Record the merges in one commit per backup chain. The replaced files are pruned after the grace period.

Merging requires a private key because it reads the data files. A merged file is merged again only after it has been
verified (see `merge_proof`). A group whose files are inconsistent or unreadable is reported and skipped. If the process
is killed before step 4, it leaves unreferenced objects behind.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from backstay import errors
from backstay.backups.retention.mark import commit_change, require_maintainer
from backstay.backups.retention.merge_proof import Compactions, MergeProofs, prove_rows
from backstay.crypto.object_encryption import EpochKey, ObjectClass
from backstay.crypto.signatures import SigningKey
from backstay.errors.findings import Finding
from backstay.findings.repositories import ROW_BROKEN
from backstay.policy.retention import merge_candidates
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import Lineage, read_catalogue
from backstay.repository.lineage.commit import put_slots, require_runs
from backstay.repository.lineage.maintenance_changes import Merge, Row
from backstay.repository.lineage.manifest import Manifest, RunReference
from backstay.repository.lineage.point_states import MergedRow, index_of_runs, resolve, rows_by_first_run
from backstay.repository.points.reader import PointReader
from backstay.repository.repository import Entropy, Repository, new_epoch
from backstay.repository.retention.maintenance_lock import MaintenanceLease, maintaining
from backstay.repository.retention.run_merge import RowWriter, merge_row
from backstay.runtime.clock import Clock
from backstay.telemetry import Progress

_BROKEN = (errors.ChainBroken, errors.ObjectDamaged, errors.ObjectMissing)
_CHAIN = (ObjectClass.BASE, ObjectClass.STATE, ObjectClass.MERGED)


@dataclass(frozen=True, slots=True)
class MergeResult:
    """The result of merging data files: the number of merged files created, the number of files that they replace, and
    the total size before and after. `merges` records which merged files have been verified, and the caller should save
    it in the host's local state.
    """

    rows: int = 0
    replaced: int = 0
    before_bytes: int = 0
    after_bytes: int = 0
    merges: MergeProofs = field(default_factory=lambda: MergeProofs(frozenset()))

    def __add__(self, other: MergeResult) -> MergeResult:
        proofs = replace(
            self.merges,
            rows=self.merges.rows | other.merges.rows,
            findings=(*self.merges.findings, *other.merges.findings),
        )
        return MergeResult(
            rows=self.rows + other.rows,
            replaced=self.replaced + other.replaced,
            before_bytes=self.before_bytes + other.before_bytes,
            after_bytes=self.after_bytes + other.after_bytes,
            merges=proofs,
        )


@dataclass(frozen=True, slots=True)
class MergePlan:
    """The groups of data files to merge, keyed by backup lineage."""

    rows: Mapping[str, tuple[tuple[RunReference, ...], ...]]

    @property
    def runs(self) -> tuple[RunReference, ...]:
        """All data files that the merge would replace."""
        return tuple(run for rows in self.rows.values() for row in rows for run in row)


def plan_merge(
    lineages: Sequence[Lineage],
    cluster: str = "",
    largest: int | None = None,
    merges: MergeProofs | None = None,
) -> MergePlan:
    """Find the groups of data files that can be merged. The chains of backups in `lineages` must be intact. No private
    key is needed.

    Each group is at most `largest` bytes. A merged file that has not been verified (`merges.doubtful`) is not merged
    again.
    """
    by_lineage = {}
    for lineage in lineages:
        states = lineage.states
        doubtful = set() if merges is None else {row.run.name for row in states.rows if row.id in merges.doubtful}
        points = [point for point in states.points if cluster in ("", point.cluster)]
        by_name = {run.name: run for point in points for run in point.runs}
        rows = merge_candidates.merges(tuple(run.name for run in point.of_kind(*_CHAIN)) for point in points)
        pieces = [piece for row in rows for piece in _split_row([by_name[name] for name in row], largest, doubtful)]
        if pieces:
            by_lineage[lineage.id] = tuple(pieces)
    return MergePlan(by_lineage)


def _split_row(
    row: Sequence[RunReference], largest: int | None, doubtful: Collection[str]
) -> Iterator[tuple[RunReference, ...]]:
    """Split a group of data files into smaller groups, so that no merged file exceeds the storage's size limit.
    Unverified files from earlier merges (`doubtful`) are excluded.
    """
    piece: list[RunReference] = []
    for run in row:
        is_too_large = largest is not None and sum(earlier.size for earlier in piece) + run.size > largest
        if piece and (is_too_large or run.name in doubtful):
            if len(piece) > 1:
                yield tuple(piece)
            piece = []
        if run.name not in doubtful:
            piece.append(run)
    if len(piece) > 1:
        yield tuple(piece)


def merge(
    repository: Repository,
    key: SigningKey,
    *,
    clock: Clock,
    entropy: Entropy,
    spill: Path,
    progress: Progress,
    cluster: str = "",
    epoch: EpochKey | None = None,
    proven: Collection[str] = (),
) -> MergeResult:
    """Merge each eligible group of data files into one file, with one commit per lineage (chain of backups).

    `epoch` is the encryption key for the new files. If it is None, a new key is generated. `proven` contains the IDs of
    the groups that this host has already merged or verified.

    May raise `LeaseHeld`, `LeaseLost`, `RetentionChanged`, `KeyUnavailable`, `SigningKeyInvalid`, a read error, or an
    error for a corrupt catalogue.
    """
    require_maintainer(repository, key)
    catalogue = read_catalogue(repository).require_intact()
    largest = repository.store.features().create_limit_bytes
    sizes = {blob.name: blob.size for blob in repository.store.list(object_names.RUNS)}
    merges = prove_rows(repository, catalogue.lineages, sizes, proven)
    result = MergeResult(merges=merges)
    if not plan_merge(catalogue.lineages, cluster, largest, merges).rows:
        return result
    with maintaining(repository.store, clock) as lease:
        # Read the catalogue again, because another host may have changed the repository before this host acquired the
        # lease.
        catalogue = read_catalogue(repository).require_intact()
        sizes = {blob.name: blob.size for blob in repository.store.list(object_names.RUNS)}
        merges = prove_rows(repository, catalogue.lineages, sizes, merges.rows)
        result = MergeResult(merges=merges)
        plan = plan_merge(catalogue.lineages, cluster, largest, merges)
        progress.begin("merging", sum(run.size for run in plan.runs))
        if repository.is_sealed:
            epoch = epoch or new_epoch(clock.now(), entropy)
            repository.add_key(epoch)
        else:
            epoch = None
        writer = RowWriter(epoch=epoch, now=clock.now(), entropy=entropy, spill=spill)
        for lineage in catalogue.lineages:
            if lineage.id in plan.rows:
                compactions = Compactions(repository, lineage, sizes)
                result += _merge_lineage(
                    repository,
                    lineage,
                    plan.rows[lineage.id],
                    compactions=compactions,
                    key=key,
                    writer=writer,
                    lease=lease,
                    clock=clock,
                    progress=progress,
                )
    return result


def _merge_lineage(
    repository: Repository,
    lineage: Lineage,
    rows: Sequence[tuple[RunReference, ...]],
    *,
    compactions: Compactions,
    key: SigningKey,
    writer: RowWriter,
    lease: MaintenanceLease,
    clock: Clock,
    progress: Progress,
) -> MergeResult:
    states = lineage.states
    # Include backups that are marked or scheduled for deletion, because they can still be undeleted.
    points = (*states.points, *states.expired, *states.swept)
    slots = put_slots(repository, writer.epoch) if writer.epoch is not None else ()
    merged: list[MergedRow] = []
    replaced: list[RunReference] = []
    findings: list[Finding] = []
    for runs in rows:
        lease.check()
        floor = compactions.lowest(_points_with(points, runs))
        try:
            run = merge_row(repository, lineage.id, runs, floor, writer)
        except _BROKEN as problem:
            findings.append(ROW_BROKEN.at(f"{lineage.id}, {len(runs)} runs", str(problem)))
            continue
        replaced += runs
        merged.append(
            MergedRow(
                row=Row(run.name, tuple(original.name for original in runs)),
                run=run,
                sequence=lineage.last + 1,
                time=writer.now,
            )
        )
        progress.advance(sum(original.size for original in runs))
    if not merged:
        return MergeResult(merges=MergeProofs(frozenset(), findings=tuple(findings)))
    require_runs(repository.store, tuple(row.run for row in merged))
    _require_coherent(repository, states.points, merged, progress)
    lease.check()
    commit_change(
        repository,
        Merge(tuple(row.row for row in merged)),
        key,
        lineage=lineage.id,
        cluster=lineage.manifests[-1].cluster,
        since=lineage.last,
        now=clock.now(),
        runs=tuple(row.run for row in merged),
        slots=slots,
    )
    return MergeResult(
        rows=len(merged),
        replaced=len(replaced),
        before_bytes=sum(run.size for run in replaced),
        after_bytes=sum(row.run.size for row in merged),
        merges=MergeProofs(frozenset(row.id for row in merged), findings=tuple(findings)),
    )


def _points_with(points: Sequence[Manifest], runs: Sequence[RunReference]) -> list[Manifest]:
    """Return the backups that contain all data files in `runs` consecutively and in the same order."""
    names = [run.name for run in runs]
    return [point for point in points if index_of_runs(names, point.runs) is not None]


def _require_coherent(
    repository: Repository, points: Sequence[Manifest], merged: Sequence[MergedRow], progress: Progress
) -> None:
    """Verify that merging data files has left the backups readable. This reads all records of the newest and the oldest
    backup that use the merged files. Raise `PointUnproven` or a corruption error if the merge made one of them
    unreadable.

    If a backup was already unreadable before the merge, it is skipped and the next backup is read instead. Such a
    backup may have been forged with a host's signing key.
    """
    by_first_run = rows_by_first_run(merged)
    changed = [
        (point, replace(point, runs=runs))
        for point in points
        if (runs := resolve(point.runs, by_first_run)) != point.runs
    ]
    progress.begin("proving", None)
    for pairs in (changed, changed[::-1]):
        for before, after in pairs:
            problem = _problem_of(repository, after)
            if problem is None:
                break
            if _problem_of(repository, before) is None:
                raise problem


def _problem_of(repository: Repository, point: Manifest) -> errors.BackstayError | None:
    """Read all records of a backup. Return the verification or corruption error, or None on success."""
    try:
        reader = PointReader(repository, point)
        for records in (reader.everything(), reader.state()):
            for _ in records:
                pass
    except (errors.PointUnproven, *_BROKEN) as problem:
        return problem
    return None
