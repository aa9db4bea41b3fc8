"""Finds the objects of one lineage that can be deleted.

    points      marked points after their grace period that are compared, not held, not in use, and not kept by the policy
    history     the older revisions of points that are kept; such a point can still restore its own revision
    runs        runs that no kept point needs, that proven merged runs have replaced, or that no manifest names (orphans)
    manifests   those below the floor, which is the first manifest that is still needed

In doubt an object is kept. A kept point protects the runs that it names, and the merged runs that replaced them. The age of a
manifest counts from the time in it or from the time when it was stored, whichever is later. Manifests of a revoked writer stay as
evidence. This module only finds objects; `sweep` deletes them.
"""

import itertools
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import cached_property
from typing import NamedTuple

from backstay.blobs.interface import Blob
from backstay.crypto.object_encryption import ObjectClass
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import Lineage
from backstay.repository.lineage.maintenance_changes import Floor, Sweep
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.lineage.point_states import as_stored, still_readable

ORPHAN_AGE = timedelta(hours=96)
"""Younger runs that no manifest names may belong to an upload that is still running."""
MANIFEST_AGE = timedelta(days=7)
FOREIGN_AGE = timedelta(days=30)
"""Runs of a lineage without any manifest stay until they are this old."""
MOST_RUNS = 100_000
"""One sweep deletes at most this many runs of a lineage, because one signed document names them. Later sweeps delete the rest."""
_MANIFESTS_WORTH_A_COMMIT = 100


class FloorPlan(NamedTuple):
    """The `floor` for the next commit, and the first manifest to keep. A floor that `is_new` justifies a commit by itself."""

    floor: Floor | None
    keep_from: int
    is_new: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class LineagePlan:
    """What a sweep removes from one lineage. A commit must declare each point and each run before it is removed."""

    lineage: str
    cluster: str
    last: int
    """The number of the newest manifest that was read."""
    keep_reasons: Mapping[str, str]
    """Why a marked point is kept for now, by its id."""
    remove_points: tuple[Manifest, ...]
    remove_history_of: tuple[Manifest, ...]
    remove_runs: tuple[Blob, ...]
    remove_manifests: tuple[str, ...]
    undeclared_points: tuple[Manifest, ...]
    """Those of `remove_points` that no earlier sweep has declared."""
    undeclared_runs: tuple[str, ...]
    floor: Floor | None
    is_floor_new: bool

    @property
    def needs_commit(self) -> bool:
        """Whether the sweep removes something that no commit has declared yet."""
        return bool(self.undeclared_points or self.undeclared_runs or self.is_floor_new)


@dataclass(frozen=True, kw_only=True)
class Inventory:
    """What a sweep has read: the stored objects by name, and the ids of points that are held or in use (`pinned`).

    `protected` points stay although they are marked; the values are the reasons. Points in `protected_history` keep their history.
    `proven` are ids of rows (`MergedRow.id`) whose merged run was compared with the runs that it replaces.
    """

    now: datetime
    grace: timedelta
    stored: Mapping[str, Blob]
    held: Collection[str]
    pinned: Collection[str]
    protected: Mapping[str, str] = field(default_factory=dict)
    protected_history: Collection[str] = ()
    proven: Collection[str] = ()
    writer: str = ""
    """The public key of the maintainer; empty for a copy of a repository, because a sweep commits nothing to a copy."""
    batches: Collection[str] = ()
    """The names of all batches of the archive. `unneeded_batches` decides about them, not this module."""
    continuing: Collection[str] = ()
    """The lineages that continue another lineage which still has points."""
    uncompared: Collection[str] = ()
    """The ids of the points for which nothing proves that they may expire."""
    deleted_by_hand: Collection[str] = ()
    """The ids of the points that a person has deleted on this host. They need neither the policy's consent nor a proof."""
    proofs: Collection[str] = ()
    """The ids of the points whose manifests have the proof for an existing point."""

    @cached_property
    def sizes(self) -> Mapping[str, int]:
        """The size of each stored object."""
        return {name: blob.size for name, blob in self.stored.items()}

    @cached_property
    def of_lineage(self) -> Mapping[str, Sequence[Blob]]:
        """The stored runs and manifests of each lineage."""
        by_lineage: dict[str, list[Blob]] = {}
        for name, blob in self.stored.items():
            if name.startswith((object_names.RUNS, object_names.MANIFESTS)):
                by_lineage.setdefault(name.split("/", 2)[1], []).append(blob)
        return by_lineage

    def age(self, manifest: Manifest) -> timedelta:
        """The time since a manifest was signed or stored, whichever was later; zero if it is not stored."""
        blob = self.stored.get(manifest.where)
        return timedelta(0) if blob is None else self.now - max(manifest.time, blob.modified)


def plan_lineage(lineage: Lineage, inventory: Inventory) -> LineagePlan:
    """Decide what to keep and what to remove in `lineage`, which must be sound."""
    states = lineage.states
    manifests = {manifest.sequence: manifest for manifest in (*lineage.manifests, *lineage.ignored)}
    declared = still_readable(states, inventory.sizes)  # by an earlier sweep, which has not removed them

    keep = list(states.points)
    keep_reasons = {}
    remove = []
    for point in (*states.expired, *declared):
        if reason := _reason_to_keep(point, states.marks[point.sequence], inventory):
            keep.append(point)
            keep_reasons[point.id] = reason
        else:
            remove.append(point)

    state_only = [point for point in keep if _has_expired_history(point, lineage, inventory)]
    used_runs = _find_used_runs(lineage, manifests, inventory, keep=keep, state_only=state_only)
    remove_runs = _find_unused_runs(lineage, manifests, inventory, used_runs=used_runs)
    first_used = _first_used_manifest(lineage, manifests, inventory, keep=keep, used_runs=used_runs)
    floor = _plan_floor(lineage, manifests, inventory, first_used=first_used)

    run_names = {run.name for run in remove_runs}
    declared_ids = {point.id for point in declared}
    return LineagePlan(
        lineage=lineage.id,
        cluster=lineage.manifests[-1].cluster if lineage.manifests else "",
        last=lineage.last,
        keep_reasons=keep_reasons,
        remove_points=tuple(remove),
        remove_history_of=tuple(point for point in state_only if run_names & _history_runs(manifests[point.sequence])),
        remove_runs=remove_runs,
        remove_manifests=_manifests_below(floor.keep_from, lineage, inventory),
        undeclared_points=tuple(point for point in remove if point.id not in declared_ids),
        undeclared_runs=tuple(sorted(run_names - states.swept_runs)),
        floor=floor.floor,
        is_floor_new=floor.is_new,
    )


def _reason_to_keep(point: Manifest, mark: Manifest, inventory: Inventory) -> str:
    """Why `point` is kept although the commit `mark` has marked it; "" if it can be removed."""
    if point.id in inventory.held:
        return "protected by a hold that is still active, or by one that ended less than a day ago"
    if point.id in inventory.pinned:
        return "in use by a restore that has not finished"
    if point.id not in inventory.deleted_by_hand:
        if point.id in inventory.protected:
            return inventory.protected[point.id]
        if point.id in inventory.uncompared:
            return (
                "kept until backstay has compared it with a later backup to check for data loss, or until you "
                "release it manually"
            )
    if inventory.age(mark) < inventory.grace:
        end = inventory.now - inventory.age(mark) + inventory.grace
        return f"marked for deletion at {mark.time:%Y-%m-%d %H:%M}; can be undeleted until {end:%Y-%m-%d %H:%M} UTC"
    return ""


def _has_expired_history(point: Manifest, lineage: Lineage, inventory: Inventory) -> bool:
    """Whether a commit has dropped the history of `point`, and nothing protects that history any longer."""
    if not point.is_state_only:
        return False
    protections = (inventory.held, inventory.pinned, inventory.uncompared, inventory.protected_history)
    if any(point.id in ids for ids in protections):
        return False
    return inventory.age(lineage.states.fades[point.sequence]) >= inventory.grace


def _history_runs(point: Manifest) -> set[str]:
    return {run.name for run in point.of_kind(ObjectClass.HISTORY)}


def _find_used_runs(
    lineage: Lineage,
    manifests: Mapping[int, Manifest],
    inventory: Inventory,
    *,
    keep: Collection[Manifest],
    state_only: Collection[Manifest],
) -> set[str]:
    """The names of the runs to keep. The points in `state_only` do not use the runs of their history."""
    old_merges = {row.id for row in lineage.states.rows if inventory.age(manifests[row.sequence]) >= inventory.grace}
    trusted_merges = old_merges.intersection(inventory.proven)
    state_only_ids = {point.id for point in state_only}

    used = {run.name for manifest in lineage.ignored for run in manifest.runs}
    for point in keep:
        used.update(run.name for run in point.runs)
        used.update(run.name for run in as_stored(point, inventory.sizes, trusted_merges).runs)
        # A commit may have dropped the history of a point without a good reason. The point's own manifest still names this history.
        original = manifests[point.sequence]
        if point.id not in state_only_ids:
            used.update(_history_runs(original))
        if point.id in inventory.pinned:
            used.update(run.name for run in original.runs)
    return used


def _find_unused_runs(
    lineage: Lineage, manifests: Mapping[int, Manifest], inventory: Inventory, *, used_runs: Collection[str]
) -> tuple[Blob, ...]:
    committed = {run.name for manifest in manifests.values() for run in manifest.runs} | lineage.states.swept_runs
    unused = []
    for blob in inventory.of_lineage.get(lineage.id, ()):
        if not object_names.is_run(blob.name) or blob.name in inventory.batches or blob.name in used_runs:
            continue
        if blob.name in committed or inventory.now - blob.modified >= ORPHAN_AGE:
            unused.append(blob)
    return tuple(unused[:MOST_RUNS])


def _first_used_manifest(
    lineage: Lineage,
    manifests: Mapping[int, Manifest],
    inventory: Inventory,
    *,
    keep: Collection[Manifest],
    used_runs: Collection[str],
) -> int:
    used = {point.sequence for point in keep}
    used.update(row.sequence for row in lineage.states.rows if row.run.name in used_runs)
    # The first manifest that names a run also lists the run's key slots. Without this list, nobody would notice a damaged slot.
    used.update(number for number, manifest in manifests.items() if any(run.name in used_runs for run in manifest.runs))
    used.update(number for number, manifest in manifests.items() if manifest.id in inventory.proofs)
    # Without the link to its parent, a policy would take the parent for another cluster, and keep its last point for ever.
    if lineage.id in inventory.continuing and lineage.branching is not None:
        used.add(lineage.branching.sequence)
    return min(used, default=lineage.last)


def _plan_floor(
    lineage: Lineage, manifests: Mapping[int, Manifest], inventory: Inventory, *, first_used: int
) -> FloorPlan:
    """Raise the floor if that frees many manifests, or all that are not used."""
    # A gap that was written off begins no new part of the chain: a floor there would give up the manifests before it.
    part_starts = [number for number in manifests if number - 1 not in manifests and number not in lineage.bridged]
    last_part = max(part_starts)
    current = _current_floor(lineage, manifests, inventory.writer)
    if current is None:
        unchanged = FloorPlan(floor=_floor_at(last_part, manifests), keep_from=min(manifests))
    else:
        unchanged = FloorPlan(floor=current, keep_from=current.sequence)

    if first_used < last_part:
        # A used manifest is older than a gap in the chain, so no new floor is possible. Only manifests before the previous gap
        # can be removed.
        if current is None:
            return unchanged
        return FloorPlan(floor=current, keep_from=max(number for number in part_starts if number <= first_used))

    highest = last_part
    successors = dict(itertools.pairwise(sorted(manifests)))
    while highest < first_used and highest in successors and inventory.age(manifests[highest]) >= MANIFEST_AGE:
        highest = successors[highest]
    if current is not None and current.sequence >= highest:
        return FloorPlan(floor=current, keep_from=highest)

    freed = highest - unchanged.keep_from
    if freed >= _MANIFESTS_WORTH_A_COMMIT or (freed > 0 and highest == first_used):
        return FloorPlan(floor=_floor_at(highest, manifests), keep_from=highest, is_new=True)
    return unchanged


def _current_floor(lineage: Lineage, manifests: Mapping[int, Manifest], writer: str) -> Floor | None:
    """The floor of the last sweep, if `writer` has signed it: a chain loses its beginning if the writer of its floor is revoked."""
    for commit in reversed(lineage.manifests):
        if not isinstance(commit.change, Sweep):
            continue
        floor = commit.change.floor
        if floor is None or writer not in ("", commit.writer):
            return None
        if floor.sequence not in manifests or manifests[floor.sequence].sha256 != floor.sha256:
            return None
        return floor
    return None


def _floor_at(number: int, manifests: Mapping[int, Manifest]) -> Floor | None:
    return Floor(sequence=number, sha256=manifests[number].sha256) if number > 1 else None


def _manifests_below(keep_from: int, lineage: Lineage, inventory: Inventory) -> tuple[str, ...]:
    """The names of the stored manifests with lower numbers, oldest first."""
    names = []
    for blob in inventory.of_lineage.get(lineage.id, ()):
        if parsed := object_names.parse_manifest_name(blob.name):
            _, number = parsed
            if number < keep_from:
                names.append(blob.name)
    return tuple(sorted(names))
