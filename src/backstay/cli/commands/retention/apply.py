"""`backstay retention apply`: mark the backups that the policy does not keep."""

import re
from datetime import datetime

import click

from backstay import errors
from backstay.backups.retention.mark import apply
from backstay.backups.retention.plan import Plan
from backstay.cli.commands.retention.plan import SHORT_HASH, WHY_REFUSED, as_plain, as_text
from backstay.cli.commands.retention.policy import RetentionOptions, policy_options
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.errors.suggest import advice
from backstay.policy.retention.decide import decide
from backstay.resolve.retention_policy import ConfiguredPolicy, configured_policies, with_entry_of

_HASH = re.compile(rf"[0-9a-f]{{{SHORT_HASH},64}}")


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
    """Mark for deletion the backups that a plan does not keep. HASH is the hash that `retention plan` printed; give the same
    options again.

    The plan is computed again and refused with status 9 if it has changed. The first 8 digits of the hash are enough. Nothing is
    deleted yet: `retention sweep` deletes the marked backups, by default a day later at the earliest. Until then, `retention
    undelete` can remove the marks. If REPO is in backstay.toml, you cannot mark backups that the rules in
    that file keep.
    """
    now, wanted = call.now(), wanted.strip().lower()
    if not _HASH.fullmatch(wanted):
        raise errors.Usage(
            f"`{wanted}` is not the hash of a plan",
            where="--plan",
            why="--plan needs at least the first 8 characters of the hash, which has only 0-9 and a-",
            next_step=advice("copy the hash from the last line of `backstay retention plan REPO`"),
        )
    with call.opened() as opened:
        access = with_entry_of(call.location, call.access)
        plan, policy_source = retention.plan(opened, access, call.reporting, now)
        if not plan.hash.startswith(wanted):
            raise errors.RetentionChanged(
                f"`{wanted}` is not the hash of the current plan",
                where=call.location,
                why=f"the current plan has the hash {plan.hash}",
            )
        if plan.refused:
            raise errors.RetentionRefused(
                "a safety check refused the plan, so nothing was marked for deletion",
                where=call.location,
                why="; ".join(f"{WHY_REFUSED[guard]} ({guard.value})" for guard in plan.refused),
            )
        for configured in configured_policies(access):
            _require_one_policy(plan, configured, now)
        if not call.dry_run:
            state = call.state(opened)
            state.remember_marks(apply(opened, plan, state.maintaining_key(), now=now).manifests)
    word = "Would mark" if call.dry_run else "Marked"
    count, fading = len(plan.decision.drop), len(plan.remove_history_of)
    faded = f", and {'would drop' if call.dry_run else 'dropped'} the history of {fading}" if fading else ""
    call.show(
        {**as_plain(plan, policy_source), "changed": not call.dry_run and count + fading > 0},
        lambda: f"{as_text(plan, policy_source, verbose=call.reporting.verbose)}\n{word} {count} backups{faded}",
    )


def _require_one_policy(plan: Plan, configured: ConfiguredPolicy, now: datetime) -> None:
    """Raise `RetentionRefused` if the plan drops backups that backstay.toml keeps: no sweep would delete them."""
    own = (point for point in plan.decision.points if point.cluster == configured.cluster.name)
    reasons = decide(own, now, configured.policy).reasons
    if kept := [point.id for point in plan.decision.drop if reasons.get(point.id)]:
        raise errors.RetentionRefused(
            f"nothing was marked for deletion, because the rules in backstay.toml keep {len(kept)} of the backups that this "
            "plan would delete",
            where=configured.policy_source,
            why=f"for example, the rules keep the backup {kept[0]} (reason: {reasons[kept[0]][0]})",
            next_step="change the rules in the section [tiers.NAME] of backstay.toml: for example keep_daily = 7, or keep = "
            '["1d:30d"]. `run`, `status` and this command all use these rules',
        )
