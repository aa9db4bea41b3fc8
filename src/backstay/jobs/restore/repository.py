"""Implements `restore`: selects a restore point in a repository and writes it, or copies a snapshot file."""

import contextlib
import os
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.restore.pin import kept_from_deletion
from backstay.backups.restore.restore import DataDirOptions, PointPlan, RestoredPoint, refuse_existing_file, restore
from backstay.durable import LocalDisk
from backstay.errors.suggest import OWN, advice, fragment, suggest
from backstay.repository.archive.moments import open_chosen
from backstay.repository.archive.timeline import State
from backstay.repository.lineage.catalogue import DAMAGE, readable_facts, without_lost_history
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.points.name_conflicts import name_conflicts
from backstay.repository.points.reader import PointReader
from backstay.repository.points.selection import LATEST
from backstay.repository.repository import Repository
from backstay.resolve.breaks import warn_of_deletions, warn_of_shared_names
from backstay.resolve.chosen_state import ChosenState, choose_state
from backstay.resolve.point_in_time import names_backup
from backstay.resolve.repositories import Access
from backstay.runtime.clock import Clock
from backstay.runtime.malloc import keep_small_blocks
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.restore.plan import DEFAULT_BUMP, bump_after
from backstay.telemetry import Progress, Reporter
from backstay.text.escapes import escaped
lazy from backstay.jobs.restore.snapshot import give_to_etcd
lazy from backstay.repository.record.segments import read_record
lazy from backstay.resolve.copy_choice import CopyChoice
lazy from backstay.snapshot.restore.source_check import data_directory_of
lazy from backstay.snapshot.save.offline import StoredReport, save_stored


class StateToRestore(NamedTuple):
    """The selected restore point, its reader, and the `backup` that contains the matching control-plane files."""

    chosen: ChosenState
    state: State
    """The restore point as it is reported to the user, including whether the backup's revision history has been removed."""
    point: PointReader
    backup: Manifest


def state_to_restore(
    repository: Repository, at: str, cluster: str, access: Access, reporter: Reporter, copies: CopyChoice | None = None
) -> StateToRestore:
    """Open the restore point selected by `--at`, or the newest one. If the decryption key is missing, fail instead of
    falling back to older data.
    """
    chosen = choose_state(
        repository, at, cluster, access, reporter, copies=copies, accepts_older=False, accepts_damage=True
    )
    state = chosen.state
    if names_backup(at.partition("@")[0]):
        warn_of_shared_names(repository, chosen.points, reporter)
    else:
        _require_one_cluster(repository, [point for point in chosen.points if point.cluster == state.point.cluster])
    if at not in ("", LATEST):
        warn_of_deletions(repository, state, access, reporter)
    shown = state._replace(point=without_lost_history(repository, state.point))
    return StateToRestore(chosen, shown, open_chosen(repository, state), state.point if at else chosen.points[-1])


def _require_one_cluster(repository: Repository, points: Sequence[Manifest]) -> None:
    """Raise `SourceUnclear` if two clusters share a name, because selecting by time or by newest backup could pick
    either cluster.
    """
    for name, clusters in name_conflicts(repository, points).items():
        raise errors.SourceUnclear(
            escaped(f"two clusters store their backups under the same name, {name}: {clusters}"),
            where=repository.store.location,
            next_step=advice(
                "find a backup of the correct cluster with `backstay list REPO` and `backstay show REPO --at ID`, "
                "then add --at ID"
            ),
        )


def with_bump(options: DataDirOptions, source: StateToRestore | None) -> DataDirOptions:
    """Add a default revision bump to `options` unless the user has set or disabled it. `source` is None for a snapshot
    file.

    Without a bump, a watch started before the restore would miss later changes without receiving an error. Raises
    `Usage` if members that are restored separately might get different revisions.
    """
    if options.changes.bump is not None or options.changes.keep_revision:
        return options
    bump = DEFAULT_BUMP
    if source is not None:
        bump = bump_after(_highest_known_revision(source.chosen), source.state.revision or source.point.facts.revision)
    if bump != DEFAULT_BUMP and len(options.cluster.members) > len(options.targets):
        raise errors.Usage(
            "--bump-revision is required to restore members separately, because the cluster's revision was bumped "
            "after this backup was taken",
            why="all members must start at the same revision, but a restore on another host may find different "
            "backups and therefore bump the revision by a different amount",
            next_step=f"add `{fragment('--bump-revision {}', bump)}` for every member, or restore them all at once "
            "with --all-members",
        )
    return replace(options, changes=replace(options.changes, bump=bump))


def _highest_known_revision(chosen: ChosenState) -> int:
    """Return the highest revision of any backup of the cluster, using the audit log for backups that cannot be decrypted."""
    repository, cluster = chosen.repository, chosen.state.point.cluster
    last = {(point.lineage, point.writer): point for point in chosen.points if point.cluster == cluster}
    revisions = []
    for point in last.values():
        with contextlib.suppress(*DAMAGE):  # Corruption in another backup must not prevent this restore.
            if (facts := readable_facts(repository, point)) is not None:
                revisions.append(facts.revision)
    if len(revisions) < len(last):
        revisions += [entry.revision or 0 for entry in read_record(repository, cluster).entries]
    return max(revisions, default=0)


def restore_state(
    repository: Repository,
    chosen: StateToRestore,
    plan: PointPlan,
    *,
    clock: Clock,
    progress: Progress,
    then: Callable[[], None] | None = None,
) -> RestoredPoint:
    """Execute the restore `plan`, then call `then` to restore the control-plane files. The backup normally cannot be
    pruned in the meantime.
    """
    keep_small_blocks()
    with kept_from_deletion(
        repository,
        chosen.state.point,
        clock=clock,
        entropy=os.urandom,
        progress=progress,
        since=chosen.chosen.last_sequence,
    ) as watched:
        restored = restore(chosen.point, plan, disk=LocalDisk(), clock=clock, entropy=os.urandom, progress=watched)
        if plan.directory is not None:
            give_to_etcd(plan.directory.targets, plan.directory.parent)
        if then is not None:
            then()
    return restored


def copy_snapshot(source: Path, target: Path, unpacking: Unpacking, progress: Progress) -> StoredReport:
    """Unpack and verify the file `source` and write it to `target` as a snapshot. Raises the same errors as restoring a backup."""
    refuse_existing_file(target)
    unpacking = replace(unpacking, progress=progress)
    return save_stored(source, target, unpacking=unpacking, skip_hash_check=False, disk=LocalDisk(), progress=progress)


@contextlib.contextmanager
def without_skip_hash_check(source: Path) -> Iterator[None]:
    """Rewrite SHA-256 errors for `restore`, because the original messages follow etcdutl and suggest
    `--skip-hash-check`, which `restore` does not support.
    """
    unchecked = suggest(OWN, "backstay snapshot restore {} --skip-hash-check --data-dir NEW", source)
    try:
        yield
    except errors.TrailerMismatch as problem:
        problem.next_step = advice(
            "use a different copy of the snapshot file; `{}` would restore this file even though it contains corrupt data",
            unchecked,
        )
        raise
    except errors.TrailerMissing as problem:
        problem.what = "the file does not end with the SHA-256 checksum that etcd appends to snapshots"
        if (directory := data_directory_of(source)) is not None:
            whole = suggest(OWN, "backstay snapshot restore {} --data-dir NEW", directory)
            problem.next_step = advice(
                "to restore the entire directory, run `{}`; to restore without its WAL, run `{}`", whole, unchecked
            )
        elif not problem.why:
            problem.next_step = advice(
                "specify another snapshot. Alternatively, if this file is a complete copy of `member/snap/db` from a "
                "stopped member, run `{}`",
                unchecked,
            )
        raise
