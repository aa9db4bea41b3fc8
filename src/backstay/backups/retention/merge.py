"""Merges state runs: if all points between two remaining points were deleted, one merged run replaces the runs in between.

    1  find rows: consecutive state runs, of which only the last is the end of a remaining point
    (`policy.retention.merge_candidates`)
    2  merge each row, store the new run, and read it back (`repository.retention.run_merge`)
    3  read all records of the newest and the oldest point that would use the new runs, and compare every digest
    4  name the rows of a lineage in one commit; a sweep deletes the replaced runs after the grace period

Merging needs an identity, because it reads the runs. A merged run is merged again only after it was proven (`merge_proof`). A row
whose runs do not fit together, or cannot be read, is reported and left as it is; the other rows are still merged. If the process is
killed before step 4, it leaves objects that no manifest names.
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
    """How many rows were merged, how many runs they had, and their size before and after. The host should remember `merges`."""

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
    """The rows of each lineage."""

    rows: Mapping[str, tuple[tuple[RunReference, ...], ...]]

    @property
    def runs(self) -> tuple[RunReference, ...]:
        """All runs that would be replaced."""
        return tuple(run for rows in self.rows.values() for row in rows for run in row)


def plan_merge(
    lineages: Sequence[Lineage],
    cluster: str = "",
    largest: int | None = None,
    merges: MergeProofs | None = None,
) -> MergePlan:
    """Find the rows that can be merged in sound lineages.

    Needs no identity. Each row has at most `largest` bytes. If `merges` is given, its `doubtful` merged runs are not merged again.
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
    """Split the row so that no merged run is too large for the store. Leaves out `doubtful` runs."""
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
    """Merge every row, with one commit for each lineage.

    New runs are sealed with `epoch`, or with a new key. `proven` are the ids of rows that were merged or proven before.

    Raises `LeaseHeld`, `LeaseLost`, `RetentionChanged`, `KeyUnavailable`, `SigningKeyInvalid`, the errors of reading, and
    the damage of the catalogue.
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
        # Read the catalogue again: another host may have changed the repository before this host got the lease.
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
    # Include marked points and points that a sweep has named, because both may be recalled.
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
    """The points that contain all of `runs` in this order, with no other run in between."""
    names = [run.name for run in runs]
    return [point for point in points if index_of_runs(names, point.runs) is not None]


def _require_coherent(
    repository: Repository, points: Sequence[Manifest], merged: Sequence[MergedRow], progress: Progress
) -> None:
    """Read all records of the newest and the oldest point that use merged rows.

    Raises `PointUnproven`. If a point could not be read before the merge either, the rows are not to blame: somebody with the key
    of a writer may have forged the point. Then the next point is read.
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
    """Read all records of a point. Returns the error, or None."""
    try:
        reader = PointReader(repository, point)
        for records in (reader.everything(), reader.state()):
            for _ in records:
                pass
    except (errors.PointUnproven, *_BROKEN) as problem:
        return problem
    return None
