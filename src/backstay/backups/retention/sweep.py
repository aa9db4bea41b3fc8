"""Prune a repository by listing unneeded objects in a signed commit and then deleting them.

    1  Acquire the maintenance lease, read the repository's state and verify any newly merged data files.
    2  For each backup chain, find what can be deleted (`reachability`) and commit the list. Start again if
       another process made a conflicting commit.
    3  Check again which backups are in use. Delete the data in batches while checking the lease, and then
       delete the old manifests.
    4  Delete the metadata of deleted backups and the unused encryption keys (`orphans`).

A prune does not trust other hosts' commits, because an attacker who compromises a host can use its key to sign deletion
marks, merges and prunes. Each prune therefore makes its own decision. It keeps the backups that the given policy
retains, and those that have not been compared with a later backup to check for data loss (see `history.proof`). Only a
deletion that an operator requested on this host overrides this (see `confirmed_marks`). Without a policy, a prune
refuses by default to delete more than 20% of the backups.

On a replica, a prune does not commit. Apart from expired archive batches, it deletes backup data only if a prune of the
original listed it.

A prune can be interrupted safely: the remaining backups are not affected, and the next prune deletes the rest of the
listed objects. The audit log records a backup as deleted only after its files have been deleted.

Locked objects are kept and listed in the result, which is not an error. If the storage refuses to delete an object that
is not locked, this is reported as a finding.
"""

import logging
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta

from backstay import errors
from backstay.backups.retention.expired_batches import unneeded_batches
from backstay.backups.retention.mark import commit_change, require_maintainer
from backstay.backups.retention.merge_proof import MergeProofs, prove_rows
from backstay.backups.retention.orphans import find_leftovers
from backstay.backups.retention.policy_check import deleted_by_hand, every_point, judge, with_good_successor
from backstay.backups.retention.reachability import FOREIGN_AGE, Inventory, LineagePlan, plan_lineage
from backstay.blobs.interface import Blob
from backstay.crypto.signatures import SigningKey
from backstay.errors.findings import Finding
from backstay.errors.suggest import advice
from backstay.findings.repositories import DELETION_REFUSED
from backstay.history.retained import proofs_of, uncompared_points
from backstay.policy.retention.decide import Kept
from backstay.policy.retention.guards import LARGEST_SHARE
from backstay.policy.retention.policy import GRACE, Policy
from backstay.repository import object_names
from backstay.repository.archive.index import batches_in
from backstay.repository.lineage.catalogue import Catalogue, read_catalogue
from backstay.repository.lineage.maintenance_changes import Sweep
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.notes.verification_results import Fact, read_facts
from backstay.repository.points.extra_backups import extra_backups
from backstay.repository.record.events import compact_record, record_deletions
from backstay.repository.repository import Repository
from backstay.repository.retention.holds import read_holds
from backstay.repository.retention.maintenance_lock import MaintenanceLease, maintaining
from backstay.repository.retention.pins import pinned_points, remove_stale_pins
from backstay.repository.retention.reserved_space import keep_room
from backstay.runtime.clock import Clock
from backstay.telemetry import Progress, SilentProgress
from backstay.text.plural import counted

_log = logging.getLogger(__name__)

BATCH = 100
_ATTEMPTS = 5


@dataclass(frozen=True, slots=True)
class ClusterPolicy:
    """The retention policy for the backups of `cluster`, or of all clusters if it is empty. If `copied` is given, only
    the backups listed in it may expire.
    """

    policy: Policy
    cluster: str = ""
    copied: Collection[str] | None = None


@dataclass(frozen=True, slots=True)
class SweepPlan:
    """The plan for pruning a repository.

    `orphans` lists the data files that belong to a backup chain (lineage) without any manifests. `batches` lists the
    change archive files that are no longer needed.
    """

    lineages: tuple[LineagePlan, ...]
    orphans: tuple[str, ...]
    leftovers: tuple[str, ...]
    points: int
    """The number of stored backups, including those that are pending deletion."""
    merges: MergeProofs
    batches: tuple[Blob, ...] = ()
    deleted_by_hand: Collection[str] = ()

    @property
    def waiting(self) -> tuple[tuple[str, str], ...]:
        """The backups that are marked for deletion but are not being deleted yet, as (ID, reason) pairs."""
        return tuple(item for lineage in self.lineages for item in lineage.keep_reasons.items())

    @property
    def remove_points(self) -> tuple[Manifest, ...]:
        return tuple(point for lineage in self.lineages for point in lineage.remove_points)

    @property
    def remove_history_of(self) -> tuple[Manifest, ...]:
        return tuple(point for lineage in self.lineages for point in lineage.remove_history_of)

    @property
    def remove_runs(self) -> tuple[Blob, ...]:
        return tuple(run for lineage in self.lineages for run in lineage.remove_runs)

    @property
    def freed_bytes(self) -> int:
        """The total size of the data files and archive batches to delete."""
        return sum(blob.size for blob in (*self.remove_runs, *self.batches))


@dataclass(frozen=True, slots=True)
class SweepResult:
    """The result of a prune. `points` contains the IDs of the deleted backups. `locked` contains the names of the files
    that the storage refused to delete.
    """

    points: tuple[str, ...] = ()
    removed: int = 0
    freed_bytes: int = 0
    locked: tuple[str, ...] = ()
    manifests: int = 0
    """The number of old manifests deleted. These are also counted in `removed`."""
    merges: MergeProofs = field(default_factory=lambda: MergeProofs(frozenset()))
    """The verification status of merged data files, which the host should save in its state."""
    waiting: tuple[tuple[str, str], ...] = ()
    """The ID of each marked backup that the plan kept, paired with the reason."""
    refused: tuple[str, ...] = ()
    """The files in `locked` that the storage refused to delete even though they are not known to have an object lock."""

    def refusals(self, repository: str) -> tuple[Finding, ...]:
        """Return a finding if the storage for `repository` denied a deletion."""
        evidence = f"the storage refused to delete {counted(len(self.refused), 'expired file')}"
        return (DELETION_REFUSED.at(repository, evidence),) if self.refused else ()


def plan_sweep(
    repository: Repository,
    *,
    now: datetime,
    grace: timedelta = GRACE,
    policies: Sequence[ClusterPolicy] = (),
    proven: Collection[str] = (),
    confirmed: Collection[str] = (),
    writer: str = "",
) -> SweepPlan:
    """Compute what `sweep` would delete, without deleting anything.

    `writer` is the maintenance host's public key, or empty for a replica. Raise an error if the catalogue is corrupt,
    because a complete catalogue is required to determine which objects are unused.
    """
    catalogue = read_catalogue(repository).require_intact()
    inventory = _read_inventory(repository, now=now, grace=grace, writer=writer)
    points = every_point(catalogue, inventory.sizes)
    uncompared = uncompared_points(repository, catalogue)
    inventory = replace(inventory, uncompared=uncompared, proofs=proofs_of(catalogue, points))
    by_hand = deleted_by_hand(catalogue, confirmed)
    replaced = with_good_successor(repository, catalogue, [point for point in points if point.id in by_hand])
    inventory = replace(inventory, deleted_by_hand=replaced)
    if policies:
        extra = extra_backups(repository, points)
        inventory = _with_policies(inventory, catalogue, points, extra, read_facts(repository), policies)
    merges = prove_rows(repository, catalogue.lineages, inventory.sizes, proven)
    batches = frozenset(batch.name for batch in batches_in(inventory.stored.values(), catalogue.named_runs))
    inventory = replace(inventory, proven=merges.rows, batches=batches, continuing=catalogue.parents_among(points))
    lineages = tuple(plan_lineage(lineage, inventory) for lineage in catalogue.lineages if lineage.last)
    return SweepPlan(
        lineages=lineages,
        orphans=tuple(_find_orphans(catalogue, inventory)),
        leftovers=find_leftovers(repository, catalogue, lineages, inventory.stored, now),
        points=len(points),
        merges=merges,
        batches=unneeded_batches(repository, catalogue, inventory.stored, inventory.pinned, now),
        deleted_by_hand=replaced,
    )


def sweep(
    repository: Repository,
    key: SigningKey | None,
    *,
    clock: Clock,
    grace: timedelta = GRACE,
    progress: Progress | None = None,
    policies: Sequence[ClusterPolicy] = (),
    proven: Collection[str] = (),
    confirmed: Collection[str] = (),
    allow_many: bool = False,
) -> SweepResult:
    """Delete the backups that were marked for deletion at least `grace` ago, and any unreferenced objects.

    If `policies` is given, a backup is deleted only if its cluster has a policy and that policy does not retain it.
    Otherwise, `RetentionRefused` is raised if more than 20% of the backups would be deleted or lose their revision
    history. `allow_many` disables this limit. Neither rule applies to a deletion that an operator requested
    (`confirmed`), provided that a later backup is retained and has no known problems.

    Data files replaced by a merge are deleted only after the merge has been verified. `proven` lists the merges
    verified earlier, and other merges are verified now if this host has a private key.

    A replica is pruned without a signing `key` or a commit. Apart from expired archive batches, its backup data is
    deleted only if an earlier prune listed it.

    May raise `LeaseHeld`, `LeaseLost`, `SigningKeyInvalid`, `RetentionChanged` or an error for a corrupt catalogue.
    """
    if key is not None:
        require_maintainer(repository, key)
    with maintaining(repository.store, clock) as lease:
        for attempt in range(1, _ATTEMPTS + 1):
            plan = plan_sweep(
                repository,
                now=lease.now(),
                grace=grace,
                policies=policies,
                proven=proven,
                confirmed=confirmed,
                writer="" if key is None else key.public,
            )
            proven = plan.merges.rows
            if not policies and not allow_many:
                _refuse_many(repository, plan)
            if key is None:
                break
            try:
                _declare(repository, plan, key, lease, clock)
                break
            except errors.RetentionChanged:
                if attempt == _ATTEMPTS:
                    raise
        _log_plan(plan)
        sweeper = _Sweeper(repository, lease, progress or SilentProgress(), only_declared=key is None)
        result = sweeper.execute(plan)
        if key is not None:
            deleted = [point for point in plan.remove_points if point.id in result.points]
            record_deletions(repository, deleted, key, now=clock.now())
        compact_record(repository, key)
        keep_room(repository.store)
        return result


def _declare(repository: Repository, plan: SweepPlan, key: SigningKey, lease: MaintenanceLease, clock: Clock) -> None:
    """Record the backups and data files to delete in one signed commit per lineage."""
    for lineage in plan.lineages:
        if not lineage.needs_commit:
            continue
        lease.check()
        numbers = tuple(point.sequence for point in lineage.undeclared_points)
        change = Sweep(points=numbers, deleted=lineage.undeclared_runs, floor=lineage.floor)
        commit_change(
            repository,
            change,
            key,
            lineage=lineage.lineage,
            cluster=lineage.cluster,
            since=lineage.last,
            now=clock.now(),
            only_after_backups=False,
        )


class _Sweeper:
    """Deletes the objects in a prune plan.

    A prune normally lists the objects in a signed commit before it deletes them. If it cannot commit, the caller sets
    `only_declared`. Only expired archive batches and the objects listed by earlier prunes are then deleted.
    """

    def __init__(
        self, repository: Repository, lease: MaintenanceLease, progress: Progress, *, only_declared: bool
    ) -> None:
        self._repository = repository
        self._lease = lease
        self._progress = progress
        self._only_declared = only_declared
        self._removed = 0
        self._freed_bytes = 0
        self._locked: list[str] = []
        self._refused: list[str] = []
        self._deleted: set[str] = set()

    def execute(self, plan: SweepPlan) -> SweepResult:
        # Since the plan was made, a reader may have pinned a backup to protect it from deletion. The data files,
        # manifests and key slots of such a backup must be kept.
        pinned = pinned_points(self._repository.store, self._lease.now())
        pinned_runs = self._runs_of(pinned)
        pinned_lineages = {point.lineage for point in plan.remove_points if point.id in pinned}

        self._progress.begin("deleting", plan.freed_bytes)
        removed_manifests = 0
        for lineage in plan.lineages:
            self._remove_runs(lineage, keep=pinned_runs)
            if lineage.lineage not in pinned_lineages:
                removed_manifests += self._remove_manifests(lineage)
        self._remove({batch.name: batch.size for batch in plan.batches})

        removed_points: tuple[str, ...] = ()
        if not self._only_declared:
            others = plan.orphans if pinned_lineages else (*plan.orphans, *plan.leftovers)
            self._remove(dict.fromkeys(others, 0))
            remove_stale_pins(self._repository.store, self._lease.now())
            removed_points = tuple(point.id for lineage in plan.lineages for point in self._deleted_points(lineage))
        return SweepResult(
            points=removed_points,
            removed=self._removed,
            freed_bytes=self._freed_bytes,
            locked=tuple(self._locked),
            manifests=removed_manifests,
            merges=plan.merges,
            waiting=plan.waiting,
            refused=tuple(self._refused),
        )

    def _deleted_points(self, lineage: LineagePlan) -> Iterator[Manifest]:
        """Yield the backups whose deletion was completed by this prune. A backup counts as deleted even if some of its
        data files are kept for later backups.
        """
        staying = {run.name for run in lineage.remove_runs} - self._deleted
        retried = self._deleted.difference(lineage.undeclared_runs)
        undeclared = {point.id for point in lineage.undeclared_points}
        for point in lineage.remove_points:
            runs = {run.name for run in point.runs}
            if runs.isdisjoint(staying) and (point.id in undeclared or not runs.isdisjoint(retried)):
                yield point

    def _runs_of(self, point_ids: Collection[str]) -> set[str]:
        if not point_ids:
            return set()
        names: set[str] = set()
        for lineage in read_catalogue(self._repository).lineages:
            for point in (*lineage.manifests, *lineage.states.expired, *lineage.states.swept):
                if point.id in point_ids:
                    names.update(run.name for run in point.runs)
        return names

    def _remove_runs(self, lineage: LineagePlan, *, keep: set[str]) -> None:
        if self._only_declared:
            keep = keep.union(lineage.undeclared_runs)
        self._remove({run.name: run.size for run in lineage.remove_runs if run.name not in keep})

    def _remove_manifests(self, lineage: LineagePlan) -> int:
        """Delete manifests oldest first and return the number deleted. Stop at the first locked manifest so that the
        chain has no gaps.
        """
        if self._only_declared and lineage.is_floor_new:
            return 0
        before = self._removed
        self._remove(dict.fromkeys(lineage.remove_manifests, 0), stop_at_locked=True)
        return self._removed - before

    def _remove(self, sizes: Mapping[str, int], *, stop_at_locked: bool = False) -> None:
        """Delete the named objects in order."""
        for number, (name, size) in enumerate(sizes.items()):
            if number % BATCH == 0:
                self._lease.check()
            try:
                self._repository.store.delete(name)
            except (errors.BlobLocked, errors.StorageDenied) as problem:
                self._locked.append(name)
                if isinstance(problem, errors.StorageDenied):
                    self._refused.append(name)
                if stop_at_locked:
                    return
                continue
            self._progress.advance(size)
            self._deleted.add(name)
            self._removed += 1
            self._freed_bytes += size


def _log_plan(plan: SweepPlan) -> None:
    for point_id, reason in plan.waiting:
        _log.info("keeping marked backup %s: %s", point_id, reason)
    for point in plan.remove_points:
        _log.info("deleting backup %s", point.id)
    _log.info(
        "deleting %d data files and %d archive batches (%d bytes)",
        len(plan.remove_runs),
        len(plan.batches),
        plan.freed_bytes,
    )


def _refuse_many(repository: Repository, plan: SweepPlan) -> None:
    removed = sum(point.id not in plan.deleted_by_hand for point in plan.remove_points)
    without_history = len(plan.remove_history_of)
    if without_history > LARGEST_SHARE * plan.points:
        raise errors.RetentionRefused(
            f"{without_history} of {plan.points} backups would lose their revision history and keep only the latest "
            "version of each key",
            where=repository.store.location,
            why="without --allow-many, at most 20% of the backups can be modified at once",
            next_step=advice(
                "review the plan with `backstay retention plan REPO`; if it is correct, run the command again with "
                "--allow-many"
            ),
        )
    if removed > LARGEST_SHARE * plan.points:
        raise errors.RetentionRefused(
            f"{removed} of {plan.points} backups would be permanently deleted",
            where=repository.store.location,
            why="without --allow-many, at most 20% of the backups can be deleted at once",
            next_step=advice(
                "review the backups with `backstay list REPO --expired`; if all of them can be deleted, run the "
                "command again with --allow-many"
            ),
        )


def _read_inventory(repository: Repository, *, now: datetime, grace: timedelta, writer: str) -> Inventory:
    store = repository.store
    held = {point for hold in read_holds(repository) if hold.forbids_deletion(now, grace) for point in hold.points}
    stored = {
        blob.name: blob
        for prefix in (object_names.RUNS, object_names.MANIFESTS, object_names.KEYS)
        for blob in store.list(prefix)
    }
    return Inventory(now=now, grace=grace, stored=stored, held=held, pinned=pinned_points(store, now), writer=writer)


def _with_policies(
    inventory: Inventory,
    catalogue: Catalogue,
    points: Sequence[Manifest],
    extra: Collection[str],
    facts: Sequence[Fact],
    policies: Sequence[ClusterPolicy],
) -> Inventory:
    """Apply the retention policies, and return a copy of `inventory` that records which backups and which revision
    history must be kept. If a cluster has no policy, all of its backups are kept, including their history.
    """
    judged_clusters = {entry.cluster for entry in policies}
    others = (point for point in points if judged_clusters.isdisjoint(("", point.cluster)))
    protected = {point.id: "it belongs to a different cluster" for point in others}
    keep_history = {point.id for point in points}
    for entry in policies:
        kept = Kept(held=inventory.held, pinned=inventory.pinned, copied=entry.copied, extra=extra)
        judgement = judge(
            catalogue, points, inventory.stored, facts, entry.policy, inventory.now, cluster=entry.cluster, kept=kept
        )
        protected.update(judgement.keep_reasons)
        keep_history.intersection_update(judgement.keep_history)
    return replace(inventory, protected=protected, protected_history=keep_history)


def _find_orphans(catalogue: Catalogue, inventory: Inventory) -> Iterator[str]:
    """Yield old data files that belong to a backup chain (lineage) without any manifests.

    Deletions are normally recorded in a manifest of the same chain. That is not possible for these files, so they must
    be much older before they are deleted.
    """
    known = {lineage.id for lineage in catalogue.lineages if lineage.last}
    for name, blob in inventory.stored.items():
        if (
            inventory.now - blob.modified >= FOREIGN_AGE
            and object_names.is_run(name)
            and name.split("/")[1] not in known
        ):
            yield name
