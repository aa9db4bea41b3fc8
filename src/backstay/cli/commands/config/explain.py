"""`backstay config explain`: show each cluster's schedule, objectives and repositories as configured in backstay.toml."""

from collections.abc import Sequence
from datetime import UTC, datetime

import click

from backstay.cli.context import Call, own_command
from backstay.cli.options.shared import chosen_file, config_option
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import columns, pairs
from backstay.cli.output.times import time_plain
from backstay.config.model import Cluster, Form
from backstay.config.objectives import Copy, Promise, promise_of
from backstay.config.parser import load
from backstay.policy.effect import (
    backups_a_day,
    describe_changes,
    describe_kept,
    describe_starts,
    kept_backups,
    next_starts,
)
from backstay.resolve.repository_names import named_cluster
from backstay.text.values import span_text

_FILES = {Form.REPOSITORY: "backstay", Form.PLAIN: "plain"}
_MAINTAINS = "the host that takes the backups, which also runs a daily restore test"
_DOES_NOT_MAINTAIN = (
    "only a host that runs `backstay run --identity`; to let the host that takes the backups also delete expired "
    "ones, set `maintain = true`"
)


@own_command(
    examples="""
    backstay config explain
    backstay config explain production-eu
    backstay config explain --config deploy/backstay.toml -o yaml
    """
)
@config_option
@click.argument("cluster", required=False, default="", metavar="[CLUSTER]")
def explain(call: Call, *, cluster: str, config: str) -> None:
    """Show the schedule, retention policy and repositories of CLUSTER, or of every cluster in the configuration.

    The schedule is designed to meet the recovery point objective (RPO): with an RPO of 1h, you should lose at most one hour of
    changes. The `Missing` line lists recommended backup copies that are not configured: one on a second storage system, one at a
    second site, one in object storage, and one that can be read without backstay.
    """
    path = chosen_file(config)
    configuration = load(path)
    chosen = [named_cluster(configuration, cluster, path)] if cluster else list(configuration.clusters.values())
    promises = [(configured, promise_of(configured)) for configured in chosen]
    now = call.now()
    call.show(
        [_promise_plain(configured, promise, now) for configured, promise in promises],
        lambda: (
            "\n\n".join(_promise_text(configured, promise, now) for configured, promise in promises)
            or f"{path} does not define any clusters"
        ),
    )


def _promise_plain(cluster: Cluster, promise: Promise, now: datetime) -> dict[str, Plain]:
    """Describe a cluster's backup policy for JSON and YAML output."""
    tier = promise.tier
    return {
        "cluster": cluster.name,
        "endpoints": list(cluster.endpoints),
        "site": cluster.site,
        "tier": tier.name,
        "every": str(tier.every),
        "keep": str(tier.keep),
        "rto": str(tier.rto),
        "rpo": str(tier.rpo),
        "keep_changes": None if tier.changes is None else str(tier.changes),
        "archive": None if tier.archive is None else str(tier.archive),
        "schedule": None if tier.schedule is None else tier.schedule.cron.text,
        "timezone": str(tier.zone),
        "kept": tier.kept,
        "kept_backups": kept_backups(tier.retention, backups_a_day(tier)),
        "backups_a_day": round(backups_a_day(tier), 3),
        "next_starts": [time_plain(start.astimezone(UTC)) for start in next_starts(tier, now)],
        "maintain": cluster.maintain,
        "interval_seconds": promise.interval.total_seconds(),
        "copies": [
            {
                "name": copy.name,
                "form": copy.form.value,
                "location": copy.location,
                "site": copy.site,
                "system": copy.system,
                "object_store": copy.object_store,
                "every": str(copy.every or tier.every),
                "keep": str(copy.keep or tier.keep),
                "lock": copy.lock,
                "requires_copy": copy.requires_copy,
            }
            for copy in promise.copies
        ],
        "missing": list(promise.missing),
    }


def _promise_text(cluster: Cluster, promise: Promise, now: datetime) -> str:
    """Format a cluster's backup policy as human-readable text."""
    tier = promise.tier
    rows: list[tuple[str, object]] = [
        ("Cluster", cluster.name),
        ("Endpoints", ", ".join(cluster.endpoints)),
        ("Tier", tier.name),
        ("Max data loss", f"{tier.rpo} (RPO)"),
        ("Max restore time", f"{tier.rto} (RTO)"),
        ("Run interval", _starts(promise)),
        ("Backups", describe_starts(tier, now)),
        ("Kept", describe_kept(tier)),
        ("Deleted by", _MAINTAINS if cluster.maintain else _DOES_NOT_MAINTAIN),
        *(
            (("Point-in-time", f"restore to any second in the last {tier.archive}"),)
            if tier.archive is not None
            else ()
        ),
        *(
            (("Changes", f"the backup timer archives {describe_changes(tier.changes)}"),)
            if tier.changes is not None
            else ()
        ),
        *((copy.name, rules) for copy in promise.copies if (rules := _rules(copy, promise))),
        ("Missing", "; ".join(promise.missing) or "nothing; the 3-2-1 rule is met"),
    ]
    copies: Sequence[Sequence[object]] = [
        (copy.name, _FILES[copy.form], copy.site or "-", copy.system, copy.location) for copy in promise.copies
    ]
    return f"{pairs(rows)}\n\n{columns(('REPOSITORY', 'FILES', 'SITE', 'SYSTEM', 'LOCATION'), copies)}"


def _rules(copy: Copy, promise: Promise) -> str:
    """Describe the settings of one destination that override or extend the cluster's tier."""
    tier, rules = promise.tier, []
    if copy.every is not None or copy.keep is not None:
        rules.append(f"one backup every {copy.every or tier.every}, kept {copy.keep or tier.kept}")
    if copy.requires_copy:
        rules.append("backups are deleted only if another repository has a verified copy")
    if copy.lock:
        rules.append("objects are locked against deletion for as long as backups need them")
    return "; ".join(rules)


def _starts(promise: Promise) -> str:
    """Describe when backups start. Backups may start more often than the configured `every` interval, so that each one
    finishes in time to meet the RPO.
    """
    if promise.tier.schedule is not None:
        return str(promise.tier.schedule)
    wanted, interval = promise.tier.every, promise.interval
    if interval == wanted.length:
        return f"{wanted} after the previous run started"
    return (
        f"{span_text(interval)} after the previous run started, so that each backup can finish within the RPO of "
        f"{promise.tier.rpo}"
    )
