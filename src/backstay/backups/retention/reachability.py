"""Find the objects that can be deleted from one chain of backups (lineage). The `sweep` module performs the deletion.

* A backup can be deleted if it is marked for deletion, its grace period has passed, and it is not on hold or in use.
  Unless an operator deleted it on this host, two more conditions apply: the retention policy must allow the deletion,
  and a later backup must have been compared with it to check for data loss.
* The revision history of a retained backup can be deleted separately. The backup can then be restored only at its own
  revision.
* A data file can be deleted if no remaining backup needs it, a verified merged file has replaced it, or no manifest
  references it.
* A manifest can be deleted only if it precedes the oldest manifest that is still needed.

Objects are kept if in doubt. A retained backup protects the data files that it references and any merged files that
replaced them. A manifest's age is measured from its own timestamp or its storage time, whichever is later. Backups
signed with an already revoked key are kept as evidence.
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
"""The minimum age of an unreferenced data file before it is deleted. A newer file may belong to an upload in progress."""
MANIFEST_AGE = timedelta(days=7)
FOREIGN_AGE = timedelta(days=30)
"""How old a data file must be before it is deleted, if it belongs to a chain of backups (a lineage) that has no manifests."""
MOST_RUNS = 100_000
"""The maximum number of data files that one prune deletes from a lineage, because they must all be listed in a single
signed document. Later prunes delete the rest.
"""
_MANIFESTS_WORTH_A_COMMIT = 100


class FloorPlan(NamedTuple):
    """The plan for deleting the old manifests of a backup chain.

    * `floor`: the start of the chain, which the next commit records.
    * `keep_from`: the sequence number of the oldest manifest to keep.
    * `is_new`: whether the start has moved forward. If so, a commit is needed to record it even if nothing else
      changes.
    """

    floor: Floor | None
    keep_from: int
    is_new: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class LineagePlan:
    """The objects that a prune deletes from one lineage (a chain of backups). Before a backup or data file is deleted,
    its deletion must be declared in a commit to the repository.
    """

    lineage: str
    cluster: str
    last: int
    """The sequence number of the newest manifest that was read."""
    keep_reasons: Mapping[str, str]
    """The reason why each marked backup is not yet deleted, keyed by backup ID."""
    remove_points: tuple[Manifest, ...]
    remove_history_of: tuple[Manifest, ...]
    remove_runs: tuple[Blob, ...]
    remove_manifests: tuple[str, ...]
    undeclared_points: tuple[Manifest, ...]
    """The backups that this prune deletes and that no earlier prune has recorded as deleted. This is a subset of
    `remove_points`.
    """
    undeclared_runs: tuple[str, ...]
    floor: Floor | None
    is_floor_new: bool

    @property
    def needs_commit(self) -> bool:
        """Whether the prune must first write a repository commit, because it deletes something that no earlier commit
        has recorded for deletion.
        """
        return bool(self.undeclared_points or self.undeclared_runs or self.is_floor_new)


@dataclass(frozen=True, kw_only=True)
class Inventory:
    """The state of a repository as read by a prune.

    * `stored`: the stored objects, by name.
    * `held`, `pinned`: the IDs of the backups that are on hold and in use, respectively.
    * `protected`: the backups that a deletion mark alone cannot remove, each with the reason.
    * `protected_history`: the backups whose revision history is kept.
    * `proven`: the IDs (`MergedRow.id`) of the merged data files that have been verified against the original files.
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
    """The public key of the maintenance host. It is empty when pruning a replica of another repository, because no
    commits are written there.
    """
    batches: Collection[str] = ()
    """The names of all archive batches. Their deletion is decided by `unneeded_batches` instead of this module."""
    continuing: Collection[str] = ()
    """The lineages (chains of backups) whose parent lineage still contains backups."""
    uncompared: Collection[str] = ()
    """The IDs of the backups that cannot expire yet, because they have not been compared with a later backup to check
    for data loss.
    """
    deleted_by_hand: Collection[str] = ()
    """The IDs of the backups that an operator deleted manually on this host, provided that a good later backup exists
    (see `with_good_successor`).

    These backups can be pruned even if the retention policy would keep them, and even if they have not been compared
    with a later backup to check for data loss.
    """
    proofs: Collection[str] = ()
    """The IDs of the manifests that must be kept because they record the result of an existing backup's data loss
    check. The backup may need that record to expire.
    """

    @cached_property
    def sizes(self) -> Mapping[str, int]:
        """The size of each stored object, keyed by name."""
        return {name: blob.size for name, blob in self.stored.items()}

    @cached_property
    def of_lineage(self) -> Mapping[str, Sequence[Blob]]:
        """The stored data files and manifests, grouped by lineage."""
        by_lineage: dict[str, list[Blob]] = {}
        for name, blob in self.stored.items():
            if name.startswith((object_names.RUNS, object_names.MANIFESTS)):
                by_lineage.setdefault(name.split("/", 2)[1], []).append(blob)
        return by_lineage

    def age(self, manifest: Manifest) -> timedelta:
        """Return the time since a manifest was signed or stored, whichever was later, or zero if it is not stored."""
        blob = self.stored.get(manifest.where)
        return timedelta(0) if blob is None else self.now - max(manifest.time, blob.modified)


def plan_lineage(lineage: Lineage, inventory: Inventory) -> LineagePlan:
    """Decide what to keep and what to delete in `lineage`, which must be intact."""
    states = lineage.states
    manifests = {manifest.sequence: manifest for manifest in (*lineage.manifests, *lineage.ignored)}
    # An earlier prune recorded these backups as deleted but did not remove their files.
    declared = still_readable(states, inventory.sizes)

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
    """Return the reason why a backup that is marked for deletion must still be kept, or an empty string if it can be
    deleted. `mark` is the manifest that marked the backup for deletion.
    """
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
    """Check whether the backup's revision history can be deleted. This requires that maintenance has marked the history
    for removal, that the grace period has passed, and that nothing else, such as a hold, protects the history.
    """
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
    """Return the names of the data files that pruning must keep. The backups in `state_only` are kept without their
    revision history, so their history files are omitted.
    """
    old_merges = {row.id for row in lineage.states.rows if inventory.age(manifests[row.sequence]) >= inventory.grace}
    trusted_merges = old_merges.intersection(inventory.proven)
    state_only_ids = {point.id for point in state_only}

    used = {run.name for manifest in lineage.ignored for run in manifest.runs}
    for point in keep:
        used.update(run.name for run in point.runs)
        used.update(run.name for run in as_stored(point, inventory.sizes, trusted_merges).runs)
        # Take the list of revision history files from the backup's original manifest, because a later commit may have
        # dropped the backup's history by mistake.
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
    # Keep every manifest that introduced a data file that is still in use. That manifest lists the file's key slots
    # (its encrypted data keys), and the list is needed to detect a corrupt slot.
    used.update(number for number, manifest in manifests.items() if any(run.name in used_runs for run in manifest.runs))
    used.update(number for number, manifest in manifests.items() if manifest.id in inventory.proofs)
    # Keep the manifest that links this chain of backups (lineage) to the earlier chain that it continues. Without the
    # link, the retention policy would treat the earlier chain as a separate cluster and keep its last backup forever.
    if lineage.id in inventory.continuing and lineage.branching is not None:
        used.add(lineage.branching.sequence)
    return min(used, default=lineage.last)


def _plan_floor(
    lineage: Lineage, manifests: Mapping[int, Manifest], inventory: Inventory, *, first_used: int
) -> FloorPlan:
    """Decide which old manifests to delete by choosing the new start of the chain (the floor). Earlier manifests are
    normally deleted.

    Moving the floor requires a commit, so it is moved only if many manifests, or all of the unused ones, can then be
    deleted.
    """
    # Find where each unbroken part of the chain starts. Manifests that were recorded as lost do not count as a break.
    # Otherwise, the start of the chain (the floor) could be moved past them, and all earlier manifests would be
    # deleted.
    part_starts = [number for number in manifests if number - 1 not in manifests and number not in lineage.bridged]
    last_part = max(part_starts)
    current = _current_floor(lineage, manifests, inventory.writer)
    if current is None:
        unchanged = FloorPlan(floor=_floor_at(last_part, manifests), keep_from=min(manifests))
    else:
        unchanged = FloorPlan(floor=current, keep_from=current.sequence)

    if first_used < last_part:
        # The chain has a gap after the oldest manifest that is still needed, so the start of the chain (the floor)
        # cannot be moved forward. Keep the whole unbroken part that contains this manifest, and delete only earlier
        # parts.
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
    """Return the start of the manifest chain (the floor) as recorded by the last prune, or None if that record cannot
    be used.

    If `writer` is given, the prune must have been signed with that key. A floor recorded by another host is not reused,
    because revoking that host would leave the chain without a starting point.
    """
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
    """Return the names of the stored manifests with a sequence number below `keep_from`, oldest first."""
    names = []
    for blob in inventory.of_lineage.get(lineage.id, ()):
        if parsed := object_names.parse_manifest_name(blob.name):
            _, number = parsed
            if number < keep_from:
                names.append(blob.name)
    return tuple(sorted(names))
