"""The sweep: it names unneeded objects in a signed commit, and then deletes them.

    1  take the lease; read every manifest, hold and pin; list all objects; prove merged runs that are not proven yet
    (`merge_proof`)
    2  per lineage: find what can be deleted (`reachability`), and commit it; if somebody else commits first, begin again
    3  look for pins once more; delete in batches, checking the lease before each; then remove manifests below the floor
    4  remove documents about deleted points, and key slots of unused epochs (`leftovers`)

A sweep does not trust the commits of other hosts: a thief who takes over a host has its signing key, and can sign marks, merges and
sweeps. So each sweep decides by itself. With a policy, it deletes only what the policy does not keep. Without a policy, it refuses
to delete more than a fifth of all points. In a copy of a repository, a sweep commits nothing, and deletes only objects that sweeps
of the original repository have named.

If a sweep is killed, it has deleted nothing that a point needs. The next sweep also deletes the objects that were named but not
deleted. Objects that the storage has locked stay, and the result lists them; a locked object is not an error.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import field, replace
from datetime import datetime, timedelta

from backstay import errors
from backstay.blobs.interface import Blob
from backstay.crypto.signatures import SigningKey
from backstay.policy.retention.decide import Kept
from backstay.policy.retention.guards import LARGEST_SHARE
from backstay.policy.retention.policy import Policy
from backstay.repository import object_names
from backstay.repository.archive.index import batches_in
from backstay.repository.lineage.catalogue import Catalogue, read_catalogue
from backstay.repository.lineage.maintenance_changes import Sweep
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.notes.verification_results import Fact, read_facts
from backstay.repository.repository import Repository
from backstay.repository.retention.holds import read_holds
from backstay.repository.retention.maintenance_lock import MaintenanceLease, maintaining
from backstay.repository.retention.pins import pinned_points, remove_stale_pins
from backstay.repository.retention.reserved_space import keep_room
from backstay.retention.expired_batches import unneeded_batches
from backstay.retention.mark import commit_change, require_maintainer
from backstay.retention.merge_proof import Proven, prove_rows
from backstay.retention.orphans import find_leftovers
from backstay.retention.policy_check import every_point, judge
from backstay.retention.reachability import FOREIGN_AGE, GRACE, Circumstances, LineageSweep, plan_lineage
from backstay.runtime.clock import Clock
from backstay.runtime.quick_dataclass import dataclass
from backstay.telemetry import Progress, SilentProgress

BATCH = 100
_ATTEMPTS = 5
_LOCKED = (errors.BlobLocked, errors.StorageDenied)


@dataclass(frozen=True, slots=True)
class ClusterPolicy:
    """The policy for the points of `cluster` (empty for all). If `copied` is given, only the points in it may be deleted."""

    policy: Policy
    cluster: str = ""
    copied: Collection[str] | None = None


@dataclass(frozen=True, slots=True)
class SweepPlan:
    """The plan of a sweep. `orphans` are runs of lineages without a manifest. `batches` are unneeded batches of the archive."""

    lineages: tuple[LineageSweep, ...]
    orphans: tuple[str, ...]
    leftovers: tuple[str, ...]
    points: int
    """The number of stored points, including marked ones and those that a sweep has named but not deleted."""
    merges: Proven
    batches: tuple[Blob, ...] = ()

    @property
    def waiting(self) -> tuple[tuple[str, str], ...]:
        """The id of each marked point that stays, with the reason."""
        return tuple(waiting for lineage_sweep in self.lineages for waiting in lineage_sweep.waiting)

    @property
    def freed_bytes(self) -> int:
        """The size of all runs and batches to delete."""
        return sum(
            blob.size
            for blobs in (self.batches, *(lineage_sweep.runs for lineage_sweep in self.lineages))
            for blob in blobs
        )


@dataclass(frozen=True, slots=True)
class Swept:
    """The result. `points` are ids of deleted points; `locked` are objects that the storage did not delete."""

    points: tuple[str, ...] = ()
    removed: int = 0
    freed_bytes: int = 0
    locked: tuple[str, ...] = ()
    manifests: int = 0
    """The number of old manifests that were removed. `removed` includes them."""
    merges: Proven = field(default_factory=lambda: Proven(frozenset()))
    """The state of merged runs, which the host should remember."""
    waiting: tuple[tuple[str, str], ...] = ()
    """The id of each marked point that stays, with the reason."""


def plan_sweep(
    repository: Repository,
    *,
    now: datetime,
    grace: timedelta = GRACE,
    policies: Sequence[ClusterPolicy] = (),
    proven: Collection[str] = (),
    writer: str = "",
) -> SweepPlan:
    """Predict what `sweep` would do.

    `writer` is the public key of the maintainer; it is empty for a copy of a repository. Raises the damage of the catalogue,
    because only a complete catalogue shows which objects are not needed.
    """
    catalogue = read_catalogue(repository).require_sound()
    around = replace(_circumstances(repository, now, grace), writer=writer)
    every = every_point(catalogue, around.sizes)
    if policies:
        around = _with_protected(around, catalogue, every, read_facts(repository), policies)
    merges = prove_rows(repository, catalogue.lineages, around.sizes, proven)
    batches = frozenset(batch.name for batch in batches_in(around.stored.values(), catalogue.named_runs))
    around = replace(around, proven=merges.rows, batches=batches, continuing=catalogue.parents_among(every))
    lineages = tuple(plan_lineage(lineage, around) for lineage in catalogue.lineages if lineage.last)
    return SweepPlan(
        lineages,
        tuple(_orphans(catalogue, around)),
        find_leftovers(repository, catalogue, lineages, around.stored, now),
        len(every),
        merges,
        unneeded_batches(repository, catalogue, around.stored, around.pinned, now),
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
    allow_many: bool = False,
) -> Swept:
    """Delete the points that were marked at least `grace` ago, and objects that no manifest names.

    With `policies`, a point is deleted only if its cluster has a policy, and that policy drops it too. Without any policy,
    `RETENTION_REFUSED` is raised if more than a fifth of all points would be deleted, unless `allow_many` is set. Runs that a
    merged run has replaced are deleted only if their row is in `proven`, or if this host has an identity and can prove the row now.

    Without a `key`, nothing is committed, and only objects that earlier sweeps named are deleted; this is the mode for copies.
    Raises `LEASE_HELD`, `LEASE_LOST`, `SIGNING_KEY_INVALID`, `RETENTION_CHANGED`, and the damage of the catalogue.
    """
    if key is not None:
        require_maintainer(repository, key)
    watch = progress if progress is not None else SilentProgress()
    with maintaining(repository.store, clock) as lease:
        for attempt in range(1, _ATTEMPTS + 1):
            plan = plan_sweep(
                repository, now=lease.now(), grace=grace, policies=policies, proven=proven,
                writer="" if key is None else key.public,
            )  # fmt: skip
            proven = plan.merges.rows
            if not policies and not allow_many:
                _refuse_many(repository, plan)
            if key is None:
                break
            try:
                _commit(repository, plan, key, lease, clock)
                break
            except errors.RetentionChanged:
                if attempt == _ATTEMPTS:
                    raise
        swept = _Deleting(repository, lease, watch, only_declared=key is None).run(plan)
        keep_room(repository.store)
        return replace(swept, merges=plan.merges, waiting=plan.waiting)


def _commit(repository: Repository, plan: SweepPlan, key: SigningKey, lease: MaintenanceLease, clock: Clock) -> None:
    for lineage_sweep in plan.lineages:
        if lineage_sweep.needs_commit:
            lease.check()
            change = Sweep(
                tuple(point.sequence for point in lineage_sweep.going), lineage_sweep.undeclared, lineage_sweep.floor
            )
            commit_change(
                repository,
                change,
                key,
                lineage=lineage_sweep.lineage,
                cluster=lineage_sweep.cluster,
                since=lineage_sweep.last,
                now=clock.now(),
                only_after_backups=False,
            )


class _Deleting:
    """Deletes the objects of a plan after the commits were made."""

    def __init__(
        self, repository: Repository, lease: MaintenanceLease, progress: Progress, *, only_declared: bool
    ) -> None:
        self._repository, self._lease, self._progress = repository, lease, progress
        self._only_declared = only_declared
        self._removed = self._freed_bytes = 0
        self._locked: list[str] = []

    def run(self, plan: SweepPlan) -> Swept:
        pinned = pinned_points(self._repository.store, self._lease.now())
        spared, manifests, points = self._spared(pinned), 0, tuple[str, ...]()
        read = {
            planned.lineage
            for planned in plan.lineages
            if any(point.id in pinned for point in (*planned.going, *planned.again))
        }
        self._progress.begin("deleting", plan.freed_bytes)
        for swept in plan.lineages:
            undeclared = set(swept.undeclared) if self._only_declared else set()
            runs = [blob for blob in swept.runs if blob.name not in spared and blob.name not in undeclared]
            self._delete([(blob.name, blob.size) for blob in runs])
            # Delete the oldest manifests first, and stop at the first locked one, so that the remaining chain has no gap.
            if swept.lineage not in read and not (self._only_declared and swept.is_floor_new):
                before = self._removed
                self._delete([(name, 0) for name in swept.manifests], stop_at_locked=True)
                manifests += self._removed - before
        self._delete([(blob.name, blob.size) for blob in plan.batches])
        if not self._only_declared:
            # If a reader has just pinned a point, the reader needs the key slots too.
            self._delete([(name, 0) for name in (*plan.orphans, *(() if read else plan.leftovers))])
            remove_stale_pins(self._repository.store, self._lease.now())
            points = tuple(point.id for planned in plan.lineages for point in planned.going)
        return Swept(points, self._removed, self._freed_bytes, tuple(self._locked), manifests)

    def _spared(self, pinned: Collection[str]) -> set[str]:
        """The runs of points that were pinned after the plan was made. The next sweep decides about them again."""
        if not pinned:
            return set()
        lineages = read_catalogue(self._repository).lineages
        every = [
            point
            for lineage in lineages
            for point in (*lineage.manifests, *lineage.states.expired, *lineage.states.swept)
        ]
        return {run.name for point in every if point.id in pinned for run in point.runs}

    def _delete(self, objects: Sequence[tuple[str, int]], *, stop_at_locked: bool = False) -> None:
        for number, (name, size) in enumerate(objects):
            if number % BATCH == 0:
                self._lease.check()
            try:
                self._repository.store.delete(name)
            except _LOCKED:
                self._locked.append(name)
                if stop_at_locked:
                    return
                continue
            self._progress.advance(size)
            self._removed += 1
            self._freed_bytes += size


def _refuse_many(repository: Repository, plan: SweepPlan) -> None:
    going = sum(len(lineage_sweep.going) + len(lineage_sweep.again) for lineage_sweep in plan.lineages)
    fading = sum(len(lineage_sweep.fading) for lineage_sweep in plan.lineages)
    if fading > LARGEST_SHARE * plan.points:
        raise errors.RETENTION_REFUSED.error(
            f"{fading} of {plan.points} backups would lose their older revisions: each would keep only the state at the time "
            "when it was made",
            where=repository.store.location,
            why="without --allow-many, at most a fifth of all backups may be changed at once",
            next_step="check the plan with `backstay retention plan REPO`; if the plan is correct, repeat the "
            "command with --allow-many",
        )
    if going > LARGEST_SHARE * plan.points:
        raise errors.RETENTION_REFUSED.error(
            f"{going} of {plan.points} backups would be deleted for good",
            where=repository.store.location,
            why="without --allow-many, at most a fifth of all backups may be deleted at once",
            next_step="check the backups with `backstay list REPO --expired`; if all of them may be deleted, "
            "repeat the command with --allow-many",
        )


def _circumstances(repository: Repository, now: datetime, grace: timedelta) -> Circumstances:
    store = repository.store
    held = {point for hold in read_holds(repository) if hold.forbids_deletion(now, grace) for point in hold.points}
    stored = {
        blob.name: blob
        for prefix in (object_names.RUNS, object_names.MANIFESTS, object_names.KEYS)
        for blob in store.list(prefix)
    }
    return Circumstances(now, grace, stored, held, pinned_points(store, now))


def _with_protected(
    around: Circumstances,
    catalogue: Catalogue,
    every: Sequence[Manifest],
    facts: Sequence[Fact],
    policies: Sequence[ClusterPolicy],
) -> Circumstances:
    """`around` with what the policies keep. Each point follows the policy of its cluster; a point without one stays whole."""
    judged_clusters = {own.cluster for own in policies}
    others = (point for point in every if judged_clusters.isdisjoint(("", point.cluster)))
    protected = {point.id: "it belongs to another cluster" for point in others}
    with_history = {point.id for point in every}
    for own in policies:
        kept = Kept(around.held, around.pinned, own.copied)
        judged = judge(catalogue, every, around.stored, facts, own.policy, around.now, cluster=own.cluster, kept=kept)
        protected.update(judged.wanted)
        with_history.intersection_update(judged.with_history)
    return replace(around, protected=protected, protected_history=with_history)


def _orphans(catalogue: Catalogue, around: Circumstances) -> Iterator[str]:
    """Old runs of lineages without a manifest. No commit can name them before they are deleted, so they must be very old."""
    known = {lineage.id for lineage in catalogue.lineages if lineage.last}
    for name, blob in around.stored.items():
        if around.now - blob.modified >= FOREIGN_AGE and object_names.is_run(name) and name.split("/")[1] not in known:
            yield name
