"""The `backstay retention apply` command, which marks expired backups for deletion."""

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
    "--plan", "wanted", required=True, metavar="HASH", help="The plan hash printed by `backstay retention plan`."
)
def apply_plan(call: RepositoryCall, *, retention: RetentionOptions, wanted: str) -> None:
    """Apply a retention plan by marking expired backups for deletion. Pass the HASH printed by `retention plan`, along with the
    same options.

    The plan is recomputed, and the command exits with status 9 if it has changed. The first 8 characters of the hash
    are sufficient. Marked backups are not deleted immediately: `retention sweep` deletes them after a grace period,
    which defaults to one day. Until then, you can unmark them with `retention undelete`. If REPO is defined in
    backstay.toml, the retention rules in that file take precedence, so you cannot mark a backup that those rules
    require.
    """
    now, wanted = call.now(), wanted.strip().lower()
    if not _HASH.fullmatch(wanted):
        raise errors.Usage(
            f"`{wanted}` is not a valid plan hash",
            where="--plan",
            why="--plan requires at least the first 8 characters of the hash, which is hexadecimal (0-9 and a-f)",
            next_step=advice("copy the hash from the last line of `backstay retention plan REPO`"),
        )
    with call.opened() as opened:
        access = with_entry_of(call.location, call.access)
        plan, policy_source = retention.plan(opened, access, call.reporting, now)
        if not plan.hash.startswith(wanted):
            raise errors.RetentionChanged(
                f"`{wanted}` does not match the hash of the current plan",
                where=call.location,
                why=f"the hash of the current plan is {plan.hash}",
            )
        if plan.refused:
            raise errors.RetentionRefused(
                "the retention plan failed a safety check, so no backups were marked for deletion",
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
    faded = f" and {'would drop' if call.dry_run else 'dropped'} the revision history of {fading}" if fading else ""
    call.show(
        {**as_plain(plan, policy_source), "changed": not call.dry_run and count + fading > 0},
        lambda: f"{as_text(plan, policy_source, verbose=call.reporting.verbose)}\n{word} {count} backups{faded}",
    )


def _require_one_policy(plan: Plan, configured: ConfiguredPolicy, now: datetime) -> None:
    """Raise `RetentionRefused` if the plan conflicts with the retention policy in backstay.toml.

    A plan conflicts if it marks a backup for deletion that the policy retains, because `retention sweep` would never
    delete that backup.
    """
    own = (point for point in plan.decision.points if point.cluster == configured.cluster.name)
    reasons = decide(own, now, configured.policy).reasons
    if kept := [point.id for point in plan.decision.drop if reasons.get(point.id)]:
        raise errors.RetentionRefused(
            "no backups were marked for deletion, because this plan would delete backups that the retention rules in "
            f"backstay.toml require ({len(kept)} in total)",
            where=configured.policy_source,
            why=f"for example, the rules keep backup {kept[0]} (reason: {reasons[kept[0]][0]})",
            next_step="change the rules in the [tiers.NAME] section of backstay.toml, for example to keep_daily = 7 "
            'or keep = ["1d:30d"]. These rules apply to `run`, `status` and this command',
        )
