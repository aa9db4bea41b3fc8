"""`backstay retention plan`, `apply` and `undelete`: choose backups to delete, mark them, and remove the marks."""

from __future__ import annotations

import re

import click

from backstay import errors
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.options.shared import given_time
from backstay.cli.render.plain import Plain
from backstay.cli.render.tables import columns
from backstay.cli.repository.rendering import time_plain
from backstay.cli.repository.retention.policy import RetentionOptions, policy_options
from backstay.errors import ExitStatus
from backstay.jobs.retention.apply import apply, recallable, undelete
from backstay.jobs.retention.judging import stored_runs
from backstay.jobs.retention.plan import HEAD_LEVEL, Plan, policy_text
from backstay.policy.retention.guards import Guard
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.changes import LONGEST_REASON
from backstay.suggest import suggest
from backstay.text.plural import counted
from backstay.values import size_text

_WHY_REFUSED = {
    Guard.WINDOW_REDUCED: "the policy keeps backups for a shorter time than before",
    Guard.HISTORY_REDUCED: "every revision is kept for a shorter time than before",
    Guard.MANY_POINTS: "more than a fifth of all backups would be deleted",
    Guard.YOUNG_POINTS: "backups younger than 24 hours would be deleted",
    Guard.HEAD_SHRANK: "the newest backup has lost more than half of the keys",
    Guard.HEAD_UNVERIFIED: f"the newest backup was never verified up to `{HEAD_LEVEL}`",
}


@repository_command(
    examples="""
    backstay retention plan /mnt/backups --identity operator.key
    backstay retention plan /mnt/backups --keep 15m:2d --keep 1d:90d --all-within 2d
    backstay retention plan /mnt/backups --now 2027-03-01 -o json | jq .freed_bytes
    """
)
@policy_options
@click.option("--now", default="", metavar="TIME", help="Make the plan for this time instead of now.")
def plan(call: RepositoryCall, *, retention: RetentionOptions, now: str) -> int:
    """Show which backups of REPO a policy keeps, with every reason, and which it drops. Nothing is changed.

    A rule such as `15m:7d` keeps the last backup of every 15 minutes for 7 days, counted from the newest backup.
    Protected backups, the newest ones, and the newest well verified ones stay in any case. A backup that is older
    than --all-within keeps its state, but not the revisions between it and the one before; the plan calls this `fade`.
    With a dropped or faded backup, the archived seconds before and after it go too. The exit status is 9 when
    the plan looks like a mistake and is refused.
    """
    time = given_time(now, "--now") if now else call.now()
    with call.opened() as opened:
        plan, policy_source = retention.plan(opened, call.access, call.reporting, time)
    call.show(as_plain(plan, policy_source), lambda: as_text(plan, policy_source))
    return ExitStatus.REFUSED if plan.refused else ExitStatus.OK


def as_plain(plan: Plan, policy_source: str) -> dict[str, Plain]:
    """A plan for JSON and YAML."""
    decision = plan.decision
    fading = {point.id for point in plan.fading}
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


def as_text(plan: Plan, policy_source: str) -> str:
    """A plan for people."""
    decision = plan.decision
    if not decision.points:
        return "No backups yet."
    fading = {point.id for point in plan.fading}
    rows = [
        (
            point.id,
            time_plain(decision.times[point.id]),
            point.cluster,
            "fade" if point.id in fading else "keep" if decision.reasons[point.id] else "drop",
            "; ".join(decision.reasons[point.id]),
        )
        for point in decision.points
    ]
    lines = [
        columns(("ID", "TIME", "CLUSTER", "", "WHY"), rows),
        "",
        f"{len(decision.keep)} backups stay, {f'{len(fading)} of them without their history, ' if fading else ''}"
        f"{len(decision.drop)} can be deleted; that frees {len(plan.frees)} objects, {size_text(plan.freed_bytes)}",
        *_links(plan),
        *(f"refused: {_WHY_REFUSED[guard]} ({suggest('--allow {}', guard.value)})" for guard in plan.refused),
        f"policy {', '.join(map(str, plan.policy.rules))}, from {policy_source}",
        f"plan {plan.hash}",
    ]
    return "\n".join(lines)


def _links(plan: Plan) -> list[str]:
    if not plan.links:
        return []
    return [
        f"{len(plan.links)} objects, {size_text(plan.link_bytes)}, are kept only because later backups build on "
        f"them; `backstay retention merge` would replace them with {plan.merges}"
    ]


_HASH = re.compile(r"[0-9a-f]{8,64}")


@repository_command(
    examples="""
    backstay retention apply /mnt/backups --plan 3f0c9d51
    backstay retention apply /mnt/backups --keep 1h:30d --all-within 2d --plan 3f0c9d51 --dry-run
    """,
    changes=True,
)
@policy_options
@click.option(
    "--plan", "wanted", required=True, metavar="HASH", help="The hash that `backstay retention plan` printed."
)
def apply_plan(call: RepositoryCall, *, retention: RetentionOptions, wanted: str) -> None:
    """Mark the backups that a plan drops. HASH is the one that `retention plan` printed; give the same options again.

    The plan is computed again and refused with status 9 if it has changed. The first 8 digits of the hash are enough.
    Nothing is deleted yet: `retention undelete` removes the marks until `retention sweep` deletes the backups, a day
    later at the earliest.
    """
    now, wanted = call.now(), wanted.strip().lower()
    if not _HASH.fullmatch(wanted):
        raise errors.USAGE.error(
            f"`{wanted}` is not the hash of a plan",
            where="--plan",
            why="a hash consists of the digits 0-9 and a-f, and at least the first 8 of them are needed",
            next_step="copy the hash from the last line of `backstay retention plan REPO`",
        )
    with call.opened() as opened:
        plan, policy_source = retention.plan(opened, call.access, call.reporting, now)
        if not plan.hash.startswith(wanted):
            raise errors.RETENTION_CHANGED.error(
                f"`{wanted}` is not the hash of the current plan",
                where=call.location,
                why=f"the current plan has the hash {plan.hash}",
            )
        if plan.refused:
            raise errors.RETENTION_REFUSED.error(
                "a safety check refused the plan, so nothing was marked for deletion",
                where=call.location,
                why="; ".join(f"{_WHY_REFUSED[guard]} ({guard.value})" for guard in plan.refused),
            )
        if not call.dry_run:
            apply(opened, plan, call.state(opened).maintaining_key(), now=now)
    word = "Would mark" if call.dry_run else "Marked"
    count, fading = len(plan.decision.drop), len(plan.fading)
    faded = f", and {'would drop' if call.dry_run else 'dropped'} the history of {fading}" if fading else ""
    call.show(
        {**as_plain(plan, policy_source), "changed": not call.dry_run and count + fading > 0},
        lambda: f"{as_text(plan, policy_source)}\n{word} {count} backups{faded}",
    )


@repository_command(
    examples="""
    backstay retention undelete /mnt/backups 5d1c9f3a77e2b014-42 --reason "the incident is still open"
    backstay retention undelete /mnt/backups --all --reason "wrong policy"
    """,
    changes=True,
)
@click.option(
    "--all",
    "everything",
    is_flag=True,
    help="Keep all backups and all older revisions that are marked for deletion.",
)
@click.option(
    "--reason",
    required=True,
    metavar="TEXT",
    help="Why the backups must stay; everybody who can read the storage can read this text.",
)
@click.argument("points", metavar="POINT", nargs=-1)
def undelete_backups(call: RepositoryCall, *, points: tuple[str, ...], everything: bool, reason: str) -> None:
    """Keep backups that were marked for deletion, by their ids (`backstay list --expired`), as long as no sweep has
    deleted them.

    It also restores the history between backups that a plan dropped, and backups that a sweep has named but not
    deleted. The next plan may drop them again; `backstay hold add` protects a backup from every plan.
    """
    if not reason.strip() or len(reason) > LONGEST_REASON:
        raise errors.USAGE.error(f"the text of --reason must have 1 to {LONGEST_REASON} characters")
    if bool(points) == everything:
        raise errors.USAGE.error("give either the ids of the backups to keep, or --all")
    with call.opened() as opened:
        catalogue = read_catalogue(opened).require_sound()
        marked = {manifest.id: manifest for manifest in recallable(catalogue, stored_runs(opened))}
        for point_id in points:
            if point_id not in marked:
                raise errors.POINT_NOT_EXPIRED.error(
                    f"the backup {point_id} is not marked for deletion", where=call.location
                )
        chosen = list(marked.values()) if everything else [marked[point] for point in dict.fromkeys(points)]
        if not call.dry_run and chosen:
            key = call.state(opened).maintaining_key()
            undelete(opened, catalogue, chosen, reason, key, now=call.now())
    word = "Would bring back" if call.dry_run else "Brought back"
    names = [manifest.id for manifest in chosen]
    call.show(
        {"points": names, "changed": not call.dry_run and bool(chosen)},
        lambda: f"{word} {counted(len(names), 'backup')}" + (f": {', '.join(names)}" if names else ""),
    )
