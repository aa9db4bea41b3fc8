"""Formats the plans and reports of `backstay recover --hosts`, using the same rows as a single-host recovery."""

from collections.abc import Iterator, Sequence

from backstay.cli.commands.recover import reports
from backstay.cli.commands.recover.rollback import key_rows, loss_rows
from backstay.cli.output.member_state import state_cell
from backstay.cli.output.tables import bullets, columns, pairs
from backstay.recover import JoinReport, RecoverReport
from backstay.recover.host.plan import PkiAction
from backstay.recover.rollback import RollbackLoss
from backstay.recover.sources.reader import ONLY_A_BACKUP
from backstay.remote.recovery.driver import ClusterReport, ClusterRollback
from backstay.remote.recovery.plan import Action, ClusterPlan, PlannedHost, PlannedSource

_ACTIONS = {
    Action.KEEP: "keeps running",
    Action.BOOTSTRAP: "creates the new cluster",
    Action.JOIN: "rejoins and syncs its data",
    Action.RESTART_API_SERVER: "restarts its API server",
}


def plan_text(plan: ClusterPlan, *, in_full: bool) -> str:
    """Format the recovery plan for all hosts."""
    rows = [(host.host, host.member or "-", state_cell(host.state), _action_text(host)) for host in plan.hosts]
    rows += [
        ("-", name, state_cell("gone"), "leaves the cluster")
        for name in plan.gone
        if all(name != host.member for host in plan.hosts)
    ]
    steps = f"Steps:\n{bullets(_steps(plan))}"
    facts = _join_rows(plan) if plan.source is None else _bootstrap_rows(plan, plan.source)
    summary = [
        columns(("HOST", "MEMBER", "STATE", "PLAN"), rows),
        pairs([*facts, *reports.unreadable_rows(plan.unreadable)]),
    ]
    return reports.plan_screen(plan, plan.situation, [steps], summary, in_full=in_full)


def _action_text(host: PlannedHost) -> str:
    return "joins and syncs its data" if host.is_new and host.action is Action.JOIN else _ACTIONS[host.action]


def _bootstrap_rows(plan: ClusterPlan, source: PlannedSource) -> list[tuple[str, object]]:
    restarts = "etcd and the control plane on all hosts"
    if plan.scaled:
        restarts = f"all pods ({plan.scaled} is scaled down to 0 replicas, then scaled back up as the members join)"
    return [
        reports.restores_row(source.row, source.missing_keys, host=_hosts(plan, Action.BOOTSTRAP)),
        reports.loses_row(
            source.row,
            "" if source.is_complete else source.why_incomplete or ONLY_A_BACKUP,
            adopts_log=bool(source.why_incomplete),
            is_reinstalled=plan.is_reinstalled,
        ),
        *reports.pki_rows(plan.pki),
        ("Restarts", restarts),
        ("Old data", "kept next to the new data on each member"),
    ]


def _join_rows(plan: ClusterPlan) -> list[tuple[str, object]]:
    kept = [host.member for host in plan.doing(Action.KEEP) if host.member]
    rows = reports.join_rows(kept, plan.replaces_serving)
    if joining := _hosts(plan, Action.JOIN):
        return [
            *rows,
            ("Restarts", f"etcd and any control-plane components on {joining}"),
            ("Old data", f"any existing data on {joining} is kept"),
        ]
    return [*rows, ("Restarts", "nothing")]


def _steps(plan: ClusterPlan) -> Iterator[str]:
    if plan.source is not None:
        yield "stop all members and the API servers on their hosts"
        if plan.pki is PkiAction.RESTORE:
            yield (
                "on each host whose CAs differ, restore the saved CAs, certificates, kubeconfigs and flags, then "
                "restart the kubelet"
            )
        yield (
            f"on {_hosts(plan, Action.BOOTSTRAP)}, restore {plan.source.row.name} (revision {plan.source.revision}), "
            "verify the result and start a new cluster from it"
        )
    for member in plan.removed:
        yield f"remove member {member.name} ({member.id})"
    for host in plan.doing(Action.JOIN):
        yield (
            f"on {host.host}, move the old data aside, join as a learner, verify the data and promote the learner to "
            "a voting member"
        )
    yield "take a backup if the hosts have scheduled backups"


def _hosts(plan: ClusterPlan, action: Action) -> str:
    return ", ".join(host.host for host in plan.doing(action))


def report_text(report: ClusterReport, *, in_full: bool) -> str:
    """Format the recovery report for all hosts."""
    recovered, last_join = report.recovered, report.joined[-1:]
    details = [
        *(reports.report_details(recovered) if recovered else ()),
        *(part for join in last_join for part in reports.join_details(join)),
    ]
    reminders = [
        *(recovered.omissions if recovered else ()),
        *report.notes,
        *(recovered.reminders if recovered else ()),
    ]
    of_hosts: list[RecoverReport | JoinReport] = [*([recovered] if recovered else []), *report.joined]
    notes = [note for one in of_hosts for note in reports.shown_notes(one, in_full=in_full)]
    kept = [(recovered.cluster_name, recovered.kept)] if recovered else []
    kept += [(join.joined, join.kept) for join in report.joined]
    rows = [
        *(reports.recovered_rows(recovered) if recovered else ()),
        *([("Joined", ", ".join(join.joined for join in report.joined))] if report.joined else []),
        *([("Removed", ", ".join(report.removed))] if report.removed else []),
        *map(reports.members_row, last_join),
        *reports.backup_rows(report.backups, in_full=in_full),
        *(("Old data", f"{path} on {member}") for member, paths in kept for path in paths),
    ]
    return "\n\n".join(
        [
            *(details if in_full else ()),
            *(reports.lost_keys(recovered) if recovered and in_full else ()),
            *reports.notes([note for note in dict.fromkeys(notes) if note not in reminders]),
            pairs(rows) + (f"\n{reports.lost_text(recovered, in_full=in_full)}" if recovered else ""),
            *reports.reminders(reminders),
        ]
    )


def rollback_plan_text(plan: ClusterPlan, losses: Sequence[RollbackLoss], *, has_restored_pki: bool) -> str:
    """Format the plan for rolling back a multi-host recovery."""
    hosts = ", ".join(host.host for host in plan.hosts if host.action is not Action.KEEP)
    return pairs(
        [
            ("Undoes", f"{reports.recovery_title(plan.id)} on {hosts}"),
            ("Steps", "stop the recovered members, then restart each host with its old data"),
            *loss_rows(losses),
            *key_rows(plan.notices, plan.unreadable, has_restored_pki=has_restored_pki),
        ]
    )


def rollback_text(report: ClusterRollback) -> str:
    """Format the report of a multi-host rollback."""
    kept = [("Kept", f"{path} on {host}") for host, paths in report.kept.items() for path in paths]
    state = (
        "State",
        "all hosts are as they were before the recovery, so hosts whose data was corrupt or missing are still down",
    )
    return pairs([("Rolled back", f"{reports.recovery_title(report.id)} on {', '.join(report.kept)}"), *kept, state])
