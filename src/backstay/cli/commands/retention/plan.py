"""The `backstay retention plan` command, which shows which backups a retention policy would keep or delete."""

from collections.abc import Collection

import click

from backstay.backups.retention.plan import HEAD_LEVEL, Plan, lost_archive, policy_text
from backstay.cli.commands.retention.policy import RetentionOptions, policy_options
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.options.shared import given_time
from backstay.cli.output.archive_spans import spans_plain, spans_table
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.line_wrap import is_screen, paragraph
from backstay.cli.output.tables import Cell, columns
from backstay.cli.output.times import ZONE_NOTE, day, time_cell, time_plain
from backstay.errors import ExitStatus
from backstay.errors.suggest import fragment, options
from backstay.policy.retention.decide import describe_reason, short_reasons
from backstay.policy.retention.expiry import kept_until
from backstay.policy.retention.guards import Guard
from backstay.policy.retention.periods import Period
from backstay.policy.retention.policy import Policy
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.resolve.retention_policy import with_entry_of
from backstay.text.plural import counted
from backstay.text.values import size_text

SHORT_HASH = 8
"""The minimum number of hex digits of a plan hash that `retention apply` accepts."""

WHY_REFUSED = {
    Guard.WINDOW_REDUCED: "the policy has a shorter retention period than before",
    Guard.HISTORY_REDUCED: "the policy keeps the revision history for a shorter time than before",
    Guard.MANY_POINTS: "more than 20% of all backups would be deleted",
    Guard.YOUNG_POINTS: "backups less than 24 hours old would be deleted",
    Guard.HEAD_SHRANK: "more than half of the keys are missing from the latest backup",
    Guard.HEAD_UNVERIFIED: f"the latest backup has never been verified at the `{HEAD_LEVEL}` level",
}


@repository_command(
    examples="""
    backstay retention plan /mnt/backups --identity operator.key
    backstay retention plan /mnt/backups --keep 15m:2d --keep 1d:90d --all-within 2d
    backstay retention plan /mnt/backups --now 2027-03-01 -o json | jq .freed_bytes
    """
)
@policy_options
@click.option("--now", default="", metavar="TIME", help="Compute the plan as of this time instead of the current time.")
def plan(call: RepositoryCall, *, retention: RetentionOptions, now: str) -> int:
    """Preview which backups in REPO a retention policy would keep or delete, and why. Use -v to show every reason. No changes are
    made.

    A rule such as `15m:7d` keeps the last backup in each 15-minute interval for 7 days, counting back from the latest
    backup. Backups with a hold, the most recent backups and the most thoroughly verified backup are always kept.

    Each backup also includes etcd's revision history. This history is removed from backups that are older than the
    --all-within period, unless they are protected, for example by a hold. You can still restore every key from those
    backups. If REPO has a change archive, parts of it may also be deleted; with --identity, the plan lists the affected
    periods. The exit status is 9 if a safety check rejects the plan.
    """
    time = given_time(now, "--now") if now else call.now()
    with call.opened() as opened:
        plan, policy_source = retention.plan(opened, with_entry_of(call.location, call.access), call.reporting, time)
        lost = lost_archive(opened, read_catalogue(opened), plan)
    data = as_plain(plan, policy_source)
    data["archive_lost"] = None if lost is None else [*spans_plain(lost)]

    def text() -> str:
        archive = (
            f"All or part of these periods will be removed from the change archive:\n\n{spans_table(lost)}\n\n"
            if lost
            else ""
        )
        unknown = "\nArchived changes may also be deleted. To see which, add --identity FILE." if lost is None else ""
        return archive + as_text(plan, policy_source, verbose=call.reporting.verbose) + unknown + _how_to_apply(plan)

    call.show(data, text)
    return ExitStatus.REFUSED if plan.refused else ExitStatus.OK


def as_plain(plan: Plan, policy_source: str) -> dict[str, Plain]:
    """Convert a retention plan to plain data for JSON and YAML output."""
    decision = plan.decision
    fading, ends = {point.id for point in plan.remove_history_of}, kept_until(decision, plan.policy)
    return {
        "hash": plan.hash,
        "policy": policy_text(plan.policy),
        "policy_from": policy_source,
        "points": [
            {
                "id": point.id,
                "cluster": point.cluster,
                "time": time_plain(decision.times[point.id]),
                "keep": bool(decision.reasons[point.id]),
                "reasons": list(decision.reasons[point.id]),
                "kept_until": time_plain(ends[point.id]) if point.id in ends else None,
                "loses_history": point.id in fading,
            }
            for point in decision.points
        ],
        "kept": len(decision.keep),
        "dropped": len(decision.drop),
        "faded": len(fading),
        "freed_objects": len(plan.frees),
        "freed_bytes": plan.freed_bytes,
        "link_objects": len(plan.links),
        "link_bytes": plan.link_bytes,
        "merges": plan.merges,
        "guards": [guard.value for guard in plan.guards],
        "refused": [guard.value for guard in plan.refused],
    }


def _without_rules(policy: Policy) -> str:
    """Describe a retention policy that consists only of a period (as with `--keep 30d`) or a number of backups."""
    last = f"the last {policy.minimum_points}"
    return f"all backups for {Period.of(policy.all_within)}, and {last}" if policy.all_within else last


def as_text(plan: Plan, policy_source: str, *, verbose: bool) -> str:
    """Format a retention plan as text. On a terminal, the reasons are abbreviated; `verbose` also lists them in full."""
    decision = plan.decision
    if not decision.points:
        return "No backups yet."
    fading = {point.id for point in plan.remove_history_of}
    lines = [_table(plan, fading), ""]
    if is_screen() and verbose:
        lines += [
            *(f"{point.id}: {'; '.join(map(describe_reason, decision.reasons[point.id]))}" for point in decision.keep),
            "",
        ]
    rules = ", ".join(map(str, plan.policy.every_rule)) or _without_rules(plan.policy)
    if is_screen():
        stay = counted(len(decision.keep), "backup will be kept", "backups will be kept")
        frees = f", freeing {size_text(plan.freed_bytes)}" if plan.frees else ""
        lines += [f"{stay} and {len(decision.drop) or 'none'} can be deleted{frees}."]
        lines += (
            ["* All keys in this backup will be kept, but their older revisions will be deleted."] if fading else []
        )
        policy = f"Retention policy: {rules} (from {policy_source}); {ZONE_NOTE}."
    else:
        lines.append(
            f"{len(decision.keep)} backups will be kept{f' ({len(fading)} without their history)' if fading else ''} "
            f"and {len(decision.drop)} can be deleted, freeing {len(plan.frees)} files ({size_text(plan.freed_bytes)})"
        )
        policy = f"policy {rules}, from {policy_source}"
    lines += [
        *_links(plan),
        *(f"rejected: {WHY_REFUSED[guard]} ({fragment('--allow {}', guard.value)})" for guard in plan.refused),
        policy,
    ]
    if verbose or not is_screen():
        lines.append(f"plan {plan.hash}")
    table, *sentences = lines
    return "\n".join([table, *map(paragraph, sentences)])


def _table(plan: Plan, fading: Collection[str]) -> str:
    decision = plan.decision
    ends = {name: end.astimezone(plan.policy.zone) for name, end in kept_until(decision, plan.policy).items()}
    rows = []
    for point in decision.points:
        reasons, end = decision.reasons[point.id], ends.get(point.id)
        action = Cell("keep", "keep") if reasons else Cell("drop", "delete")
        rows.append(
            (
                point.id,
                time_cell(decision.times[point.id]),
                point.cluster,
                Cell("keep without history", "keep*") if point.id in fading else action,
                "" if end is None else Cell(f"{end:%Y-%m-%d}", day(end)),
                Cell("; ".join(map(describe_reason, reasons)), ", ".join(short_reasons(reasons, plan.policy))),
            )
        )
    has_one_cluster = len({point.cluster for point in decision.points}) == 1
    return columns(
        ("ID", "TIME", "CLUSTER", Cell("", "ACTION"), "AT LEAST UNTIL", "WHY"),
        rows,
        optional=(*(("CLUSTER",) if has_one_cluster else ()), "AT LEAST UNTIL"),
    )


def _how_to_apply(plan: Plan) -> str:
    """Return the closing hint on how to apply the plan, including its hash. The hint is shown only on a terminal and
    only if the plan changes anything.
    """
    if not is_screen() or not (plan.decision.drop or plan.remove_history_of):
        return ""
    allowed = options("--allow", [guard.value for guard in plan.refused])
    option = fragment("--plan {}{}", plan.hash[:SHORT_HASH], allowed)
    return "\n" + paragraph(
        f"To apply this plan{' anyway' if plan.refused else ''}, run `retention apply` with the same options plus `{option}`."
    )


def _links(plan: Plan) -> list[str]:
    if not plan.links:
        return []
    return [
        f"{len(plan.links)} data files ({size_text(plan.link_bytes)}) are kept only because later backups depend on "
        f"them; `backstay retention merge` would reduce their number to {plan.merges}"
    ]
