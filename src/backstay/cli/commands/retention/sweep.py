"""`backstay retention sweep`: prune a repository. It deletes the data that no remaining backup needs."""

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
    """Warn about merged files that are wrong or could not be decrypted. Returns the exit status."""
    if merges.unread:
        count = len(merges.unread)
        reporting.warn(
            f"data files were merged into new files, and this command cannot decrypt {count} of the new files to verify them. "
            "So it keeps the old files; add --identity FILE"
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
@switch_option("--allow-many", help="Allow the deletion of more than a fifth of all backups.")
@switch_option(
    "--only-declared", help="For a copy of a repository: delete only what `retention sweep` deleted in the original."
)
def sweep_marked(call: RepositoryCall, *, grace: str, allow_many: bool, only_declared: bool) -> int:
    """Delete from REPO what nobody needs: backups that were marked for deletion at least a day ago, files that `retention merge`
    has replaced, and leftovers of interrupted backups.

    The command first records what it will delete in a signed document. It keeps files that the storage has locked, and files needed
    by a remaining backup or a running restore.

    Somebody may have marked backups with a stolen key. So if REPO is in backstay.toml, the command deletes a
    marked backup only if the rules in that file do not keep it, or if you have run `backstay delete` on this host. If REPO is
    not in that file, the command refuses (exit status 9) to delete more than a fifth of all backups at once.

    --identity is needed only to verify files that another host has merged. The exit status is 3 if the storage refuses to
    delete, 11 while another host has locked the repository, and 6 when a merged file differs from the files that it replaces.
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
    waiting = [f"{name} waits: {why}" for name, why in plan.waiting]
    without_history = len(plan.remove_history_of)
    history = f" and the history of {without_history}" if without_history else ""
    batches = f"{len(plan.batches)} files of the archive that no restore needs, " if plan.batches else ""
    first = (
        f"Would remove {points} backups{history} for good: {runs} data files, {batches}{size_text(plan.freed_bytes)}, "
        f"and {others} small objects"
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
    text = f"{len(swept.points)} backups were deleted; removed {swept.removed} objects, {size_text(swept.freed_bytes)}"
    lines = [text, *(f"{name} waits: {why}" for name, why in swept.waiting)]
    if locked := len(swept.locked) - len(swept.refused):
        lines.append(f"{locked} objects stay because the storage has locked them; a later sweep deletes them")
    elif not (swept.points or swept.waiting or swept.refused):
        lines.append(
            "No backup is marked for deletion. `backstay retention plan` shows why each one stays, and until when."
        )
    return "\n".join(lines)
