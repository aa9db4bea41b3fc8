"""The plans and reports of `backstay recover` for people.

A terminal keeps the last lines in view. So a plan ends with the source, the keys and the loss, and a report with its result.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import datetime, timedelta

from backstay.cli.output.line_wrap import paragraph
from backstay.cli.output.tables import bullets, columns, pairs, printable
from backstay.errors.suggest import options
from backstay.recover import (
    JoinPlan,
    JoinReport,
    LeavePlan,
    LeaveReport,
    PlannedStep,
    RecoverPlan,
    RecoverReport,
    RollbackReport,
    StandByPlan,
    StandByReport,
)
from backstay.recover.first_member import VALID_SECONDS
from backstay.recover.sources.choice import Choice
from backstay.recover.sources.rows import SourceRow
from backstay.text.plural import counted
from backstay.text.values import span_text


def plan_text(plan: RecoverPlan, *, in_full: bool) -> str:
    """The plan for a person. `in_full` adds the steps, and the changes in the data."""
    owner = plan.owner
    details = [
        _steps(plan.steps),
        f"Changed in the data:\n{bullets(plan.changes)}",
        pairs(
            [
                ("Revision", f"{plan.revision_before}, raised to {plan.revision_after}"),
                ("Data", f"{plan.data_directory}, owner {owner.uid}:{owner.gid}, mode {owner.mode:04o}"),
            ]
        ),
    ]
    summary = pairs(
        [
            ("Cluster", f"{plan.cluster_name} at {plan.client_url}"),
            *_effects(plan, in_full=in_full),
            ("Source", plan.source),
            *([("Time", time_text(plan.sources[0]))] if plan.why_incomplete else []),
            ("Keys", _keys_in_plan(plan)),
            ("Loses", _loss_in_plan(plan)),
        ]
    )
    return "\n\n".join([*(details if in_full else ()), *runners_up(plan.sources), *_notes(plan.notices), summary])


def _effects(plan: RecoverPlan | JoinPlan, *, in_full: bool) -> list[tuple[str, object]]:
    more = "" if in_full else "; -v lists the steps"
    basis = ", by the last drill" if isinstance(plan, RecoverPlan) and plan.is_timed_by_drill else ""
    return [
        ("Restarts", ", ".join(component.name for component in plan.components)),
        ("Takes", f"about {plan.seconds:.0f} seconds{basis}{more}"),
        ("Old data", f"kept as {', '.join(str(exchange.kept) for exchange in plan.exchanges)}"),
    ]


def _notes(notes: Sequence[str]) -> list[str]:
    return [f"Note:\n{bullets(notes)}"] if notes else []


def runners_up(rows: Sequence[SourceRow]) -> list[str]:
    """The paragraphs about the sources after the first: those that could be used, and those that were left out."""
    usable = [
        (row.options, time_text(row), _known(row.revision), _known(row.keys), _lost(row))
        for row in rows[1:]
        if not row.problem
    ]
    left_out = [f"{row.name}: {row.problem}" for row in rows[1:] if row.problem]
    table = columns(("OPTIONS", "TIME", "REVISION", "KEYS", "LOSES"), usable)
    return [
        *([f"Other sources:\n{table}"] if usable else []),
        *([f"Not used:\n{bullets(left_out)}"] if left_out else []),
    ]


def source_text(choice: Choice) -> str:
    """The chosen source and the runners-up, for a distribution that restores the data itself."""
    lost = _lost(choice.rows[0]) if choice.why_incomplete else "nothing that this member has acknowledged"
    summary = pairs([("Source", choice.name), ("Keys", _known(choice.rows[0].keys)), ("Loses", lost)])
    return "\n\n".join([*runners_up(choice.rows), *_notes(choice.notices), summary])


def _keys_in_plan(plan: RecoverPlan) -> str:
    keys = str(_known(plan.sources[0].keys))
    if plan.missing_keys is None or plan.newest_backup == plan.source:
        return keys
    return f"{keys}; missing from those in the newest backup, {plan.newest_backup}: {plan.missing_keys}"


def _loss_in_plan(plan: RecoverPlan) -> str:
    if not plan.why_incomplete:
        return "nothing (0 revisions, 0 seconds): the log of this member is used to its end"
    row = plan.sources[0]
    if row.lost_revisions is not None:
        return _lost(row)
    if plan.adopts_log:
        return f"{_lost(row)}, because {plan.why_incomplete}"
    return f"{_lost(row)}: everything that was written after {time_text(row) if row.time else 'this state'}"


def _lost(row: SourceRow) -> str:
    return _amounts(row.lost_seconds, row.lost_revisions) or "unknown"


def _amounts(seconds: int | None, revisions: int | None) -> str:
    """A loss in time and in revisions; empty if both are unknown."""
    if seconds is None and revisions is None:
        return ""
    time = "an unknown time" if seconds is None else span_text(timedelta(seconds=seconds))
    return f"{time}, {'an unknown number of revisions' if revisions is None else counted(revisions, 'revision')}"


def time_text(row: SourceRow) -> str:
    """When the cluster had the data of a source."""
    return f"{datetime.fromisoformat(row.time):%Y-%m-%dT%H:%M:%S}Z" if row.time else "unknown"


def _known(number: int | None) -> object:
    return "unknown" if number is None else number


def join_plan_text(plan: JoinPlan, *, in_full: bool) -> str:
    """The plan of a join for a person. `in_full` adds the steps."""
    rows: list[tuple[str, object]] = [("Joins as", f"{plan.cluster_name} at {', '.join(plan.peer_urls)}")]
    if plan.replaced:
        rows.append(("In place of", f"{plan.replaced_name} (member {plan.replaced})"))
    rows += [
        *_effects(plan, in_full=in_full),
        ("Source", f"{plan.url} (cluster {plan.cluster})"),
        ("Keys", "all keys of that cluster"),
        ("Loses", "writes that only this host has, if any; they stay in the old data"),
    ]
    return "\n\n".join([*([_steps(plan.steps)] if in_full else []), *_notes(plan.notices), pairs(rows)])


def leave_plan_text(plan: LeavePlan) -> str:
    """The plan to remove a member, for people."""
    summary = pairs([("Leaves", f"{plan.name} (member {plan.member})"), ("Remain", ", ".join(plan.remaining))])
    return "\n\n".join([*_notes(plan.notices), summary])


def leave_text(report: LeaveReport) -> str:
    """The report of a removed member, for people."""
    return pairs([("Left", f"{report.name} (member {report.member})"), ("Remain", ", ".join(report.remaining))])


def stand_by_plan_text(plan: StandByPlan) -> str:
    """The plan of `recover --stand-by` for people."""
    return f"{_steps(plan.steps)}\n\nNote:\n{bullets(plan.notices)}"


def report_text(report: RecoverReport, *, in_full: bool) -> str:
    """The report for people. `in_full` adds the seconds of each step, and the keys of each resource."""
    who = "a real etcd" if report.proven_by.startswith("etcd") or not report.proven_by else report.proven_by
    proof = f"a drill with {who}" if report.proof == "quarantine" else "the hashes of the files, without a drill"
    revision = f"{report.revision_before} in the restored data, {report.revision_after} now"
    details = [
        columns(("STEP", "SECONDS"), [(name, f"{seconds:.1f}") for name, seconds in report.seconds.items()]),
        *([columns(("RESOURCE", "KEYS"), list(report.resources.items()))] if report.resources else []),
        pairs([("Revision", revision), ("Journal", report.journal)]),
    ]
    result = pairs(
        [
            ("Recovered", f"{report.cluster_name} from {report.snapshot}"),
            ("Ready after", f"{report.seconds_to_ready:.1f} s"),
            ("Keys", report.keys),
            ("Proven by", proof),
            *([("Backed up", ", ".join(report.backups))] if report.backups else []),
        ]
    )
    parts = [
        *(details if in_full else ()),
        *lost_keys(report),
        *_notes(report.notes),
        f"Now:\n{bullets(report.reminders)}",
        result,
        lost_text(report),
    ]
    if report.next_hosts:
        parts.append(_next(report.next_hosts, report.next_command))
    return "\n\n".join(parts)


def join_text(report: JoinReport) -> str:
    """The report of a join for a person; the command for the next host comes last."""
    same = "not compared, because etcd requires a user"
    if report.hash is not None:
        same = f"{report.hash} at revision {report.revision}, the same on {len(report.members)} members"
    rows: list[tuple[str, object]] = [
        ("Joined", f"{report.joined}, through {report.url}"),
        ("Voter after", f"{report.seconds_to_voter:.1f} s"),
        ("Ready after", f"{report.seconds_to_ready:.1f} s"),
        ("Checksum", same),
    ]
    if report.kept:
        rows.append(("Old data", ", ".join(report.kept)))
    rows.append(("Journal", report.journal))
    members = columns(
        ("MEMBER", "ROLE", "ID", "ENDPOINT"),
        [(member["name"], member["role"], member["id"], member["url"]) for member in report.members],
    )
    parts = [members, *_notes(report.notes), pairs(rows)]
    if report.next_hosts:
        parts.append(_next(report.next_hosts, report.next_command))
    return "\n\n".join(parts)


def stand_by_text(report: StandByReport) -> str:
    """The stopped parts, and the line for the host that recovers the cluster."""
    rows = [("Stands by", report.host), ("Manifests", f"wait in {report.aside}"), ("Journal", report.journal)]
    if report.founder == report.host:
        return (
            f"{pairs(rows)}\n\nNow create the new cluster here with `backstay recover --from`, and the --seen options that the "
            "other hosts printed"
        )
    where = "Where the cluster is recovered,"
    if report.founder:
        where = f"On {report.founder}, within {VALID_SECONDS // 60} minutes,"
    line = f"{where} add to `backstay recover --from`:\n {options('--seen', [report.survivor])}"
    return f"{pairs(rows)}\n\n{line}"


def lost_text(report: RecoverReport) -> str:
    """How much a recovery has lost."""
    loss = report.loss
    if report.lost_nothing:
        return paragraph(
            "Lost: nothing. The log of the member was applied to its end, so every acknowledged write is back."
        )
    if not loss.why_unknown:
        return paragraph(f"Lost: revisions written after the snapshot: {loss.revisions} ({loss.old_directory})")
    amount = f"unknown. The old data could not be compared with the backup: {printable(loss.why_unknown)}"
    if report.lost_revisions is not None:
        amount = f"{_amounts(report.lost_seconds, report.lost_revisions)}, as the log of the member shows"
    where = f"\n  the old data is {loss.old_directory}" if loss.old_directory else ""
    return paragraph(f"Lost: {amount}") + where


def lost_keys(report: RecoverReport) -> list[str]:
    """The paragraph that lists the keys whose changes are lost, if they are known."""
    loss = report.loss
    if report.lost_nothing or loss.why_unknown:
        return []
    lines = ["Since the snapshot:"]
    kinds = (
        ("created, now gone", loss.created),
        ("changed, now older", loss.changed),
        ("deleted, now back", loss.deleted),
    )
    for what, keys in kinds:
        lines.append(f"  keys {what}: {keys.count}")
        lines += [f"    {printable(key)}" for key in keys.listed]
        if keys.count > len(keys.listed):
            lines.append(f"    and {keys.count - len(keys.listed)} more")
    return ["\n".join(lines)]


def rollback_text(report: RollbackReport) -> str:
    """The report of a rollback for a person."""
    rows: list[tuple[str, object]] = [("Rolled back", report.id), ("Old data", ", ".join(report.restored) or "none")]
    if report.kept:
        rows.append(("Kept", f"the data of the recovery, in {', '.join(report.kept)}"))
    rows += [("Started", ", ".join(report.started) or "nothing"), ("Journal", report.journal)]
    return "\n\n".join([*_notes(report.notes), pairs(rows)])


def _steps(steps: Iterable[PlannedStep]) -> str:
    rows = [(number, f"~{step.seconds:.0f}", step.title) for number, step in enumerate(steps, start=1)]
    return columns(("", "SECONDS", "STEP"), rows)


def _next(hosts: tuple[str, ...], command: str) -> str:
    """The command for the next host, on its own line for copying."""
    others = f", then on {', '.join(hosts[1:])}" if hosts[1:] else ""
    return f"Next, on {hosts[0]}{others}:\n  {command}"
