"""`backstay copy`: copy a repository byte for byte to another location."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from pathlib import Path

import click

from backstay import errors
from backstay.backups.copy.plan import CopyPlan, make_plan
from backstay.backups.copy.transfer import CopyReport, copy_repository
from backstay.backups.create.host_state import StateOfCopy
from backstay.backups.create.kit_text import recovery_line
from backstay.backups.retention.object_lock import lock_again, lock_copy, lock_earlier, lock_held
from backstay.blobs.interface import BlobStore
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.options.shared import switch_option
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.next_steps import next_commands
from backstay.cli.output.tables import pairs
from backstay.config.model import Configuration
from backstay.errors import ExitStatus
from backstay.errors.findings import Finding
from backstay.errors.suggest import OWN, Command, suggest
from backstay.jobs.switch.configuration import Move, plan_move
from backstay.jobs.switch.steps import Switch, SwitchReport
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.repository import Repository, open_repository
from backstay.resolve.lost_repository import refuse_shared_id
from backstay.resolve.repositories import Access, full_location, opened_destination, opened_repository, opened_store
from backstay.resolve.repository_names import Named, look_up
from backstay.resolve.storage_credentials import SOURCE, TARGET, access_to_side
from backstay.text.plural import counted, enumerated
from backstay.text.values import size_text


@repository_command(
    examples="""
    backstay copy /mnt/backups s3://bucket/etcd
    sudo backstay copy far s3://new-bucket/etcd --switch
    backstay copy s3://bucket/etcd sftp://backup@other/srv/etcd --dry-run
    """,
    changes=True,
)
@switch_option(
    "--switch", help="Move the repository: after copying, replace the location of REPO with TARGET in backstay.toml."
)
@click.argument("target", metavar="TARGET")
def command(call: RepositoryCall, *, target: str, switch: bool) -> int:
    """Copy REPO to TARGET, which must be an empty location or an earlier copy of the same repository.

    Only missing files are copied, and each file is verified in transit. Backups stay encrypted, so no private key is
    required. An interrupted copy resumes where it stopped. Deletion protection (holds and storage locks) is also
    copied.

    To remove old backups from TARGET, delete them in REPO, repeat the copy, and then run `backstay retention sweep
    TARGET --only-declared`. If REPO is lost, change its location in backstay.toml to TARGET to continue backing up
    there.

    A repository defined in backstay.toml uses its saved credentials, and the other location uses the credentials from
    your shell. To set credentials for only one of the two locations, append _FOR_SOURCE or _FOR_TARGET to the name of
    an environment variable, as in AWS_ACCESS_KEY_ID_FOR_TARGET.

    With --switch, every file at TARGET is verified, and corrupt files are repaired from REPO. Backups continue during the copy and
    are included in it. Afterwards, commands that read the old location report that the repository has moved.

    The exit status is 3 if a corrupt file in the change archive was skipped, or if TARGET has `lock = true` and could not be
    locked. With --switch, it is also 3 if a file is corrupt or missing at both locations.
    """
    found = look_up(target, call.access.config, call.access.environment, Path())
    location = found.entry.location if found is not None else target
    move = plan_move(call.access.named, location) if switch else None
    target_access = access_to_side(call.access, TARGET, location, call.location)
    call.access = access_to_side(call.access, SOURCE, call.location, location)
    with (
        call.progress() as progress,
        opened_repository(
            call.location,
            call.access,
            call.reporting,
            read_only=call.dry_run,
            reports_forwarding=call.dry_run or not switch,
        ) as source,
        opened_destination(location, target_access) as destination,
    ):
        _check_first_copy(call, source, location, destination)
        if call.dry_run:
            catalogue = read_catalogue(source)
            plan = make_plan(source, catalogue if switch else catalogue.require_intact(), destination, repairs=switch)
            progress.finish()
            rows = [("Would switch", f"{move.name} in {move.file}")] if move is not None else []
            call.show(_plain(plan, changed=False), lambda: _text(plan, "Would copy", rows))
            return ExitStatus.OK
        if move is not None:
            job = Switch(move, source, destination, target_access, call.reporting, progress)
            return _switch(call, move, job, source, target_access)
        # Before writing to the destination, record in this host's local state that it is a replica. Otherwise, the
        # backups missing from an unfinished copy would be mistaken for a rollback of the repository.
        state = StateOfCopy(call.state(source).original, destination.location)
        report = copy_repository(
            source, destination, progress=progress, begin=lambda: state.pin(source.description.root)
        )
        state.see_copy(call.state(source), report.catalogue)
        unlocked = _lock(source, report, found, call.now())
    call.show(_plain(report.plan, changed=bool(report.plan.missing)), lambda: _text(report.plan, "Copied"))
    lacks_locks = _warn_of_locks(call, unlocked, found)
    _warn_of_damage(call, report, target)
    if found is None:
        _offer_switch(call, report, target)
    return ExitStatus.WARNINGS if report.damaged_batches or lacks_locks else ExitStatus.OK


def _check_first_copy(call: RepositoryCall, source: Repository, location: str, destination: BlobStore) -> None:
    """Prevent a cluster from backing up to two repositories that have the same ID.

    A copied repository keeps the ID of its source. Raise `Usage` if `destination` is empty and copying to it would give
    two of the cluster's repositories the same ID.
    """
    configuration = call.access.find_configuration()
    target = call.access.storage_name(location)
    if configuration is None or not target or any(destination.list(object_names.TRUST)):
        return
    # Find the source in backstay.toml by its repository ID as well as its location. The source may be a replica or a
    # former location of a configured repository, in which case only the ID matches.
    for name in (
        call.access.storage_name(call.location),
        *_names_with_id(source.id, configuration, call.access, target),
    ):
        refuse_shared_id(configuration, name, target)


def _names_with_id(repository_id: str, configuration: Configuration, access: Access, target: str) -> Iterator[str]:
    """Yield the names of the reachable repositories that have the ID `repository_id` and store backups of the same
    cluster as `target`.
    """
    entries = (entry for cluster in configuration.clusters_of(target) for entry in cluster.repositories)
    for entry in entries:
        with suppress(errors.BackstayError), opened_store(entry.location, access, read_only=True) as store:
            if open_repository(store, ()).id == repository_id:
                yield entry.name


def _offer_switch(call: RepositoryCall, report: CopyReport, target: str) -> None:
    """Suggest `--switch` after the initial copy only, because the hint is of no use to a nightly job that updates a replica."""
    if call.access.named is not None and not report.plan.present:
        command = suggest(OWN, "backstay copy {} {} --switch", call.name, target)
        call.reporting.note(f"to make this the new location of {call.name} for future backups, run `{command}`")


def _switch(call: RepositoryCall, move: Move, job: Switch, source: Repository, access: Access) -> int:
    # Apply the object locks before the switch as well as after it, so that the copied backups are locked even if the
    # command is killed.
    _lock(source, job.copy(), move.source, call.now())
    report = job.commit()
    unlocked = _lock(source, report.copy, move.source, call.now())
    plain = _plain(report.copy.plan, changed=True) | {
        "switched": move.name,
        "repaired": list(report.repaired),
        "damaged": list(report.damage),
        "other_hosts": list(report.other_hosts),
    }
    call.show(plain, lambda: _switch_text(move, report, access))
    for host in report.other_hosts:
        if host not in report.backup_hosts:
            call.reporting.warn(
                f"{host} may also run maintenance for repository {move.name}; if it does, update the repository's "
                "location in backstay.toml on that host"
            )
    if report.note_failure:
        call.reporting.warn(
            "could not record the new location in the old repository, so a recovery from the old location will not "
            f"warn you that the repository has moved: {report.note_failure}"
        )
    if report.kept_slots:
        call.reporting.warn(
            "a recipient that was removed from the repository can still decrypt earlier backups at the new location, "
            "because the storage backend did not delete that recipient's key files"
        )
    if report.damage:
        verify = suggest(OWN, "backstay verify {} --all", move.name)
        call.reporting.warn(
            f"files are corrupt or missing at both locations ({len(report.damage)} in total, including "
            f"`{report.damage[0]}`); keep the old location and run `{verify}` to see which backups are affected"
        )
    lacks_locks = _warn_of_locks(call, unlocked, move.source)
    return ExitStatus.WARNINGS if report.damage or report.kept_slots or lacks_locks else ExitStatus.OK


def _switch_text(move: Move, report: SwitchReport, access: Access) -> str:
    rows = [("Repaired", f"{counted(len(report.repaired), 'corrupt object')} at the target")] if report.repaired else []
    lagging = [host for host in report.backup_hosts if host in report.other_hosts]
    if move.is_done:
        rows.append(("Switched", f"{move.file} already uses this location for {move.name}"))
    else:
        rows.append(
            ("Switched", f"{move.name} in {move.file}. Backups at the old location will not be deleted automatically")
        )
    if lagging:
        rows.append(("Not switched", f"{enumerated(lagging)}, until you run the command below"))
    following: list[Command] = []
    for cluster in move.clusters:
        if lagging:
            deploy = "backstay deploy systemd {} --hosts {} --start"
            following.append(suggest(OWN, deploy, cluster, ",".join(report.backup_hosts), note="switches all hosts"))
        else:
            following += next_commands(move.file, cluster, report.unsaved)
    parts = [
        _text(report.copy.plan, "Copied", rows),
        f"Add this line to the recovery kit:\n  {recovery_line(full_location(move.location, access))}",
        "\n  ".join(["Next:", *following]),
    ]
    return "\n\n".join(parts)


def _lock(source: Repository, report: CopyReport, entry: Named | None, now: datetime) -> tuple[Finding, ...]:
    """Give the copied backups the same object locks as the originals. If backstay.toml requires locks for this
    repository (`entry`), also apply the locks that its retention policy requires. Return findings for any failures.
    """
    unlocked = lock_copy(source, report.target, now)
    if entry is not None and entry.entry.lock:
        return tuple(unlocked or _lock_by_policy(report, entry, now))
    return tuple(unlocked)


def _warn_of_locks(call: RepositoryCall, unlocked: Sequence[Finding], entry: Named | None) -> bool:
    """Warn about object locks that could not be set. Return True if a lock failed and the repository's configuration
    (`entry`) requires locks.
    """
    for finding in unlocked:
        call.reporting.warn(
            f"the copied backups are not locked against deletion: {finding.evidence}", code=finding.code
        )
    return bool(unlocked) and entry is not None and entry.entry.lock


def _warn_of_damage(call: RepositoryCall, report: CopyReport, target: str) -> None:
    if absent := report.plan.absent:
        call.reporting.warn(
            f"the copy is incomplete because required files are missing from the source repository ({len(absent)} in "
            f"total); run `{suggest(OWN, 'backstay verify {} --all', call.location)}` to see which backups are "
            "affected"
        )
    if damaged := report.damaged_batches:
        call.reporting.warn(
            f"corrupt files in the change archive were not copied ({len(damaged)} in total, including "
            f"`{damaged[0]}`); to check whether any changes were lost, run "
            f"`{suggest(OWN, 'backstay verify {} --all --identity FILE', target)}`"
        )


def _lock_by_policy(report: CopyReport, target: Named, now: datetime) -> tuple[Finding, ...]:
    """Lock the copied backups according to the target's retention policy. This applies if the target sets
    `lock = true`, even if the source has no locks.
    """
    for name, cluster in target.configuration.clusters.items():
        if points := [point for point in report.catalogue.points if point.cluster == name]:
            policy = target.entry.retention(cluster.tier)
            failures = lock_earlier(report.target, points, policy, now=now)
            if failures := failures or lock_again(report.target, points[-1], policy, now=now):
                return failures
    return lock_held(report.target, now)


def _plain(plan: CopyPlan, *, changed: bool) -> dict[str, Plain]:
    return {
        "source": plan.source,
        "target": plan.target,
        "objects": len(plan.missing),
        "bytes": plan.missing_bytes,
        "already_there": plan.present,
        "new_points": plan.points,
        "absent": list(plan.absent),
        "changed": changed,
    }


def _text(plan: CopyPlan, word: str, more: Sequence[tuple[str, str]] = ()) -> str:
    return pairs(
        [
            ("From", plan.source),
            ("To", plan.target),
            (word, f"{len(plan.missing)} objects, {size_text(plan.missing_bytes)}, for {plan.points} backups"),
            ("Already present", f"{plan.present} objects"),
            *more,
        ]
    )
