"""`backstay repair`: replace the damaged files of a repository, write off what is lost, and make a full backup."""

from __future__ import annotations

import os
from dataclasses import dataclass, field
from pathlib import Path

import click

from backstay import errors
from backstay.backups.companions.collect import collect
from backstay.backups.create import create as create_backup
from backstay.backups.create.create import BackupOptions
from backstay.backups.repair.apply import replace_files, write_off_backups, write_off_files
from backstay.backups.repair.transfer import transfer_backups
from backstay.backups.restore.verify import verify
from backstay.backups.retention.mark import require_maintainer, undelete
from backstay.backups.retention.object_lock import lock_again, lock_held
from backstay.cli.commands.backup import USUAL_CLUSTER, opened_source
from backstay.cli.commands.verify import store_fact
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.options.shared import connection_options, switch_option
from backstay.cli.output.backups import time_plain
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import bullets
from backstay.durable import scratch_directory
from backstay.errors import ExitStatus
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import advice
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.manifest import Manifest, require_cluster
from backstay.repository.notes.verification_results import read_facts, unresolved_failures
from backstay.repository.points.draft import Writer
from backstay.repository.points.incremental import BaseRule
from backstay.repository.repository import Repository, open_repository
from backstay.repository.retention.break_holds import HISTORY_BREAK, break_findings
from backstay.repository.retention.holds import read_holds
from backstay.resolve.clusters import host_root
from backstay.resolve.connection_options import ConnectionSettings
from backstay.resolve.inherited_backup import release_continued
from backstay.resolve.repositories import opened_store
from backstay.resolve.repository_names import configured_cluster, connection_to, look_up
from backstay.resolve.repository_repair import PlannedRepair, planned_repair
from backstay.snapshot.verify import Level
from backstay.sources import LIVE
from backstay.telemetry import Progress


@dataclass(slots=True)
class _Result:
    """The new backups, and the damage that is `left`."""

    transferred: list[Manifest] = field(default_factory=list)
    full_backup: Manifest | None = None
    left: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)


@repository_command(
    examples="""
    backstay repair near --dry-run
    backstay repair near --identity operator.key
    backstay repair /mnt/backups --copy s3://bucket/etcd --from live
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
    help="A copy of REPO that `backstay copy` has made, or the original of such a copy; may be repeated.",
)
@click.option(
    "--from",
    "source",
    default="",
    metavar="FILE|DIR|live",
    help="The source of the full backup. Default: the running etcd that backstay.toml or --endpoints names.",
)
@click.option("--cluster", default="", metavar="NAME", help="The cluster of the full backup, if REPO has several.")
@switch_option(
    "--versions-checked",
    help="Write off lost files although the bucket's older versions cannot be listed: you have looked, and they are not there.",
)
def command(
    call: RepositoryCall,
    *,
    copies: tuple[str, ...],
    source: str,
    cluster: str,
    versions_checked: bool,
    connection: ConnectionSettings,
) -> int:
    """Repair REPO: read every file, take damaged ones from other copies, write off what is lost, and make a full backup.

    Run it on a host that makes the backups. Files come from that host, from older versions in an S3 bucket, and from --copy.
    Whole backups come from the other repositories in backstay.toml, which needs --identity. The command names everything that it
    would write off, and asks first. It destroys nothing: a replaced file stays in the folder `quarantine`, and a lost backup is
    only marked for deletion.

    The exit status is 4 if damage is left, and 3 if a new backup could not be made, the next one would fail, or etcd has lost data.
    """
    if cluster:
        require_cluster(cluster)
    locations = [_location_of(copy, call) for copy in copies]
    with (
        call.progress() as progress,
        planned_repair(call.location, locations, call.access, call.reporting, progress) as planned,
    ):
        progress.finish()
        if planned.plan.loses_data:
            _warn_before_write_off(call, planned, versions_checked=versions_checked)
        result = _Result(left=_unrepairable(planned))
        if not call.dry_run:
            cluster = cluster or _only_cluster(call, planned)
            _repair_files(call, planned, cluster, progress)
            if not planned.is_copy:
                with call.opened() as repository:
                    _repair_backups(call, repository, planned, result, progress)
                    if planned.plan.changes_anything or source:
                        _back_up(call, repository, cluster, source, connection, result, progress)
                    _lock_new_files(call, repository, planned, result)
                    _verify_again(call, repository, result, progress)
                    _replace_lost_proofs(call, repository, planned, progress)
                    _check_next_backup(call, repository, cluster, result)
    call.show(_as_data(planned, result, is_done=not call.dry_run), lambda: _as_text(planned, result, call))
    for warning in (*result.warnings, *result.left):
        call.reporting.warn(warning)
    if result.left:
        return ExitStatus.VERIFICATION_FAILED
    return ExitStatus.WARNINGS if result.warnings else ExitStatus.OK


def _location_of(text: str, call: RepositoryCall) -> str:
    named = look_up(text, call.access.config, call.environment, Path())
    return text if named is None else named.entry.location


def _only_cluster(call: RepositoryCall, planned: PlannedRepair) -> str:
    """The cluster of the repository; empty if it has several."""
    names = {point.cluster for point in planned.plan.catalogue.points}
    if (named := call.access.named) is not None:
        names = {cluster.name for cluster in named.configuration.clusters_of(named.entry.name)} or names
    return "" if len(names) > 1 else next(iter(names), USUAL_CLUSTER)


def _unrepairable(planned: PlannedRepair) -> list[str]:
    left = [
        f"the key file `{name}` is damaged; run the command again with another key as --identity, such as the recovery kit"
        for name in planned.plan.needs_identity
    ]
    if planned.is_copy and (planned.plan.loses_data or planned.plan.new_slots or planned.plan.bring_back):
        raise errors.USAGE.error(
            "this copy of a repository is damaged, and only files of its original can repair it",
            where=planned.repository.store.location,
            next_step="name the original with --copy LOCATION; if that is damaged too, repair it, and copy it again",
        )
    return left


def _warn_before_write_off(call: RepositoryCall, planned: PlannedRepair, *, versions_checked: bool) -> None:
    if planned.hides_versions and not versions_checked:
        raise errors.OBJECT_MISSING.error(
            "files are lost, but the storage may still have them as older versions, so nothing was changed",
            where=planned.repository.store.location,
            why=f"backstay cannot list the versions in this storage. It would do this:\n\n{_plan_text(planned)}",
            next_step="bring the files back with the storage's own tools, or in S3 allow s3:ListBucketVersions and "
            "s3:GetObjectVersion, and run the command again. If the storage does not have them, add --versions-checked",
        )
    lost = {point.id for point in planned.plan.write_off}
    for hold in () if planned.plan.lost_holds else read_holds(planned.repository):
        if hold.is_active(call.now()) and (held := sorted(lost.intersection(hold.points))):
            call.reporting.warn(f"the hold {hold.id} ({hold.reason}) is on backups that are lost: {', '.join(held)}")


def _repair_files(call: RepositoryCall, planned: PlannedRepair, cluster: str, progress: Progress) -> None:
    """Ask, and then do everything that is needed before the repository opens in the usual way."""
    plan = planned.plan
    key = None
    if plan.loses_data or plan.new_slots or plan.bring_back:
        key = call.state(planned.repository).maintaining_key()
        require_maintainer(planned.repository, key)
    if plan.loses_data:
        call.confirm(f"{_plan_text(planned)}\n\nGo on, and accept these losses?")
    with opened_store(call.location, call.access) as store:
        replace_files(store, plan, progress)
        if key is not None:
            repository = open_repository(store, (), roots=planned.repository.description.root)
            write_off_files(repository, plan, key, cluster=cluster or USUAL_CLUSTER, now=call.now(), entropy=os.urandom)


def _repair_backups(
    call: RepositoryCall, repository: Repository, planned: PlannedRepair, result: _Result, progress: Progress
) -> None:
    plan = planned.plan
    state = call.state(repository)
    if plan.write_off or plan.drop_history:
        state.remember_marks(write_off_backups(repository, plan, state.maintaining_key(), now=call.now()))
    if plan.bring_back:
        catalogue, reason = read_catalogue(repository), "`backstay repair` has found its files again"
        undelete(
            repository, catalogue, plan.bring_back, reason, state.maintaining_key(), now=call.now(), clock=call.clock
        )
    repository.damage_reports.remove(plan.intact.intersection(repository.damage_reports.read()))
    if not planned.transfers:
        return
    writer = Writer(
        key=create_backup.trusted_key(repository, state),
        epoch=state.epoch(repository, call.now(), os.urandom),
        now=call.now(),
        entropy=os.urandom,
        spill=call.access.scratch(),
        progress=progress,
    )
    for transfer, outcome in transfer_backups(repository, planned.transfers, writer, call.clock):
        if isinstance(outcome, Manifest):
            result.transferred.append(outcome)
        else:
            result.warnings.append(f"the backup {transfer.point.id} could not be taken from {transfer.name}: {outcome}")


def _back_up(
    call: RepositoryCall,
    repository: Repository,
    cluster: str,
    source: str,
    connection: ConnectionSettings,
    result: _Result,
    progress: Progress,
) -> None:
    """Make the full backup. Whatever etcd runs on this host may be another cluster, so the source is never guessed."""
    configured = configured_cluster(call.access.named, cluster)
    if not cluster or not (source or configured or connection.names_etcd):
        result.warnings.append("no full backup was made; to make it, run the command with --from live --cluster NAME")
        return
    try:
        companions = None
        if configured is not None:
            connection = connection_to(configured, connection)
        if configured is not None and configured.companions:
            companions, _ = collect(host_root(call.environment), configured.companions, configured.companion_recipients)
        with (
            scratch_directory(call.access.scratch()) as scratch,
            opened_source(
                source=source or LIVE,
                connection=connection,
                scratch_dir=scratch,
                progress=progress,
                reporting=call.reporting,
                computing=None,
                unpacking=call.access.unpacking(progress, scratch),
                access=call.access,
            ) as (store, described, proven),
        ):
            rule = BaseRule(forced="the repository was repaired")
            limit = MAX_KEY_LOSS if configured is None else configured.max_key_loss
            options = BackupOptions(
                cluster=cluster, source=described, rule=rule, companions=companions, max_key_loss=limit
            )
            report = create_backup.run(
                repository,
                store,
                options,
                call.state(repository),
                clock=call.clock,
                entropy=os.urandom,
                spill=scratch,
                progress=progress,
                proven=proven,
            )
    except errors.BackstayError as problem:
        result.warnings.append(f"no full backup was made: {problem}; to try again, run the command with --from live")
        return
    result.full_backup = report.point.manifest
    name = call.location if call.access.named is None else call.access.named.entry.name
    for found in (*report.findings, *break_findings(repository, name, cluster)):
        if found.code == HISTORY_BREAK.code:
            result.warnings.append(f"{found.sentence}; {found.remedy}")
        elif found.severity is not Severity.NOTE:
            call.reporting.warn(found.sentence, code=found.code)


def _lock_new_files(call: RepositoryCall, repository: Repository, planned: PlannedRepair, result: _Result) -> None:
    """Lock the new backups, and those with a replaced file: a lock belongs to one version of a file."""
    named = call.access.named
    if named is None or not named.entry.lock:
        return
    replaced = {*planned.plan.copy, *planned.plan.new_slots}
    new = {point.id for point in filter(None, (*result.transferred, *planned.plan.bring_back, result.full_backup))}
    findings: list[Finding] = []
    for point in read_catalogue(repository).points:
        names = [point.where, *(file.name for file in point.objects)]
        cluster = configured_cluster(named, point.cluster)
        if cluster is not None and (point.id in new or not replaced.isdisjoint(names)):
            findings += lock_again(repository, point, named.entry.retention(cluster.tier), now=call.now())
    if planned.plan.changes_anything or new:
        findings += lock_held(repository, call.now(), anew=True)
    result.warnings += dict.fromkeys(finding.sentence for finding in findings)


def _replace_lost_proofs(
    call: RepositoryCall, repository: Repository, planned: PlannedRepair, progress: Progress
) -> None:
    """A lost manifest had the proof for the backup before it. If that one can be decrypted, compare it again."""
    state = call.state(repository)
    if (planned.plan.losses.manifests or planned.transfers) and state.has_signing_key():
        release_continued(repository, call.access, state.signing_key(), call.clock, progress)


def _check_next_backup(call: RepositoryCall, repository: Repository, cluster: str, result: _Result) -> None:
    """The repair has succeeded only if the backups go on. A host that makes none here has nothing to check."""
    state, named = call.state(repository), call.access.named
    configured = [own.name for own in named.configuration.clusters_of(named.entry.name)] if named is not None else []
    for name in configured or ([cluster] if cluster and state.has_signing_key() else []):
        try:
            create_backup.require_ready(repository, state, name)
        except errors.BackstayError as problem:
            result.warnings.append(f"the next backup of {name} on this host would fail: {problem}; {problem.next_step}")


def _verify_again(call: RepositoryCall, repository: Repository, result: _Result, progress: Progress) -> None:
    """Test the new backups, and those whose last verification failed. `status` shows the stored results."""
    call.state(repository).lend_epochs(repository)
    catalogue = read_catalogue(repository).require_sound()
    new = {point.id for point in filter(None, (*result.transferred, result.full_backup))}
    failed = unresolved_failures(read_facts(repository))
    points = [point for point in catalogue.points if point.id in new or point.id in failed]
    verified = verify(
        repository,
        catalogue,
        points,
        Level.REBUILT,
        spill=call.access.scratch(),
        entropy=os.urandom,
        progress=progress,
        clock=call.clock,
    )
    if verified.points and (why := store_fact(repository, call.access, verified, str(Level.REBUILT))):
        result.warnings.append(f"the result of the verification was not stored in the repository: {why}")
    result.left += [str(finding) for finding in verified.all_findings if finding.severity is Severity.ERROR]


def _as_data(planned: PlannedRepair, result: _Result, *, is_done: bool) -> dict[str, Plain]:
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
        "Encrypt these key files again": sorted(plan.new_slots),
        f"Move these files to {object_names.QUARANTINE}, because others have the same data": list(plan.quarantine),
        "Bring back these backups, whose files exist again": list(map(_backup_text, plan.bring_back)),
        "Write off these files": [*map(str, plan.losses.manifests), *sorted(plan.losses.files)],
        "Write off these backups": list(map(_backup_text, plan.write_off)),
        "Keep these backups without their older revisions": list(map(_backup_text, plan.drop_history)),
        "Accept a gap in the archive after these backups": sorted(plan.losses.archives),
        "Protect all backups, in place of these damaged holds": holds,
        "Take these backups from other repositories": [
            f"{_backup_text(transfer.point)}, from {transfer.name}" for transfer in planned.transfers
        ],
    }
    return "\n\n".join(f"{title}:\n{bullets(lines)}" for title, lines in sections.items() if lines)


def _backup_text(point: Manifest) -> str:
    return f"{point.id} of {point.cluster}, {time_plain(point.time)}"


def _as_text(planned: PlannedRepair, result: _Result, call: RepositoryCall) -> str:
    plan = _plan_text(planned)
    if result.left:
        ending = "Damage is left."
    elif not plan:
        ending = "Every file was read, and nothing needs a repair."
    elif call.dry_run:
        ending = "Nothing was changed."
    else:
        ending = "The repository is repaired."
    if result.full_backup is not None:
        ending += f" The new full backup is {result.full_backup.id}."
    was_shown = planned.plan.loses_data and not call.yes and not call.dry_run
    return ending if was_shown or not plan else f"{plan}\n\n{ending}"
