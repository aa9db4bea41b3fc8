"""Restores a snapshot file into data directories. Used by `snapshot restore`, and by `restore` when the source is a
file or directory.
"""

import contextlib
from dataclasses import dataclass, replace
from pathlib import Path

from backstay.durable import LocalDisk
from backstay.host.ownership import give_restored
from backstay.runtime import file_status
from backstay.runtime.malloc import keep_small_blocks
from backstay.snapshot import restore as snapshot_restore
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.restore import Changes, NewCluster, RestorePlan, RestoreResult, Target
from backstay.snapshot.restore.directories import refuse_occupied_targets
from backstay.snapshot.roll_forward.report import RollForward
from backstay.telemetry import Progress
lazy from backstay.snapshot.roll_forward.source import open_rolled_source


@dataclass(frozen=True, slots=True)
class RestoreOutput:
    """The JSON and YAML output of a restore: the plan, the result (null with `--dry-run`) and the `--roll-forward` report."""

    plan: RestorePlan
    result: RestoreResult | None
    roll_forward: RollForward | None = None


def restore_directories(
    source: Path,
    cluster: NewCluster,
    targets: tuple[Target, ...],
    changes: Changes,
    *,
    parent: Path | None,
    unpacking: Unpacking,
    dry_run: bool,
    progress: Progress,
    skip_hash_check: bool = False,
    log_of: Path | None = None,
) -> RestoreOutput:
    """Restore `source` into the `targets`. If `parent` is given, all targets are under that directory. If `log_of` is
    given, the WAL in that data directory is replayed on top of `source` first.

    Raises `TargetExists` or any error from opening, examining or writing the data.
    """
    refuse_occupied_targets(targets, parent)
    keep_small_blocks()
    unpacking = replace(unpacking, progress=progress)
    with contextlib.ExitStack() as stack:
        rolled = None
        if log_of is None:
            store = stack.enter_context(
                snapshot_restore.open_source(source, skip_hash_check=skip_hash_check, unpacking=unpacking)
            )
        else:
            rolled = stack.enter_context(
                open_rolled_source(source, log_of, skip_hash_check=skip_hash_check, unpacking=unpacking)
            )
            store = rolled.store
        digest = None
        if not dry_run and not skip_hash_check and store.trailer is not None and not file_status.is_dir(store.path):
            digest = stack.enter_context(snapshot_restore.SourceDigest(store))
        facts = snapshot_restore.examine(store, skip_hash_check=skip_hash_check, progress=progress, digest=digest)
        facts = rolled.described(facts) if rolled is not None else facts
        plan = snapshot_restore.make_plan(facts, changes, cluster, targets)
        result = None
        if not dry_run:
            result = snapshot_restore.restore(
                store, plan, cluster, targets, disk=LocalDisk(), progress=progress, parent=parent, digest=digest
            )
            give_to_etcd(targets, parent)
    return RestoreOutput(plan, result, rolled.report if rolled is not None else None)


def give_to_etcd(targets: tuple[Target, ...], parent: Path | None) -> None:
    """Change the owner of the restored directories to the user that etcd runs as."""
    first = targets[0]
    give_restored(first.directory, *((first.directory, first.wal_directory) if parent is None else (parent,)))
