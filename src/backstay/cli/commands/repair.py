"""The `backstay repair` command, which replaces a repository's corrupt files, records unrecoverable data as lost and
takes a full backup.
"""

from pathlib import Path

import click

from backstay import errors
from backstay.cli.commands.repair_format import switch_format
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.options.shared import ask_password, connection_options, switch_option
from backstay.cli.output.backups import time_plain
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import bullets
from backstay.errors import ExitStatus
from backstay.errors.suggest import advice
from backstay.jobs.backup.manual_backup import BackupRequest
from backstay.jobs.repair.plan import PlannedRepair, planned_repair
from backstay.jobs.repair.steps import Repair, RepairResult
from backstay.repository import object_names
from backstay.repository.lineage.manifest import Manifest, require_cluster
from backstay.repository.retention.holds import read_holds
from backstay.resolve.connection_options import ConnectionSettings
from backstay.resolve.repository_names import look_up
from backstay.text.escapes import escaped


@repository_command(
    examples="""
    backstay repair near --dry-run
    backstay repair near --identity operator.key
    backstay repair /mnt/backups --copy s3://bucket/etcd --from live
    backstay repair near --upgrade-format --root-key recovery.txt
    """,
    changes=True,
    asks=True,
)
@connection_options
@click.option(
    "--copy",
    "copies",
    multiple=True,
    metavar="LOCATION",
    help="Another repository that can supply replacement files; may be repeated. It must be either a copy of REPO "
    "created by `backstay copy` or the original repository that REPO was copied from.",
)
@click.option(
    "--from",
    "source",
    default="",
    metavar="FILE|DIR|live",
    help="The data source for the full backup that backstay takes after the repair. Default: the running etcd "
    "specified by backstay.toml or --endpoints.",
)
@click.option(
    "--cluster", default="", metavar="NAME", help="The cluster to back up, if REPO contains several clusters."
)
@switch_option(
    "--versions-checked",
    help="Confirm that you have manually searched the bucket for older versions of the missing files. When backstay "
    "cannot list object versions, this confirmation is required before files are recorded as lost.",
)
@switch_option(
    "--upgrade-format",
    help="Upgrade REPO to the latest repository format instead of repairing it. Existing backups are not rewritten. "
    "backstay 0.7.0 and earlier do not support the new format.",
)
@click.option(
    "--root-key",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="The file containing REPO's recovery kit; used only with --upgrade-format.",
)
def command(
    call: RepositoryCall,
    *,
    copies: tuple[str, ...],
    source: str,
    cluster: str,
    versions_checked: bool,
    upgrade_format: bool,
    root_key: Path | None,
    connection: ConnectionSettings,
) -> int:
    """Repair REPO: read every file, replace corrupt files with intact ones, record unrecoverable data as lost, and take a full
    backup.

    Run this command on a host that takes backups. Replacement files are taken from that host, from older object
    versions in an S3 bucket, and from --copy. With --identity, entire backups can also be recovered from the other
    repositories in backstay.toml. The command lists any unrecoverable data and asks for confirmation before recording
    it as lost. A repair does not destroy any data: replaced files are kept in the `quarantine` directory, and lost
    backups are only marked for deletion.

    The exit status is 4 if some corruption remains. It is 3 if a new backup could not be taken, if the next backup would fail, or
    if etcd has lost data.
    """
    if upgrade_format:
        if copies or source or cluster or versions_checked:
            raise errors.Usage(
                "--upgrade-format cannot be combined with --copy, --from, --cluster or --versions-checked",
                next_step="repair the repository first and then upgrade its format",
            )
        switch_format(call, root_key)
        return ExitStatus.OK
    if root_key is not None:
        raise errors.Usage(
            "--root-key can only be used with --upgrade-format", next_step="omit it to repair the repository"
        )
    if cluster:
        require_cluster(cluster)
    request = BackupRequest(
        location=call.location, cluster=cluster, connection=connection, ask_password=ask_password, source=source
    )
    locations = [_location_of(copy, call) for copy in copies]
    with (
        call.progress() as progress,
        planned_repair(call.location, locations, call.access, call.reporting, progress) as planned,
    ):
        progress.finish()
        if planned.plan.loses_data:
            _warn_before_write_off(call, planned, versions_checked=versions_checked)
        repair = Repair(planned, request, call.access, call.reporting, progress)
        if not call.dry_run:
            repair.run(lambda: call.confirm(f"{_plan_text(planned)}\n\nAccept this data loss and continue?"))
    result = repair.result
    call.show(_as_data(planned, result, is_done=not call.dry_run), lambda: _as_text(planned, result, call))
    for warning in (*result.warnings, *result.left):
        call.reporting.warn(warning)
    if result.left:
        return ExitStatus.VERIFICATION_FAILED
    return ExitStatus.WARNINGS if result.warnings else ExitStatus.OK


def _location_of(text: str, call: RepositoryCall) -> str:
    named = look_up(text, call.access.config, call.environment, Path())
    return text if named is None else named.entry.location


def _warn_before_write_off(call: RepositoryCall, planned: PlannedRepair, *, versions_checked: bool) -> None:
    if planned.hides_versions and not versions_checked:
        raise errors.ObjectMissing(
            "no changes were made, because the missing files may still be recoverable from older object versions in "
            "the storage backend",
            where=planned.repository.store.location,
            why="backstay cannot list object versions in this storage backend. The repair would do the following:\n\n"
            f"{_plan_text(planned)}",
            next_step="restore the files with the storage provider's tools and run the command again. On S3, you can "
            "instead grant backstay s3:ListBucketVersions and s3:GetObjectVersion. If no older versions exist, add "
            "--versions-checked",
        )
    lost = {point.id for point in planned.plan.write_off}
    for hold in () if planned.plan.lost_holds else read_holds(planned.repository):
        if hold.is_active(call.now()) and (held := sorted(lost.intersection(hold.points))):
            call.reporting.warn(
                f"hold {hold.id} ({escaped(hold.reason)}) protects backups that have been lost: {', '.join(held)}"
            )


def _as_data(planned: PlannedRepair, result: RepairResult, *, is_done: bool) -> dict[str, Plain]:
    plan = planned.plan
    return {
        "replaced": [{"name": name, "from": store.location} for name, store in sorted(plan.copy.items())],
        "new_key_files": [*sorted(plan.new_slots)],
        "quarantined": [*plan.quarantine],
        "written_off": [point.id for point in plan.write_off],
        "brought_back": [point.id for point in plan.bring_back],
        "history_dropped": [point.id for point in plan.drop_history],
        "lost_files": [*map(str, plan.losses.manifests), *sorted(plan.losses.files)],
        "archive_gaps_after": [*sorted(plan.losses.archives)],
        "found_elsewhere": [{"id": transfer.point.id, "repository": transfer.name} for transfer in planned.transfers],
        "transferred": [point.id for point in result.transferred],
        "full_backup": None if result.full_backup is None else result.full_backup.id,
        "left": [*result.left],
        "changed": is_done and bool(plan.changes_anything or result.transferred or result.full_backup),
    }


def _plan_text(planned: PlannedRepair) -> str:
    plan = planned.plan
    holds: list[str] = [advice("{}; see `backstay hold list REPO`", name) for name in plan.lost_holds]
    sections = {
        "Replace these files": [f"{name}, from {store.location}" for name, store in sorted(plan.copy.items())],
        "Re-encrypt these key files": sorted(plan.new_slots),
        f"Move these files to {object_names.QUARANTINE}, because other files contain the same data": list(
            plan.quarantine
        ),
        "Reinstate these backups, whose files are available again": list(map(_backup_text, plan.bring_back)),
        "Record these files as lost": [*map(str, plan.losses.manifests), *sorted(plan.losses.files)],
        "Record these backups as lost": list(map(_backup_text, plan.write_off)),
        "Keep these backups without their revision history": list(map(_backup_text, plan.drop_history)),
        "Record that the change archive has a gap after these backups": sorted(plan.losses.archives),
        "Protect all backups, because these holds are corrupt": holds,
        "Copy these backups from other repositories": [
            f"{_backup_text(transfer.point)}, from {transfer.name}" for transfer in planned.transfers
        ],
    }
    return "\n\n".join(f"{title}:\n{bullets(lines)}" for title, lines in sections.items() if lines)


def _backup_text(point: Manifest) -> str:
    return f"{point.id} of {point.cluster}, {time_plain(point.time)}"


def _as_text(planned: PlannedRepair, result: RepairResult, call: RepositoryCall) -> str:
    plan = _plan_text(planned)
    if result.left:
        ending = "Some corruption could not be repaired."
    elif not plan:
        ending = "All files were read, and no repairs are needed."
    elif call.dry_run:
        ending = "No changes were made."
    else:
        ending = "The repository has been repaired."
    if result.full_backup is not None:
        ending += f" The new full backup is {result.full_backup.id}."
    was_shown = planned.plan.loses_data and not call.yes and not call.dry_run
    return ending if was_shown or not plan else f"{plan}\n\n{ending}"
