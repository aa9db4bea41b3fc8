"""Finds the objects of one lineage that can be deleted.

    going       marked points after their grace period that are not held, not in use, and not kept by the policy
    again       points that an earlier sweep has named but not deleted, if they meet the same conditions
    fading      points that stay but lose their history; they can still restore their own revision
    runs        runs that no remaining point needs, that proven merged runs have replaced, or that no manifest names (orphans)
    floor       the first manifest that is still needed; older manifests can be deleted

In doubt an object is kept. A remaining point protects the runs that it names, and the merged runs that replaced them. The age of a
manifest counts from the time in it or from the time when it was stored, whichever is later. Manifests of a revoked writer stay as
evidence. This module only finds objects; `sweep` deletes them.
"""

from __future__ import annotations

import itertools
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import cached_property

from backstay.blobs.interface import Blob
from backstay.crypto.object_encryption import ObjectClass
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import Lineage
from backstay.repository.lineage.maintenance_changes import Floor, Sweep
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.lineage.point_states import as_stored, still_readable

GRACE = timedelta(hours=24)
ORPHAN_AGE = timedelta(hours=96)
"""Younger runs that no manifest names may belong to an upload that is still running."""
MANIFEST_AGE = timedelta(days=7)
FOREIGN_AGE = timedelta(days=30)
"""Runs of a lineage without any manifest stay until they are this old."""
MOST_RUNS = 100_000
"""One sweep deletes at most this many runs of a lineage, because one signed document names them. Later sweeps delete the rest."""
_WORTH_A_FLOOR = 100


@dataclass(frozen=True, slots=True)
class LineageSweep:
    """The objects of a lineage that can be deleted. `last` is the number of the newest manifest that was read.

    `waiting` are marked points that stay for now. `fading` are points that stay and lose their history. `undeclared` are the names
    of `runs` that no commit of a sweep lists yet.
    """

    lineage: str
    cluster: str
    last: int
    going: tuple[Manifest, ...]
    again: tuple[Manifest, ...]
    runs: tuple[Blob, ...]
    undeclared: tuple[str, ...]
    floor: Floor | None
    is_floor_new: bool
    manifests: tuple[str, ...]
    waiting: tuple[tuple[str, str], ...]
    fading: tuple[Manifest, ...] = ()

    @property
    def needs_commit(self) -> bool:
        """Whether the sweep deletes something that no commit has named yet."""
        return bool(self.going or self.undeclared or self.is_floor_new)


@dataclass(frozen=True)
class Circumstances:
    """Further input of a sweep: the stored objects by name, and the ids of points that are held or in use (`pinned`).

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

    @cached_property
    def sizes(self) -> Mapping[str, int]:
        """The size of each stored object."""
        return {name: blob.size for name, blob in self.stored.items()}

    @cached_property
    def of_lineage(self) -> Mapping[str, Sequence[Blob]]:
        """The stored runs and manifests of each lineage."""
        found: dict[str, list[Blob]] = {}
        for name, blob in self.stored.items():
            if name.startswith((object_names.RUNS, object_names.MANIFESTS)):
                found.setdefault(name.split("/", 2)[1], []).append(blob)
        return found

    def age(self, manifest: Manifest) -> timedelta:
        """The time since a manifest was signed or stored, whichever was later; zero if it is not stored."""
        blob = self.stored.get(manifest.where)
        return timedelta(0) if blob is None else self.now - max(manifest.time, blob.modified)


def plan_lineage(lineage: Lineage, around: Circumstances) -> LineageSweep:
    """The deletable objects of `lineage`, which must be sound."""
    states = lineage.states
    by_number = {manifest.sequence: manifest for manifest in (*lineage.manifests, *lineage.ignored)}
    undeleted = still_readable(states, around.sizes)
    swept = {manifest.sequence for manifest in undeleted}
    going: list[Manifest] = []
    waiting: list[tuple[Manifest, str]] = []
    for point in (*states.expired, *undeleted):
        if why := _why_it_waits(point, states.marks[point.sequence], around):
            waiting.append((point, why))
        else:
            going.append(point)
    staying = (*states.points, *(point for point, _ in waiting))
    losing = [
        manifest
        for manifest in staying
        if manifest.is_state_only and _may_fade(manifest, states.fades[manifest.sequence], around)
    ]
    needed = _needed(lineage, staying, losing, by_number, around)
    named = {run.name for manifest in by_number.values() for run in manifest.runs} | states.swept_runs
    stored = around.of_lineage.get(lineage.id, ())
    own = [blob for blob in stored if object_names.is_run(blob.name) and blob.name not in around.batches]
    unneeded = (
        blob
        for blob in own
        if blob.name not in needed and (blob.name in named or around.now - blob.modified >= ORPHAN_AGE)
    )
    runs = tuple(itertools.islice(unneeded, MOST_RUNS))
    ending = {blob.name for blob in runs}
    fading = tuple(manifest for manifest in losing if not ending.isdisjoint(_history(by_number[manifest.sequence])))
    wanted = {manifest.sequence for manifest in staying} | {
        row.sequence for row in states.rows if row.run.name in needed
    }
    # The first manifest that names a run also lists the run's key slots. Without this list, nobody would notice a damaged slot.
    wanted |= set(_first_named(needed, by_number).values())
    # Without the link to its parent, a policy would take the parent for another cluster, and keep its last point for ever.
    if lineage.id in around.continuing and lineage.branching is not None:
        wanted.add(lineage.branching.sequence)
    floor, is_new, above = _floor(lineage, min(wanted, default=lineage.last), by_number, around)
    numbers = ((blob.name, object_names.parse_manifest_name(blob.name)) for blob in stored)
    below = sorted(name for name, position in numbers if position is not None and position[1] < above)
    return LineageSweep(
        lineage.id,
        next((manifest.cluster for manifest in reversed(lineage.manifests)), ""),
        lineage.last,
        tuple(manifest for manifest in going if manifest.sequence not in swept),
        tuple(manifest for manifest in going if manifest.sequence in swept),
        runs,
        tuple(sorted(ending - states.swept_runs)),
        floor,
        is_new,
        tuple(below),
        tuple((point.id, why) for point, why in waiting),
        fading,
    )


def _why_it_waits(point: Manifest, mark: Manifest, around: Circumstances) -> str:
    if point.id in around.held:
        return "protected, until a day after its protection has ended"
    if point.id in around.pinned:
        return "in use, until the restore that reads it has ended"
    if point.id in around.protected:
        return around.protected[point.id]
    if around.age(mark) < around.grace:
        end = around.now - around.age(mark) + around.grace
        return f"marked at {mark.time:%Y-%m-%d %H:%M}, and can be brought back until {end:%Y-%m-%d %H:%M} UTC"
    return ""


def _may_fade(point: Manifest, fade: Manifest, around: Circumstances) -> bool:
    """Whether a point that is state-only can lose the runs of its history now."""
    kept = (around.held, around.pinned, around.protected_history)
    return around.age(fade) >= around.grace and not any(point.id in ids for ids in kept)


def _first_named(needed: Collection[str], by_number: Mapping[int, Manifest]) -> dict[str, int]:
    """For each needed run, the number of the first manifest that names it."""
    found: dict[str, int] = {}
    for sequence in sorted(by_number):
        for run in by_number[sequence].runs:
            if run.name in needed:
                found.setdefault(run.name, sequence)
    return found


def _history(point: Manifest) -> Iterable[str]:
    return (run.name for run in point.of_kind(ObjectClass.HISTORY))


def _needed(
    lineage: Lineage,
    staying: Collection[Manifest],
    losing: Collection[Manifest],
    by_number: Mapping[int, Manifest],
    around: Circumstances,
) -> set[str]:
    """The runs that must stay. Points in `losing` do not need the runs of their history."""
    bare, sizes = {manifest.sequence for manifest in losing}, around.sizes

    settled = {row.id for row in lineage.states.rows if around.age(by_number[row.sequence]) >= around.grace}
    settled &= set(around.proven)
    needed = {run.name for manifest in lineage.ignored for run in manifest.runs}
    for point in staying:
        # A commit may have dropped the history of a point without a good reason. The point's own manifest still names this history.
        named = by_number[point.sequence]
        histories = () if point.sequence in bare else named.of_kind(ObjectClass.HISTORY)
        needed |= {run.name for run in (*point.runs, *as_stored(point, sizes, settled).runs, *histories)}
        if point.id in around.pinned:
            needed |= {run.name for run in named.runs}
    return needed


def _floor(
    lineage: Lineage, wanted: int, by_number: Mapping[int, Manifest], around: Circumstances
) -> tuple[Floor | None, bool, int]:
    """The floor for the next commit, whether this floor justifies a commit by itself, and the first manifest that has to stay.

    An existing floor counts only if this maintainer has signed it, because the chain loses its beginning if the writer of its floor
    is revoked. A floor justifies a commit if it frees many manifests, or all manifests that are not needed.
    """
    first = min(by_number)
    # A gap that was written off begins no new part of the chain: a floor there would give up the manifests before it.
    starts = [number for number in by_number if number - 1 not in by_number and number not in lineage.bridged]
    begins = max(starts)
    current = None
    for manifest in reversed(lineage.manifests):
        if isinstance(manifest.change, Sweep):
            current = manifest.change.floor if around.writer in ("", manifest.writer) else None
            break
    if current is not None and (
        current.sequence not in by_number or by_number[current.sequence].sha256 != current.sha256
    ):
        current = None
    if wanted < begins:
        # A needed manifest is older than a gap in the chain, so no new floor is possible. Only manifests before the previous gap
        # can be deleted.
        whole = max(number for number in starts if number <= wanted)
        return current or _at(begins, by_number), False, whole if current is not None else first
    at = begins
    following = dict(itertools.pairwise(sorted(by_number)))
    while at < wanted and at in following and around.age(by_number[at]) >= MANIFEST_AGE:
        at = following[at]
    if current is not None and current.sequence >= at:
        return current, False, at
    start = first if current is None else current.sequence
    if at > start and (at == wanted or at - start >= _WORTH_A_FLOOR):
        return _at(at, by_number), True, at
    return current or _at(begins, by_number), False, start


def _at(number: int, by_number: Mapping[int, Manifest]) -> Floor | None:
    return Floor(number, by_number[number].sha256) if number > 1 else None
