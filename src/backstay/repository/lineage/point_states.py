"""Apply a lineage's maintenance commits to determine which backups are retained, marked for deletion or pruned.

    1 backup   2 backup   3 backup   4 expiry of 2   5 merge (s2 s3 -> m)   6 sweep of 2, deleting s2 and s3

After commit 4, backups 1 and 3 are retained and backup 2 can still be unmarked. After commit 5, the data file m
replaces s2 and s3 in backup 3. After commit 6, s2 and s3 are unused.

A `Fade` removes the history files from backups, as does a `Sweep` that deletes one of those files. The latest commit
takes precedence. A `Recall` undoes an `Expiry` or a `Fade`, and also a `Sweep` if the data files still exist.

A `Row` lists the consecutive data files from which a merged file was created. The merged file replaces them in every
backup that contains all of them, including backups taken after the merge. A backup that contains only some of them is
unchanged.

Anyone with a writer's key can create maintenance commits, so before deleting files, `retention` verifies each merged
file and normally re-applies the policy to each backup.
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
    """A merged data file, the files it replaces, and the sequence number and time of the manifest that committed the merge."""

    row: Row
    run: RunReference
    sequence: int
    time: datetime

    @property
    def id(self) -> str:
        """An ID of 64 hex digits derived from the names of the merged file and the files it replaces. Verification
        records refer to the merge by this ID.
        """
        return _row_id(self.run.name, self.row.replaces)


def _row_id(run: str, replaces: Iterable[str]) -> str:
    return hashlib.sha256("\n".join((run, *replaces)).encode()).hexdigest()


@dataclass(frozen=True, slots=True)
class PointStates:
    """The backups of a lineage, grouped by status. If data files have been merged, the backups refer to the merged
    files instead of the originals.
    """

    points: tuple[Manifest, ...]
    """The retained backups."""
    expired: tuple[Manifest, ...]
    """The backups that are marked for deletion but not yet pruned."""
    swept: tuple[Manifest, ...]
    """The pruned backups. Their manifests still exist, but their data files may not."""
    marks: Mapping[int, Manifest]
    """Maps a backup's sequence number to the commit that marked the backup for deletion. If a backup was pruned without
    being marked, the commit that pruned it is used.
    """
    swept_runs: frozenset[str]
    """The names of all data files that a prune has recorded in the repository as due for deletion."""
    rows: tuple[MergedRow, ...]
    fades: Mapping[int, Manifest]
    """For each backup whose revision history was removed, the commit that removed it. The key is the backup's sequence number."""
    history_swept: frozenset[int]
    """The sequence numbers of the backups whose revision history has been pruned."""


def point_states_of(manifests: Sequence[Manifest], ignored: Sequence[Manifest] = ()) -> PointStates:
    """Determine the state of each backup by applying the maintenance commits in `manifests`, which must be in sequence
    order.

    The untrusted commits in `ignored` are not applied, but any data files that they merged are kept as a fallback. Such
    a file may be the only remaining copy of its records, if maintenance verified it and deleted the originals before
    its writer was revoked.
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
    # If a backup's history was marked for deletion and later pruned, keep the time of the marking. An interrupted prune
    # can then resume without waiting for the grace period again.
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
    """Return a commit that pruned one of the backup's revision history files, or None.

    If the backup's deletion was later cancelled, `recalled` is the sequence number of the last cancellation, and
    earlier prunes are ignored.
    """
    sweeps = (swept_runs[run.name] for run in point.of_kind(ObjectClass.HISTORY) if run.name in swept_runs)
    return next((sweep for sweep in sweeps if sweep.sequence > recalled), None)


def _with_warning(point: Manifest, swept_runs: Mapping[str, Manifest]) -> Manifest:
    """Set `may_lack_history` on a backup if a prune has selected any of its revision history files for deletion. Even
    if that deletion was later cancelled, the files may already have been deleted.
    """
    if not _has_any(point, swept_runs):
        return point
    is_swept = any(run.name in swept_runs for run in point.of_kind(ObjectClass.HISTORY))
    return replace(point, may_lack_history=True) if is_swept else point


def _has_any(point: Manifest, runs: Mapping[str, Manifest]) -> bool:
    """Check whether the backup references any data file in `runs`. This is fast enough for 10,000 backups with a
    million references in total.
    """
    return not runs.keys().isdisjoint(map(_NAME, point.runs)) if runs else False


def without_history(point: Manifest) -> Manifest:
    """Return the backup without its history files, so that it can be restored only to its own revision."""
    runs = tuple(run for run in point.runs if run.kind is not ObjectClass.HISTORY)
    return replace(point, runs=runs, is_state_only=True)


def _read_through(
    point: Manifest, by_first_run: RowsByFirstRun, slots_of: Mapping[str, tuple[SlotReference, ...]]
) -> Manifest:
    """Return the backup's manifest, adjusted for reading. Data files that have since been merged are replaced by the
    merged files. All key slots (encrypted data keys) that are required to decrypt the files are added.
    """
    runs, replaced = _replace_rows(point.runs, by_first_run) if by_first_run else (point.runs, {})
    # Process each tuple of key slots only once. 10,000 backups can contain a million file references, but all files
    # that are encrypted with the same key share one tuple.
    found = list(map(slots_of.get, map(_NAME, runs)))
    more = dict(zip(map(id, found), found, strict=True)).values()
    slots = tuple(dict.fromkeys((*point.slots, *(slot for references in more for slot in references or ()))))
    if runs == point.runs and slots == point.slots:
        return point
    return replace(point, runs=runs, slots=slots, replaced=replaced)


def slots_by_run(manifests: Sequence[Manifest]) -> Mapping[str, tuple[SlotReference, ...]]:
    """Map each data file to the key slots (encrypted copies of the daily keys) listed in the first manifest that
    referenced the file.
    """
    found: dict[str, tuple[SlotReference, ...]] = {}
    for manifest in reversed(manifests):
        found.update(dict.fromkeys(map(_NAME, manifest.runs), manifest.slots))
    return found


def rows_of(manifests: Iterable[Manifest]) -> tuple[MergedRow, ...]:
    """Return the merges recorded in `manifests`, in commit order."""
    return tuple(
        MergedRow(row, run, manifest.sequence, manifest.time)
        for manifest in manifests
        if isinstance(manifest.change, Merge)
        for row, run in zip(manifest.change.rows, manifest.runs, strict=True)
    )


type RowsByFirstRun = Mapping[str, Sequence[tuple[int, MergedRow]]]
"""An index of data file merges, keyed by the name of the first file that each merge replaces. Each merge is paired with
its position in commit order.
"""


def rows_by_first_run(rows: Iterable[MergedRow]) -> RowsByFirstRun:
    """Index merges by the first data file they replace, for use by `resolve`."""
    found: dict[str, list[tuple[int, MergedRow]]] = {}
    for index, row in enumerate(rows):
        found.setdefault(row.row.replaces[0], []).append((index, row))
    return found


def resolve(runs: Sequence[RunReference], by_first_run: RowsByFirstRun) -> tuple[RunReference, ...]:
    """Replace sequences of data files in `runs` with the files into which they were merged. A merged file is used only
    if all of its original files appear consecutively. Merged files that were later merged again are replaced in the
    same way.
    """
    return _replace_rows(runs, by_first_run)[0]


def _replace_rows(
    runs: Sequence[RunReference], by_first_run: RowsByFirstRun
) -> tuple[tuple[RunReference, ...], Mapping[str, tuple[RunReference, ...]]]:
    """Replace data files with the files into which they were merged, as `resolve` does. Also return a mapping from each
    merged file's name to the files that it replaced.

    Merges are applied in commit order, so that a later merge cannot require files that were pruned after an earlier
    one. A merge is skipped if its output has the same name as a file already seen, so that even forged commits cannot
    create a cycle.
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
    """Return the index at which the named data files appear consecutively in `runs`, or None if they do not."""
    for at in range(len(runs) - len(names) + 1):
        if runs[at].name == names[0] and all(run.name == name for run, name in zip(runs[at:], names, strict=False)):
            return at
    return None


def as_stored(point: Manifest, stored: Mapping[str, int], proven: Collection[str] = ()) -> Manifest:
    """Select the data files to read for a backup. `stored` maps the names of existing files to their sizes, and
    `proven` identifies the merged files that have been verified.

    The original files are preferred to a merged file, because anyone with a writer's key could forge a merge. The
    merged file is used only if it has been verified or one of the originals is missing.

    If a prune has left the backup's revision history incomplete (see `may_lack_history`), the backup is returned
    without that history.
    """
    seen = replace(point, runs=_with_originals(point.runs, point, stored, proven))
    if point.fallback is not None and not _has_state(seen, stored):
        other = as_stored(point.fallback, stored, proven)
        if _has_state(other, stored):
            seen = without_history(other) if point.is_state_only else other
    return without_history(seen) if point.may_lack_history and not has_history(seen, stored) else seen


def as_promised(point: Manifest, stored: Mapping[str, int]) -> Manifest:
    """Select the data files that a backup is supposed to have, so that `verify` and `repair` report any that are
    missing.

    Unlike `as_stored`, this includes the missing revision history files of a backup whose deletion was cancelled. There
    is no record of whether those files were pruned before the cancellation or lost after it.
    """
    return as_stored(replace(point, may_lack_history=False), stored)


def replaced_by(
    row: MergedRow, point: Manifest, stored: Mapping[str, int], proven: Collection[str]
) -> tuple[RunReference, ...]:
    """Return the backup's data files that were merged into the file in `row`, so that the merged file can be verified
    against them. The files are selected as in `as_stored`.

    The result is empty if the merge does not apply to this backup or some of the files no longer exist.
    """
    parts = point.replaced.get(row.run.name, ())
    if tuple(run.name for run in parts) != row.row.replaces:
        return ()
    runs = _with_originals(parts, point, stored, proven)
    return runs if all(_is_there(run, stored) for run in runs) else ()


def _with_originals(
    runs: Sequence[RunReference], point: Manifest, stored: Mapping[str, int], proven: Collection[str]
) -> tuple[RunReference, ...]:
    """Return the list of data files (`runs`), preferring original files to merged files that have not been verified.
    Such a merged file is replaced by the files that it was merged from, provided that they still exist.
    """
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
    """Return the backups that were pruned but can still be read because their data files exist. Files that contain only
    revision history are not required.
    """
    return tuple(manifest for manifest in states.swept if _has_state(as_stored(manifest, stored), stored))


def _has_state(point: Manifest, stored: Mapping[str, int]) -> bool:
    return all(_is_there(run, stored) for run in without_history(point).runs)


def _is_there(run: RunReference, stored: Mapping[str, int]) -> bool:
    return stored.get(run.name) == run.size


def has_history(named: Manifest, stored: Mapping[str, int]) -> bool:
    """Check whether all of the backup's history files exist in storage, regardless of maintenance commits."""
    return all(_is_there(run, stored) for run in named.of_kind(ObjectClass.HISTORY))
