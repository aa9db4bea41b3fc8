"""Writes the new cluster's data directory next to the old one, and calculates the responses that etcd should give when
started on it.

When the data is restored depends on the source:

* A local file or directory is restored by the plan's `restore` step.
* A backup that has not been read yet is restored earlier, by `build`, before the recovery journal is created. The
  `restore` step then only moves the result into place. As a result, `--resume` does not need a repository or a private
  key, and a corrupt backup does not leave anything to roll back.

`build` can run while the operator is reviewing the plan. In that case, it also restores a local file early if the file
is not expected to change. A resumed recovery restores that file again.
"""

import json
from collections.abc import Sequence
from dataclasses import asdict, replace
from pathlib import Path

from backstay import errors
from backstay.backups.restore.restore import DataDirOptions
from backstay.backups.restore.server_check import count_restored
from backstay.durable import Disk, durable_directory, make_parents, translated, write_durable
from backstay.durable.rename import move
from backstay.formats.recovery_record import RecoveryRecord, encode_recoveries
from backstay.history.fingerprint import recoveries_of
from backstay.host.member.data_dir_swap import remove_tree
from backstay.recover.bootstrap.plan import CHANGES, RecoverPlan, cluster_of, needed_bytes
from backstay.recover.host import control_plane
from backstay.recover.sources.candidate import LocalSource
from backstay.recover.sources.choice import SourceChoice, why_not_all
from backstay.recover.sources.reader import ONLY_A_BACKUP, reopened
from backstay.recover.sources.rows import with_loss
from backstay.recover.step_context import Result, Work
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.snapshot import restore as snapshot_restore
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.opened.folder import glance
from backstay.snapshot.restore import Changes, NewCluster, RestoreResult, SourceFacts, Target
from backstay.snapshot.restore.directories import DIRECTORY_MODE
from backstay.snapshot.restore.leases import describe_dropped
from backstay.snapshot.restore.wal import write_log
from backstay.telemetry import Progress

_RESULT = "restored.json"


def can_be_built(plan: RecoverPlan, choice: SourceChoice) -> bool:
    """Check whether the data can be restored before any component is stopped and without prompting for a decryption key."""
    return plan.is_built or (_is_fixed(choice.local, plan) and not glance(choice.local.path).packed)


def build(
    plan: RecoverPlan, choice: SourceChoice, directory: Path, progress: Progress, *, disk: Disk, clock: Clock
) -> Path:
    """Restore the source `choice` into the temporary `directory` and return the directory. Read and write errors are
    propagated.
    """
    began = clock.monotonic()
    if choice.unread is not None:
        record = _record(plan, plan.revision_before)
        options = DataDirOptions(
            cluster=_cluster(plan, [*choice.recoveries, record]),
            targets=(Target(plan.cluster_name, directory),),
            changes=_changes(plan),
        )
        restored = choice.unread.restore(options, disk=disk, clock=clock, progress=progress)
        assert restored.directory is not None
        result = _result(restored.directory, record, directory, ONLY_A_BACKUP, restored.rebuilt.file.pages_sha256)
    else:
        target = Target(plan.cluster_name, directory)
        result = _restore_local(plan, choice.local, target, choice.facts, unpacking=None, disk=disk, progress=progress)
    timed = {**result, "built_seconds": round(clock.monotonic() - began, 3)}
    write_durable(disk, directory.with_name(_RESULT), json.dumps(timed).encode())
    return directory


def check(work: Work[RecoverPlan]) -> Result:
    """Raise an error if the snapshot is missing, its size has changed unexpectedly, or there is not enough disk space."""
    plan = work.plan
    if not file_status.exists(plan.snapshot):
        raise _missing(plan)
    if plan.is_built:
        return {}
    size = plan.snapshot.stat().st_size
    if _is_fixed(plan.local, plan) and size != plan.snapshot_size and not glance(plan.snapshot).packed:
        raise _changed(plan, f"{size} bytes instead of {plan.snapshot_size}")
    disk = work.host.disk(plan.data_target)
    if work.built is None and disk is not None and disk.available < needed_bytes(plan.snapshot_size, plan.local):
        raise errors.TargetFull(
            f"not enough disk space for the restored data in `{plan.data_target}`",
            where=disk.mount_point,
            next_step="free up space on this disk without deleting or moving etcd's files",
        )
    return {}


def restore(work: Work[RecoverPlan]) -> Result:
    """Create the restored data directory with the owner and permissions in the plan."""
    plan = work.plan
    built = plan.snapshot if plan.is_built else work.built
    result = _restore_source(work) if built is None else _move_built(plan, built, work.disk)
    control_plane.give_to_owner(plan, plan.data_target, plan.log_target)
    return result


def _move_built(plan: RecoverPlan, built: Path, disk: Disk) -> Result:
    saved = built.with_name(_RESULT)
    if file_status.exists(built):
        move(built, plan.data_target, disk)
    if not file_status.exists(plan.data_target) or not file_status.exists(saved):
        raise _missing(plan)
    if plan.log_target is not None:
        remove_tree(plan.data_target / "member" / "wal", disk)
        remove_tree(plan.log_target, disk)
        make_parents(disk, plan.log_target)
        cluster = cluster_of(plan)
        with durable_directory(disk, plan.log_target, mode=DIRECTORY_MODE) as log:
            write_log(disk, log, cluster.members[0], cluster)
    with translated(saved):
        result: Result = json.loads(saved.read_bytes())
    return result


def _restore_source(work: Work[RecoverPlan]) -> Result:
    plan = work.plan
    # An interrupted attempt may have left a complete directory, but rewriting it is cheaper than verifying it.
    for leftover in (plan.data_target, plan.log_target):
        if leftover is not None:
            remove_tree(leftover, work.disk)
    (target,) = plan.targets
    return _restore_local(
        plan, plan.local, target, work.source, unpacking=work.unpacking, disk=work.disk, progress=work.progress
    )


def _restore_local(
    plan: RecoverPlan,
    local: LocalSource,
    target: Target,
    source: SourceFacts | None,
    *,
    unpacking: Unpacking | None,
    disk: Disk,
    progress: Progress,
) -> Result:
    """Restore a local source into `target`. `source` is the result of inspecting `local`, if this process has already done so."""
    with reopened(local, unpacking, plan.data_target.parent, progress) as (store, why_incomplete):
        if source is None or source.state != store.state:
            source = snapshot_restore.examine(store, skip_hash_check=plan.skip_hash_check, progress=progress)
            has_other_revision = _is_fixed(local, plan) and source.revision != plan.revision_before
            if source.revision < plan.revision_before or has_other_revision:
                raise _changed(plan, f"revision {source.revision} instead of {plan.revision_before}")
        record = _record(plan, source.revision)
        cluster = _cluster(plan, [*recoveries_of(store), record])
        restore_plan = snapshot_restore.make_plan(source, _changes(plan), cluster, (target,))
        restored = snapshot_restore.restore(store, restore_plan, cluster, (target,), disk=disk, progress=progress)
    result = _result(restored, record, target.directory, why_not_all(local, why_incomplete, plan.own), source.sha256)
    return {**result, "notes": describe_dropped(source.lease_groups, plan.dropped_ttl)}


def _changes(plan: RecoverPlan) -> Changes:
    return replace(CHANGES, bump=plan.revision_after - plan.revision_before, dropped_ttl=plan.dropped_ttl)


def _cluster(plan: RecoverPlan, recoveries: Sequence[RecoveryRecord]) -> NewCluster:
    return replace(cluster_of(plan), recoveries=encode_recoveries(recoveries))


def _record(plan: RecoverPlan, revision: int) -> RecoveryRecord:
    record = RecoveryRecord.of(
        plan.compared,
        member=plan.founder,
        source_revision=revision,
        raised_to=revision + plan.revision_after - plan.revision_before,
        keys=plan.lasting_keys,
    )
    record = replace(
        record, counted_keys=plan.counted_keys, continued=plan.continued_backups, given_up=plan.given_up_backups
    )
    return with_loss(record, plan.sources[0]) if plan.sources and plan.why_incomplete else record


def _result(
    restored: RestoreResult, record: RecoveryRecord, directory: Path, why_incomplete: str, sha256: str
) -> Result:
    return {
        "restored": asdict(restored),
        "record": asdict(record),
        "resources": dict(count_restored(directory)),
        "revisions": [record.source_revision, record.raised_to],
        "why_incomplete": why_incomplete,
        "source_sha256": sha256,
    }


def _is_fixed(local: LocalSource, plan: RecoverPlan) -> bool:
    """Check whether the source is a single file that is not expected to change. A member's WAL and database can change
    until etcd is stopped.
    """
    return file_status.is_file(local.path) and local.rolled_with is None and local.path.absolute() != plan.own.database


def _missing(plan: RecoverPlan) -> errors.BackstayError:
    return errors.SourceNotFound(
        f"the recovery source `{plan.snapshot}` has been deleted or moved",
        where=str(plan.snapshot),
        next_step="copy the data back to this path",
    )


def _changed(plan: RecoverPlan, why: str) -> errors.BackstayError:
    what = "the snapshot has changed since it was inspected"
    return errors.SourceChanged(what, where=str(plan.snapshot), why=why)
