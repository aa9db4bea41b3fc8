"""Applies the maintenance commits of a lineage: decides which points stay, which are marked, and which are deleted.

    1 backup   2 backup   3 backup   4 expiry of 2   5 merge (s2 s3 -> m)   6 sweep of 2, deleting s2 and s3

After 4 the points are 1 and 3, and 2 can be recalled. After 5, m replaces s2 and s3 in point 3. After 6, nothing uses s2 and s3.
A fade removes the history runs from points; a sweep that deletes one of these runs has the same effect.
The latest commit counts. A recall undoes an expiry, a fade, and also a sweep as long as the runs still exist.
A row is the list of consecutive runs from which a merged run was made. The merged run replaces the row in every point that contains
the whole row, also in points that are newer than the merge. A point that contains only a part of the row keeps its runs.

Anybody with a writer's key can make maintenance commits. So these commits alone never cause a deletion: `retention` applies
the policy to each point again, and proves each merged run.
"""

import hashlib
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from heapq import heappop, heappush
from operator import attrgetter

from backstay.crypto.object_encryption import ObjectClass
from backstay.repository.lineage.maintenance_changes import Expiry, Fade, Merge, Recall, Row, Sweep
from backstay.repository.lineage.manifest import BACKUP, Manifest, RunReference, SlotReference

_NAME = attrgetter("name")


@dataclass(frozen=True, slots=True)
class MergedRow:
    """A row, its merged run, and the sequence and time of the manifest that committed the merge."""

    row: Row
    run: RunReference
    sequence: int
    time: datetime

    @property
    def id(self) -> str:
        """Identifies the claim that the run is equivalent to the runs it replaces; proofs refer to it. 64 hex digits."""
        return _row_id(self.run.name, self.row.replaces)


def _row_id(run: str, replaces: Iterable[str]) -> str:
    return hashlib.sha256("\n".join((run, *replaces)).encode()).hexdigest()


@dataclass(frozen=True, slots=True)
class PointStates:
    """The points of a lineage, with merged runs in place of the runs they replace."""

    points: tuple[Manifest, ...]
    """The backups that stay."""
    expired: tuple[Manifest, ...]
    """Marked, but not swept yet."""
    swept: tuple[Manifest, ...]
    """Swept; only their manifests are certain to exist."""
    marks: Mapping[int, Manifest]
    """The commit that first marked or swept a point, by the sequence of the point."""
    swept_runs: frozenset[str]
    """The names of all runs that a sweep has listed for deletion."""
    rows: tuple[MergedRow, ...]
    fades: Mapping[int, Manifest]
    """The commit that removed the history of a state-only point, by the sequence of the point."""
    history_swept: frozenset[int]
    """The sequences of points whose history a sweep has deleted."""


def point_states_of(manifests: Sequence[Manifest], ignored: Sequence[Manifest] = ()) -> PointStates:
    """Apply the maintenance commits among `manifests`, which are in order.

    `ignored` manifests have no effect, with one exception. Before a writer was revoked, maintenance may have proved a
    merged run of this writer, and deleted the original runs. Then only the merged run still has the records.
    """
    marks: dict[int, Manifest] = {}
    swept: set[int] = set()
    recalled: dict[int, int] = {}
    swept_runs: dict[str, Manifest] = {}
    fades: dict[int, Manifest] = {}
    for commit in manifests:
        match commit.change:
            case Expiry(points):
                marks |= dict.fromkeys(points, commit)
            case Fade(points):
                fades |= dict.fromkeys(points, commit)
            case Recall(points):
                for sequence in points:
                    marks.pop(sequence, None)
                    fades.pop(sequence, None)
                    recalled[sequence] = commit.sequence
                swept -= set(points)
            case Sweep(points, deleted):
                marks = dict.fromkeys(points, commit) | marks
                swept |= set(points)
                swept_runs |= dict.fromkeys(deleted, commit)
    rows = rows_of(manifests)
    backups = [manifest for manifest in manifests if manifest.kind == BACKUP]
    by_first_run, slots_of = rows_by_first_run(rows), slots_by_run(manifests)
    resolved = [_read_through(backup, by_first_run, slots_of) for backup in backups]
    if any(isinstance(manifest.change, Merge) for manifest in ignored):
        every = sorted((*manifests, *ignored), key=lambda manifest: manifest.sequence)
        all_rows, all_slots = rows_by_first_run(rows_of(every)), slots_by_run(every)
        resolved = [
            replace(backup, fallback=_read_through(named, all_rows, all_slots))
            for named, backup in zip(backups, resolved, strict=True)
        ]
    history_swept = {
        backup.sequence: sweep
        for backup in backups
        if _has_any(backup, swept_runs)
        and (sweep := _history_sweep(backup, swept_runs, recalled.get(backup.sequence, 0))) is not None
    }
    # If a point was faded and then swept, the time of the fade counts, so that an interrupted sweep can finish at once.
    fades = history_swept | {backup.sequence: fades[backup.sequence] for backup in backups if backup.sequence in fades}
    resolved = [
        _with_warning(without_history(backup) if backup.sequence in fades else backup, swept_runs)
        for backup in resolved
    ]
    return PointStates(
        tuple(backup for backup in resolved if backup.sequence not in marks),
        tuple(backup for backup in resolved if backup.sequence in marks and backup.sequence not in swept),
        tuple(backup for backup in resolved if backup.sequence in swept),
        marks,
        frozenset(swept_runs),
        rows,
        fades,
        frozenset(history_swept),
    )


def _history_sweep(point: Manifest, swept_runs: Mapping[str, Manifest], recalled: int) -> Manifest | None:
    """The first sweep that deleted a history run of the point after its last recall, which is commit number `recalled`."""
    sweeps = (swept_runs[run.name] for run in point.of_kind(ObjectClass.HISTORY) if run.name in swept_runs)
    return next((sweep for sweep in sweeps if sweep.sequence > recalled), None)


def _with_warning(point: Manifest, swept_runs: Mapping[str, Manifest]) -> Manifest:
    """Flag the point if a sweep has listed its history runs. They may be deleted, even if the point was recalled since."""
    if not _has_any(point, swept_runs):
        return point
    is_swept = any(run.name in swept_runs for run in point.of_kind(ObjectClass.HISTORY))
    return replace(point, may_lack_history=True) if is_swept else point


def _has_any(point: Manifest, runs: Mapping[str, Manifest]) -> bool:
    """Whether the point names any of `runs`. This is fast for ten thousand points that name a million runs."""
    return not runs.keys().isdisjoint(map(_NAME, point.runs)) if runs else False


def without_history(point: Manifest) -> Manifest:
    """The point without its history runs: it can restore only its own revision."""
    runs = tuple(run for run in point.runs if run.kind is not ObjectClass.HISTORY)
    return replace(point, runs=runs, is_state_only=True)


def _read_through(
    point: Manifest, by_first_run: RowsByFirstRun, slots_of: Mapping[str, tuple[SlotReference, ...]]
) -> Manifest:
    """The point with merged runs, and with all slots that are needed to open its runs."""
    runs, replaced = _replace_rows(point.runs, by_first_run) if by_first_run else (point.runs, {})
    # Ten thousand points name a million runs, but all runs of an epoch share one tuple of slots. So each tuple is used only once.
    found = list(map(slots_of.get, map(_NAME, runs)))
    more = dict(zip(map(id, found), found, strict=True)).values()
    slots = tuple(dict.fromkeys((*point.slots, *(slot for references in more for slot in references or ()))))
    if runs == point.runs and slots == point.slots:
        return point
    return replace(point, runs=runs, slots=slots, replaced=replaced)


def slots_by_run(manifests: Sequence[Manifest]) -> Mapping[str, tuple[SlotReference, ...]]:
    """The slots for the key of each run: those of the first commit that named the run."""
    found: dict[str, tuple[SlotReference, ...]] = {}
    for manifest in reversed(manifests):
        found.update(dict.fromkeys(map(_NAME, manifest.runs), manifest.slots))
    return found


def rows_of(manifests: Iterable[Manifest]) -> tuple[MergedRow, ...]:
    """The rows that were merged, in the order of their commits."""
    return tuple(
        MergedRow(row, run, manifest.sequence, manifest.time)
        for manifest in manifests
        if isinstance(manifest.change, Merge)
        for row, run in zip(manifest.change.rows, manifest.runs, strict=True)
    )


type RowsByFirstRun = Mapping[str, Sequence[tuple[int, MergedRow]]]
"""Merged rows by the name of the first run that they replace, each with its place in the order of commits."""


def rows_by_first_run(rows: Iterable[MergedRow]) -> RowsByFirstRun:
    """Index the rows for `resolve`."""
    found: dict[str, list[tuple[int, MergedRow]]] = {}
    for index, row in enumerate(rows):
        found.setdefault(row.row.replaces[0], []).append((index, row))
    return found


def resolve(runs: Sequence[RunReference], by_first_run: RowsByFirstRun) -> tuple[RunReference, ...]:
    """Replace each complete row in `runs` with its merged run. Rows of merged runs are replaced too."""
    return _replace_rows(runs, by_first_run)[0]


def _replace_rows(
    runs: Sequence[RunReference], by_first_run: RowsByFirstRun
) -> tuple[tuple[RunReference, ...], Mapping[str, tuple[RunReference, ...]]]:
    """Do what `resolve` does, and also return the runs that each merged run replaced, by the name of the merged run.

    Rows apply in the order of their commits, so a later row cannot require runs that a sweep deleted because of an earlier row. A
    merged run is not used if its name already occurred. So the replacements always form a tree, whoever wrote the rows.
    """
    left, known = list(runs), {run.name for run in runs}
    replaced: dict[str, tuple[RunReference, ...]] = {}
    waiting = {position: merged_row for run in runs for position, merged_row in by_first_run.get(run.name, ())}
    indexes = sorted(waiting)
    while indexes:
        row = waiting[heappop(indexes)]
        at = index_of_runs(row.row.replaces, left)
        if at is None or row.run.name in known:
            continue
        end = at + len(row.row.replaces)
        known.add(row.run.name)
        replaced[row.run.name] = tuple(left[at:end])
        left[at:end] = [row.run]
        for index, following in by_first_run.get(row.run.name, ()):
            waiting[index] = following
            heappush(indexes, index)
    return tuple(left), replaced


def index_of_runs(names: Sequence[str], runs: Sequence[RunReference]) -> int | None:
    """The index at which runs with these names follow one another; None if they do not."""
    for at in range(len(runs) - len(names) + 1):
        if runs[at].name == names[0] and all(run.name == name for run, name in zip(runs[at:], names, strict=False)):
            return at
    return None


def as_stored(point: Manifest, stored: Mapping[str, int], proven: Collection[str] = ()) -> Manifest:
    """Choose the runs to read: a merged run only if it is `proven`, or if a run that it replaces is missing.

    Anybody with a writer's key can claim that a merged run is equivalent to the runs that it replaces. So these runs are read as
    long as they exist. `stored` has the sizes of existing runs by name. A recalled point whose history is incomplete becomes
    state-only.
    """
    seen = replace(point, runs=_with_originals(point.runs, point, stored, proven))
    if point.fallback is not None and not _has_state(seen, stored):
        other = as_stored(point.fallback, stored, proven)
        if _has_state(other, stored):
            seen = without_history(other) if point.is_state_only else other
    return without_history(seen) if point.may_lack_history and not has_history(seen, stored) else seen


def as_promised(point: Manifest, stored: Mapping[str, int]) -> Manifest:
    """Like `as_stored`, but a recalled point keeps its missing history, so that `verify` and `repair` report it.

    No commit tells whether a sweep deleted that history before the recall, or whether it was lost afterwards.
    """
    return as_stored(replace(point, may_lack_history=False), stored)


def replaced_by(
    row: MergedRow, point: Manifest, stored: Mapping[str, int], proven: Collection[str]
) -> tuple[RunReference, ...]:
    """The runs that the merged run of `row` replaces in `point`, and to which it must be equivalent.

    They are chosen as in `as_stored`. Empty if it replaces nothing in this point, or if some of these runs no longer exist.
    """
    parts = point.replaced.get(row.run.name, ())
    if tuple(run.name for run in parts) != row.row.replaces:
        return ()
    runs = _with_originals(parts, point, stored, proven)
    return runs if all(_is_there(run, stored) for run in runs) else ()


def _with_originals(
    runs: Sequence[RunReference], point: Manifest, stored: Mapping[str, int], proven: Collection[str]
) -> tuple[RunReference, ...]:
    """`runs`, with the original runs in place of each merged run that is unproven and whose originals still exist."""
    there = {
        run.name
        for references in (point.runs, *point.replaced.values())
        for run in references
        if _is_there(run, stored)
    }
    opened: set[str] = set()
    for name, parts in point.replaced.items():
        is_proven = name in there and _row_id(name, (part.name for part in parts)) in proven
        if not is_proven and all(part.name in opened or part.name in there for part in parts):
            opened.add(name)
    left, found = list(reversed(runs)), []
    while left:
        run = left.pop()
        if run.name in opened:
            left += reversed(point.replaced[run.name])
        else:
            found.append(run)
    return tuple(found)


def still_readable(states: PointStates, stored: Mapping[str, int]) -> tuple[Manifest, ...]:
    """The swept points whose state can still be read."""
    return tuple(manifest for manifest in states.swept if _has_state(as_stored(manifest, stored), stored))


def _has_state(point: Manifest, stored: Mapping[str, int]) -> bool:
    return all(_is_there(run, stored) for run in without_history(point).runs)


def _is_there(run: RunReference, stored: Mapping[str, int]) -> bool:
    return stored.get(run.name) == run.size


def has_history(named: Manifest, stored: Mapping[str, int]) -> bool:
    """Whether all history runs that the point names exist, whatever maintenance commits say."""
    return all(_is_there(run, stored) for run in named.of_kind(ObjectClass.HISTORY))
