"""`backstay copy`: copy a repository to another place, byte for byte."""

from __future__ import annotations

from pathlib import Path

import click

from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import pairs
from backstay.copy.plan import CopyPlan, make_plan
from backstay.copy.transfer import copy_repository
from backstay.errors import ExitStatus
from backstay.errors.suggest import OWN, suggest
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.resolve.repositories import copy_state, opened_store
from backstay.resolve.repository_names import look_up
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
    `backstay retention sweep TARGET --only-declared` deletes the same backups in TARGET. The exit status is 3 if a damaged file of
    the archive was left out.
    """
    found = look_up(target, call.access.config, call.access.environment, Path())
    with (
        call.progress() as progress,
        call.opened() as opened,
        opened_store(found.entry.location if found is not None else target, call.access) as destination,
    ):
        if call.dry_run:
            plan = make_plan(opened, read_catalogue(opened).require_sound(), destination)
            progress.finish()
            call.show(_plain(plan, changed=False), lambda: _text(plan, "Would copy"))
            return ExitStatus.OK
        # This host records the copy before it writes the first object, so that an unfinished copy does not look like a rollback.
        state = copy_state(call.access, opened, destination.location)
        report = copy_repository(
            opened, destination, progress=progress, begin=lambda: state.pin(opened.description.root)
        )
        # Remember the newest backups of the copy. If they are missing later, somebody has rolled the copy back.
        for lineage in report.catalogue.lineages:
            if lineage.head is not None:
                state.see(lineage.head)
    plan = report.plan
    call.show(_plain(plan, changed=bool(plan.missing)), lambda: _text(plan, "Copied"))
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
    return ExitStatus.WARNINGS if damaged else ExitStatus.OK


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
