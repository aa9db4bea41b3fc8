"""`backstay copy`: copy a repository to another place, byte for byte."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from pathlib import Path

import click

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
from backstay.errors import ExitStatus
from backstay.errors.findings import Finding
from backstay.errors.suggest import OWN, Command, suggest
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.trust.update import hosts_with_backups
from backstay.resolve.lost_repository import refuse_shared_id
from backstay.resolve.repositories import Access, full_location, opened_destination
from backstay.resolve.repository_move import Move, plan_move, remove_former_slots, switch_to_copy
from backstay.resolve.repository_names import Named, look_up
from backstay.resolve.storage_credentials import SOURCE, TARGET, access_to_side
from backstay.text.values import size_text


@repository_command(
    examples="""
    backstay copy /mnt/backups s3://bucket/etcd
    sudo backstay copy far s3://new-bucket/etcd --switch
    backstay copy s3://bucket/etcd sftp://backup@other/srv/etcd --dry-run
    """,
    changes=True,
)
@switch_option("--switch", help="Move REPO: after the copy, put TARGET in its place in backstay.toml.")
@click.argument("target", metavar="TARGET")
def command(call: RepositoryCall, *, target: str, switch: bool) -> int:
    """Copy REPO to TARGET, which must be an empty location or an earlier copy of the same repository.

    Only missing files are copied, and each one is verified on its way. Encrypted backups stay encrypted, and no identity is needed.
    An interrupted copy continues where it ended. Delete old backups in REPO, not in TARGET. After the next copy,
    `backstay retention sweep TARGET --only-declared` deletes the same backups in TARGET. Holds and locks are copied too. If REPO is
    lost, change its location in backstay.toml to TARGET: the backups go on there.

    A repository in backstay.toml uses its saved credentials, and the other side those of the shell. You can also add _FOR_SOURCE
    or _FOR_TARGET to the name of a variable, as in AWS_ACCESS_KEY_ID_FOR_TARGET.

    The exit status is 3 if a damaged file of the archive was left out, or if TARGET has `lock = true` and could not be locked.
    """
    found = look_up(target, call.access.config, call.access.environment, Path())
    location = found.entry.location if found is not None else target
    move = plan_move(call.access.named, location) if switch else None
    target_access = access_to_side(call.access, TARGET, location, call.location)
    call.access = access_to_side(call.access, SOURCE, call.location, location)
    locked_as = call.access.named if switch else found
    with (
        call.progress() as progress,
        call.opened() as opened,
        opened_destination(location, target_access) as destination,
    ):
        _check_first_copy(call, location, destination)
        if call.dry_run:
            plan = make_plan(opened, read_catalogue(opened).require_sound(), destination)
            progress.finish()
            rows = [("Would switch", f"{move.name} in {move.file}")] if move is not None else []
            call.show(_plain(plan, changed=False), lambda: _text(plan, "Would copy", rows))
            return ExitStatus.OK
        # This host records the copy before it writes the first object, so that an unfinished copy does not look like a rollback.
        state = StateOfCopy(call.state(opened).original, destination.location)
        report = copy_repository(
            opened, destination, progress=progress, begin=lambda: state.pin(opened.description.root)
        )
        state.see_copy(call.state(opened), report.catalogue)
        kept_slots = remove_former_slots(opened, report.target) if switch else 0
        unlocked = lock_copy(opened, report.target, call.now())
        is_lock_required = locked_as is not None and locked_as.entry.lock
        if locked_as is not None and is_lock_required:
            unlocked = unlocked or _lock_by_policy(report, locked_as, call.now())
    if move is None:
        call.show(_plain(report.plan, changed=bool(report.plan.missing)), lambda: _text(report.plan, "Copied"))
    else:
        _switch(call, move, report, target_access)
    _warn(call, report, unlocked, target)
    if kept_slots:
        call.reporting.warn("a removed key still opens earlier backups there, because the storage has kept its files")
    if move is None and found is None:
        _offer_switch(call, report, target)
    return (
        ExitStatus.WARNINGS
        if report.damaged_batches or kept_slots or (unlocked and is_lock_required)
        else ExitStatus.OK
    )


def _check_first_copy(call: RepositoryCall, location: str, destination: BlobStore) -> None:
    """Raise `USAGE` if `destination` is empty, and a cluster backs up to both it and the source."""
    configuration = call.access.find_configuration()
    if configuration is not None and not any(destination.list(object_names.TRUST)):
        refuse_shared_id(configuration, call.access.storage_name(call.location), call.access.storage_name(location))


def _offer_switch(call: RepositoryCall, report: CopyReport, target: str) -> None:
    """Only after the first copy: a job that updates a copy every night has no use for it."""
    if call.access.named is not None and not report.plan.present:
        command = suggest(OWN, "backstay copy {} {} --switch", call.name, target)
        call.reporting.note(f"if the backups of {call.name} are to go there from now on, run `{command}`")


def _switch(call: RepositoryCall, move: Move, report: CopyReport, access: Access) -> None:
    unsaved = switch_to_copy(move, access, call.reporting)
    hosts = hosts_with_backups(report.target, report.catalogue)
    for other in report.target.trust.writers:
        if other.revoked is None and other.label not in hosts and hosts:
            call.reporting.warn(
                f"{other.label} may use {move.name} too, as a maintainer: change its backstay.toml yourself"
            )
    following: list[Command] = []
    for cluster in move.configuration.clusters_of(move.name):
        if len(hosts) > 1:
            deploy = "backstay deploy systemd {} --hosts {} --start"
            following.append(suggest(OWN, deploy, cluster.name, ",".join(hosts), note="all hosts switch too"))
        else:
            following += next_commands(move.file, cluster.name, unsaved)
    rows = [
        ("Switched", f"{move.name} in {move.file}. The old location gets no more backups, and nothing deletes them")
    ]
    parts = [
        _text(report.plan, "Copied", rows),
        f"Add this line to the recovery kit:\n  {recovery_line(full_location(move.location, access))}",
        "\n  ".join(["Next:", *following]),
    ]
    call.show({**_plain(report.plan, changed=True), "switched": move.name}, lambda: "\n\n".join(parts))


def _warn(call: RepositoryCall, report: CopyReport, unlocked: Sequence[Finding], target: str) -> None:
    for finding in unlocked:
        call.reporting.warn(
            f"the backups in the copy are not locked against deletion: {finding.evidence}", code=finding.code
        )
    if absent := report.plan.absent:
        call.reporting.warn(
            f"the source repository lacks files that its backups need (number of missing files: {len(absent)}), so the "
            f"copy lacks them too; run `{suggest(OWN, 'backstay verify {} --all', call.location)}` to see which backups are damaged"
        )
    if damaged := report.damaged_batches:
        call.reporting.warn(
            f"damaged files of the archive were not copied ({len(damaged)} in all, such as `{damaged[0]}`); to see whether any "
            f"changes are lost, run `{suggest(OWN, 'backstay verify {} --all --identity FILE', target)}`"
        )


def _lock_by_policy(report: CopyReport, target: Named, now: datetime) -> tuple[Finding, ...]:
    """Lock the backups in a copy that has `lock = true`, whether or not its source has locks."""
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
            ("There already", f"{plan.present} objects"),
            *more,
        ]
    )
