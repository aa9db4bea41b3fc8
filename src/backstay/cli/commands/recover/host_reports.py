"""The plans and reports of `backstay recover --hosts` for people. The source and the loss come last, above the question."""

from __future__ import annotations

from collections.abc import Sequence

from backstay.cli.commands.recover.reports import lost_keys, lost_text, time_text
from backstay.cli.commands.recover.rollback import loss_rows
from backstay.cli.output.tables import bullets, columns, pairs
from backstay.recover.bootstrap.report import SAVE_NOW
from backstay.recover.rollback import RollbackLoss
from backstay.remote.recovery.driver import ClusterReport, ClusterRollback
from backstay.remote.recovery.plan import Action, ClusterPlan, PlannedSource

_ACTIONS = {
    Action.KEEP: "keeps running",
    Action.BOOTSTRAP: "creates the new cluster",
    Action.JOIN: "joins, and copies the data",
    Action.RESTART_API_SERVER: "restarts its API server",
}


def plan_text(plan: ClusterPlan) -> str:
    """The plan for all hosts."""
    rows = [(host.host, host.member or "-", host.state, _ACTIONS[host.action]) for host in plan.hosts]
    rows += [
        ("-", name, "gone", "leaves the cluster")
        for name in plan.gone
        if all(name != host.member for host in plan.hosts)
    ]
    facts: list[tuple[str, object]] = [("Source", f"the cluster that serves at {plan.join_url}")]
    if plan.source is not None:
        facts = [
            ("Outage", "all hosts stop first, and keep their old data"),
            ("Source", f"{plan.source.row.name} on {plan.doing(Action.BOOTSTRAP)[0].host}"),
            ("Keys", f"{plan.source.row.keys} at revision {plan.source.revision}"),
            ("Loses", _loss_in_plan(plan.source)),
        ]
    else:
        facts.append(("Old data", "each host that joins stops using its data, and keeps it"))
    notes = [f"Note:\n{bullets(plan.notices)}"] if plan.notices else []
    return "\n\n".join([*notes, columns(("HOST", "MEMBER", "STATE", "PLAN"), rows), pairs(facts)])


def report_text(report: ClusterReport) -> str:
    """The report for all hosts."""
    recovered = report.recovered
    parts = lost_keys(recovered) if recovered else []
    reminders = [line for line in recovered.reminders if line != SAVE_NOW or not report.backups] if recovered else []
    notes = [
        *(recovered.notes if recovered else ()),
        *(note for join in report.joined for note in join.notes),
        *report.notes,
    ]
    if others := [note for note in dict.fromkeys(notes) if note not in reminders]:
        parts.append(f"Note:\n{bullets(others)}")
    if reminders:
        parts.append(f"Now:\n{bullets(reminders)}")
    rows: list[tuple[str, object]] = []
    if recovered is not None:
        rows += [("Recovered", f"{recovered.cluster_name} from {recovered.snapshot}"), ("Keys", recovered.keys)]
    for join in report.joined:
        rows.append(("Joined", join.joined + "".join(f"; old data: {path}" for path in join.kept)))
    rows += [("Removed", name) for name in report.removed]
    for last in report.joined[-1:]:
        if last.hash is not None:
            rows.append(
                ("Checksum", f"{last.hash} at revision {last.revision}, the same on {len(last.members)} members")
            )
    if report.backups:
        rows.append(("Backed up", ", ".join(report.backups)))
    return "\n\n".join([*parts, pairs(rows), *([lost_text(recovered)] if recovered else [])])


def rollback_plan_text(plan: ClusterPlan, losses: Sequence[RollbackLoss]) -> str:
    """What a rollback does."""
    hosts = ", ".join(host.host for host in plan.hosts if host.action is not Action.KEEP)
    return pairs(
        [
            ("Undoes", f"the recovery {plan.id} on {hosts}"),
            ("Steps", "stop the recovered members, then start each host with its old data"),
            *loss_rows(losses),
        ]
    )


def rollback_text(report: ClusterRollback) -> str:
    """The report of a rollback."""
    kept = [("Kept", f"{path} on {host}") for host, paths in report.kept.items() for path in paths]
    state = ("State", "as before the recovery: a host whose data was damaged or missing does not serve")
    return pairs([("Rolled back", f"{report.id} on {', '.join(report.kept)}"), *kept, state])


def _loss_in_plan(source: PlannedSource) -> str:
    if source.is_complete:
        return "nothing: the logs of a majority have no later write"
    if source.why_incomplete:
        return f"unknown, because {source.why_incomplete}"
    return f"everything that was written after {time_text(source.row) if source.row.time else 'this state'}"
