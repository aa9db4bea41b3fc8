"""The job of `restore`: chooses a state of a repository and writes it, or copies a snapshot file. `cli` only shows the result."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from backstay import errors
from backstay.backups.restore.pin import kept_from_deletion
from backstay.backups.restore.restore import PointPlan, RestoredPoint, refuse_existing_file, restore
from backstay.durable import LocalDisk
from backstay.errors.suggest import OWN, advice, fragment, suggest
from backstay.formats.times import lacks_offset, read_time
from backstay.repository.archive.moments import open_chosen
from backstay.repository.archive.timeline import State
from backstay.repository.lineage.catalogue import without_lost_history
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.points.candidates import read_candidates
from backstay.repository.points.reader import PointReader
from backstay.repository.points.selection import LATEST, choose, choose_newest
from backstay.repository.repository import Repository
from backstay.resolve.breaks import warn_if_extra, warn_of_breaks, warn_of_deletions, warn_of_shared_names
from backstay.resolve.repositories import Access
from backstay.runtime.clock import Clock
from backstay.runtime.malloc import keep_small_blocks
from backstay.snapshot.opened import Unpacking
from backstay.telemetry import Progress, Reporter

if TYPE_CHECKING:
    from backstay.snapshot.save.offline import StoredReport


class ChosenState(NamedTuple):
    """The state to restore with its reader, and the `backup` whose companions belong to it."""

    state: State
    point: PointReader
    backup: Manifest
    since: int
    """The newest manifest of the lineage that was read."""
    problem: errors.BackstayError | None = None
    """The damage of the archive that hides newer changes."""


def choose_state(
    repository: Repository, at: str | None, cluster: str, access: Access, reporter: Reporter
) -> ChosenState:
    """The state that --at names, or else the newest. Reports every reason to doubt it."""
    catalogue = read_candidates(repository, LATEST if at is None else at, cluster)
    if at is not None and catalogue.damage and catalogue.is_named(at):
        reporter.warn(
            f"the repository is damaged: {catalogue.damage[0]}; the restore continues, because the backup that you named can be "
            "verified on its own"
        )
    else:
        catalogue.require_sound()
    points = catalogue.of_cluster(cluster)
    warn_of_shared_names(repository, points, reporter)
    if at in (None, LATEST):
        warn_of_breaks(repository, access, cluster, reporter)
    if at is None:
        state, problem = choose_newest(repository, points)
        backup = points[-1]
    else:
        _note_time_zone(at, reporter)
        state = choose(repository, points, at)
        problem = None
        backup = state.point
    if at is None and state.window is not None:
        from backstay.resolve.archived_deletions import warn_of_mass_deletion

        warn_of_mass_deletion(repository, state, access, reporter)
    elif at in (None, LATEST):
        warn_if_extra(repository, state.point, access, reporter)
    warn_of_deletions(repository, state, access, reporter)
    point = open_chosen(repository, state)
    shown = state._replace(point=without_lost_history(repository, state.point))
    return ChosenState(shown, point, backup, catalogue.last_of(state.point.lineage), problem)


def restore_state(
    repository: Repository,
    chosen: ChosenState,
    plan: PointPlan,
    *,
    clock: Clock,
    progress: Progress,
    then: Callable[[], None] | None = None,
) -> RestoredPoint:
    """Carry out `plan`, and `then` restore the companions. No retention deletes the backup meanwhile."""
    keep_small_blocks()
    with kept_from_deletion(
        repository, chosen.state.point, clock=clock, entropy=os.urandom, progress=progress, since=chosen.since
    ) as watched:
        restored = restore(chosen.point, plan, disk=LocalDisk(), clock=clock, entropy=os.urandom, progress=watched)
        if plan.directory is not None:
            from backstay.resolve.snapshot_restore import give_to_etcd

            give_to_etcd(plan.directory.targets, plan.directory.parent)
        if then is not None:
            then()
    return restored


def copy_snapshot(source: Path, target: Path, unpacking: Unpacking, progress: Progress) -> StoredReport:
    """Unpack and verify the file `source`, and write it as the snapshot `target`. Raises as a restore of a backup does."""
    from backstay.snapshot.save.offline import save_stored

    refuse_existing_file(target)
    unpacking = replace(unpacking, progress=progress)
    return save_stored(source, target, unpacking=unpacking, skip_hash_check=False, disk=LocalDisk(), progress=progress)


@contextlib.contextmanager
def without_skip_hash_check(source: Path) -> Iterator[None]:
    """The errors about a SHA-256 are those of etcdutl, and name an option that `restore` does not have."""
    unchecked = suggest(OWN, "backstay snapshot restore {} --skip-hash-check --data-dir NEW", source)
    try:
        yield
    except errors.TrailerMismatch as problem:
        problem.next_step = advice("use another copy of this snapshot; `{}` would restore the damage too", unchecked)
        raise
    except errors.TrailerMissing as problem:
        from backstay.snapshot.restore.source_check import data_directory_of

        problem.what = "the file does not end with the SHA-256 of a snapshot"
        if (directory := data_directory_of(source)) is not None:
            whole = suggest(OWN, "backstay snapshot restore {} --data-dir NEW", directory)
            problem.next_step = advice("restore the whole directory: `{}`; without its log: `{}`", whole, unchecked)
        elif not problem.why:
            problem.next_step = advice(
                "name another snapshot; or, if this one is a complete copy of `member/snap/db` of a stopped member, run `{}`",
                unchecked,
            )
        raise


def _note_time_zone(at: str, reporter: Reporter) -> None:
    """If this host is not in UTC, say how a time without an offset was understood, because it may be meant as a local time."""
    span = read_time(at) if lacks_offset(at) else None
    local = None if span is None else span.begin.replace(tzinfo=None).astimezone()
    if local is not None and local.utcoffset():
        wanted = fragment("--at {}", f"{at}{local:%z}")
        reporter.note(f"`{at}` is a time in UTC; for the local time of this host, write `{wanted}`")
