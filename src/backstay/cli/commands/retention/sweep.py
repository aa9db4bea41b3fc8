"""The `backstay retention sweep` command, which prunes a repository by deleting the data that no remaining backup needs."""

import click

from backstay.backups.retention.confirmed_marks import confirmed_marks
from backstay.backups.retention.merge_proof import MergeProofs
from backstay.backups.retention.sweep import ClusterPolicy, SweepPlan, SweepResult, plan_sweep, sweep
from backstay.cli.commands.retention.policy import parse_period
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.options.shared import switch_option
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.reporter import Reporting
from backstay.errors import ExitStatus
from backstay.findings.repositories import MERGE_WRONG
from backstay.resolve.breaks import warn_of
from backstay.resolve.retention_policy import configured_policies, copied_points, with_entry_of
from backstay.text.values import size_text


def report_merges(merges: MergeProofs, reporting: Reporting) -> ExitStatus:
    """Warn about merged data files that failed verification or could not be decrypted, and return the exit status."""
    if merges.unread:
        count = len(merges.unread)
        reporting.warn(
            f"{count} of the newly merged data files cannot be decrypted for verification, so the old files are being "
            "kept; add --identity FILE"
        )
    for found in merges.findings:
        reporting.warn(f"{found}; {found.remedy}", code=found.code)
    if any(found.code == MERGE_WRONG.code for found in merges.findings):
        return ExitStatus.TAMPERED
    return ExitStatus.VERIFICATION_FAILED if merges.findings else ExitStatus.OK


@repository_command(
    examples="""
    backstay retention sweep /mnt/backups --dry-run
    backstay retention sweep s3://bucket/etcd --grace 7d
    backstay retention sweep /mnt/copy --only-declared
    """,
    changes=True,
)
@click.option(
    "--grace",
    default="24h",
    show_default=True,
    metavar="PERIOD",
    help="Delete only backups that were marked for deletion at least this long ago.",
)
@switch_option("--allow-many", help="Allow deleting more than 20% of all backups.")
@switch_option(
    "--only-declared",
    help="Delete only data that `retention sweep` has already deleted from the original repository. Use this option "
    "when REPO is a copy created by `backstay copy`.",
)
def sweep_marked(call: RepositoryCall, *, grace: str, allow_many: bool, only_declared: bool) -> int:
    """Permanently delete unneeded data from REPO: backups marked for deletion at least a day ago, files replaced by `retention
    merge`, and files left over from interrupted backups.

    Before deleting anything, the command stores a signed record of what it will delete. It skips files that are locked in the
    storage backend or needed by a remaining backup or a running restore.

    To guard against an attacker marking backups with a stolen key, additional checks apply. If REPO is defined in
    backstay.toml, a marked backup is deleted only if the retention rules allow it or if you marked it with `backstay
    delete` on this host. For any other repository, the command exits with status 9 instead of deleting more than 20% of
    all backups at once.

    --identity is required only to verify files merged by another host. The exit status is 3 if the storage backend refuses a
    deletion, 11 if another host has locked the repository, and 6 if a merged file does not match the files that it replaces.
    """
    length = parse_period(grace, "--grace")
    clock, progress = call.clock, call.reporting.watch()
    try:
        with call.opened() as opened:
            policies = [
                ClusterPolicy(own.policy, own.cluster.name, copied_points(opened, own, call.access, call.reporting))
                for own in configured_policies(with_entry_of(call.location, call.access))
            ]
            state = call.state(opened)
            confirmed = confirmed_marks(state.host_directory, is_maintainer=True)
            if call.dry_run:
                plan = plan_sweep(
                    opened,
                    now=clock.now(),
                    grace=length,
                    policies=policies,
                    proven=state.proven_merges(),
                    confirmed=confirmed,
                )
                call.show(_plan_plain(plan), lambda: _plan_text(plan))
                return report_merges(plan.merges, call.reporting)
            key = None if only_declared else state.maintaining_key()
            swept = sweep(
                opened, key, clock=clock, grace=length, progress=progress, policies=policies,
                proven=state.proven_merges(), confirmed=confirmed, allow_many=allow_many,
            )  # fmt: skip
            state.remember_merges(swept.merges.rows)
    finally:
        progress.finish()
    call.show(_swept_plain(swept), lambda: _swept_text(swept))
    warn_of(refusals := swept.refusals(call.location), call.reporting)
    return report_merges(swept.merges, call.reporting) or (ExitStatus.WARNINGS if refusals else ExitStatus.OK)


def _plan_plain(plan: SweepPlan) -> dict[str, Plain]:
    return {
        "points": [point.id for point in plan.remove_points],
        "faded": [point.id for point in plan.remove_history_of],
        "waiting": [{"id": name, "why": why} for name, why in plan.waiting],
        "runs": [blob.name for blob in plan.remove_runs],
        "manifests": [name for lineage in plan.lineages for name in lineage.remove_manifests],
        "batches": [blob.name for blob in plan.batches],
        "others": [*plan.orphans, *plan.leftovers],
        "freed_bytes": plan.freed_bytes,
        "changed": False,
    }


def _plan_text(plan: SweepPlan) -> str:
    runs = len(plan.remove_runs)
    points = len(plan.remove_points)
    others = len(plan.orphans) + len(plan.leftovers)
    waiting = [f"{name} is not deleted yet: {why}" for name, why in plan.waiting]
    without_history = len(plan.remove_history_of)
    history = f" and the revision history of {without_history}" if without_history else ""
    batches = f"{len(plan.batches)} unneeded archive files, " if plan.batches else ""
    first = (
        f"Would permanently delete {points} backups{history}: {runs} data files, "
        f"{batches}{size_text(plan.freed_bytes)}, and {others} small objects"
    )
    return "\n".join([first, *waiting])


def _swept_plain(swept: SweepResult) -> dict[str, Plain]:
    return {
        "points": list(swept.points),
        "removed": swept.removed,
        "manifests": swept.manifests,
        "freed_bytes": swept.freed_bytes,
        "waiting": [{"id": name, "why": why} for name, why in swept.waiting],
        "retained_by_lock": list(swept.locked),
        "refused": list(swept.refused),
        "changed": swept.removed > 0 or bool(swept.points),
    }


def _swept_text(swept: SweepResult) -> str:
    text = f"{len(swept.points)} backups were deleted; removed {swept.removed} objects ({size_text(swept.freed_bytes)})"
    lines = [text, *(f"{name} is not deleted yet: {why}" for name, why in swept.waiting)]
    if locked := len(swept.locked) - len(swept.refused):
        lines.append(
            f"{locked} objects were kept because they are locked in the storage backend; a later sweep will delete them"
        )
    elif not (swept.points or swept.waiting or swept.refused):
        lines.append(
            "No backups are marked for deletion. Run `backstay retention plan` to see why each backup is kept and until when."
        )
    return "\n".join(lines)
