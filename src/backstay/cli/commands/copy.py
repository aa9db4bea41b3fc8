"""`backstay copy`: copy a repository to another place, byte for byte."""

from __future__ import annotations

from contextlib import suppress
from datetime import datetime
from pathlib import Path

import click

from backstay import errors
from backstay.backups.copy.plan import CopyPlan, make_plan
from backstay.backups.copy.transfer import CopyReport, copy_repository
from backstay.backups.create.host_state import StateOfCopy
from backstay.backups.retention.object_lock import lock_again, lock_copy, lock_earlier, lock_held
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import pairs
from backstay.errors import ExitStatus
from backstay.errors.findings import Finding
from backstay.errors.suggest import OWN, suggest
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.resolve.repositories import opened_destination
from backstay.resolve.repository_names import Named, look_up
from backstay.text.values import size_text


@repository_command(
    examples="""
    backstay copy /mnt/backups s3://bucket/etcd
    backstay copy s3://bucket/etcd sftp://backup@other/srv/etcd --dry-run
    """,
    changes=True,
)
@click.argument("target", metavar="TARGET")
def command(call: RepositoryCall, *, target: str) -> int:
    """Copy REPO to TARGET, which must be an empty location or an earlier copy of the same repository.

    Only missing files are copied, and each one is verified on its way. Encrypted backups stay encrypted, and no identity is needed.
    An interrupted copy continues where it ended. Delete old backups in REPO, not in TARGET. After the next copy,
    `backstay retention sweep TARGET --only-declared` deletes the same backups in TARGET. Holds and locks are copied too. If REPO is
    lost, change its location in backstay.toml to TARGET: the backups go on there.

    The exit status is 3 if a damaged file of the archive was left out, or if TARGET has `lock = true` and could not be locked.
    """
    found = look_up(target, call.access.config, call.access.environment, Path())
    with (
        call.progress() as progress,
        call.opened() as opened,
        opened_destination(found.entry.location if found is not None else target, call.access) as destination,
    ):
        if call.dry_run:
            plan = make_plan(opened, read_catalogue(opened).require_sound(), destination)
            progress.finish()
            call.show(_plain(plan, changed=False), lambda: _text(plan, "Would copy"))
            return ExitStatus.OK
        # This host records the copy before it writes the first object, so that an unfinished copy does not look like a rollback.
        state = StateOfCopy(call.state(opened).original, destination.location)
        report = copy_repository(
            opened, destination, progress=progress, begin=lambda: state.pin(opened.description.root)
        )
        # Remember the newest backups of the copy. If they are missing later, somebody has rolled the copy back.
        for lineage in report.catalogue.lineages:
            if lineage.head is not None:
                state.see(lineage.head)
        with suppress(errors.BackstayError):  # then one backup more stays in the copy, if it ever takes over
            state.remember_copied(call.state(opened), report.catalogue.points)
        unlocked = lock_copy(opened, report.target, call.now())
        is_lock_required = found is not None and found.entry.lock
        if found is not None and is_lock_required:
            unlocked = unlocked or _lock_by_policy(report, found, call.now())
    plan = report.plan
    call.show(_plain(plan, changed=bool(plan.missing)), lambda: _text(plan, "Copied"))
    for finding in unlocked:
        call.reporting.warn(
            f"the backups in the copy are not locked against deletion: {finding.evidence}", code=finding.code
        )
    if plan.absent:
        call.reporting.warn(
            f"the source repository lacks files that its backups need (number of missing files: {len(plan.absent)}), so the "
            f"copy lacks them too; run `{suggest(OWN, 'backstay verify {} --all', call.location)}` to see which backups are damaged"
        )
    if damaged := report.damaged_batches:
        call.reporting.warn(
            f"damaged files of the archive were not copied ({len(damaged)} in all, such as `{damaged[0]}`); to see whether any "
            f"changes are lost, run `{suggest(OWN, 'backstay verify {} --all --identity FILE', target)}`"
        )
    return ExitStatus.WARNINGS if damaged or (unlocked and is_lock_required) else ExitStatus.OK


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


def _text(plan: CopyPlan, word: str) -> str:
    return pairs(
        [
            ("From", plan.source),
            ("To", plan.target),
            (word, f"{len(plan.missing)} objects, {size_text(plan.missing_bytes)}, for {plan.points} backups"),
            ("There already", f"{plan.present} objects"),
        ]
    )
