"""Formats the plans and results of `backstay run` for backup agents and maintenance hosts. Each is available as text
and as structured data with stable field names.
"""

from collections.abc import Mapping, Sequence
from datetime import datetime

from backstay import errors
from backstay.backups.agent.scheduler import AgentPlan, AgentReport, CopyOutcome
from backstay.cli import invocation
from backstay.cli.context import Call
from backstay.cli.options.shared import Format
from backstay.cli.output.line_wrap import wrapped_lines
from backstay.cli.output.times import moment, time_cell, time_plain
from backstay.daemon.options import RunResult
from backstay.durable.os_errors import RoomRefusedError
from backstay.errors import ExitStatus
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import advice
from backstay.text.plural import counted, named_repositories
from backstay.text.values import size_text
lazy from backstay.backups.agent.destination import NO_DRILL, OwnMaintenance
lazy from backstay.backups.agent.maintainer import MaintenanceOutcome, MaintenanceReport
lazy from backstay.backups.restore.restore import RestoredPoint
lazy from backstay.cli.output.events import event_text
lazy from backstay.cli.output.findings import findings_plain
lazy from backstay.cli.output.json_yaml import Plain
lazy from backstay.cli.output.tables import Cell, columns
lazy from backstay.findings.backup_contents import COMPANION_NOT_MOUNTED
lazy from backstay.history.events import find_events, one_per_event
lazy from backstay.repository.notes.verification_results import DRILLED, SAME_FILE


def show_plan(call: Call, plan: AgentPlan | Mapping[str, bool]) -> None:
    """Print the dry-run plan for a backup agent or a maintenance host."""
    if isinstance(plan, AgentPlan):
        call.show(plan_plain(plan), lambda: plan_text(plan))
    else:
        call.show(rebuilds_plain(plan), lambda: rebuilds_text(plan))


def show_result(call: Call, result: RunResult) -> None:
    """Print the result of a scheduled run. With --quiet, text output is limited to failures, because cron sends any
    output by email.
    """
    report, has_failed = result.report, result.status is not ExitStatus.OK
    if call.reporting.quiet and call.output is Format.TABLE and not (result.has_worked and has_failed):
        return
    if isinstance(report, AgentReport):
        data = agent_plain(report, result.restored)
        text = agent_text(report, result.restored, every_repository=call.reporting.shows_rows)
        if report.extra:
            text = f"{text}\n{_extra_text(report)}" if report.due else _extra_text(report)
        elif report.with_new_changes and not report.due:
            text += f"\n  the latest changes were archived to {named_repositories(report.with_new_changes)}"
    else:
        data = maintenance_plain(report)
        text = maintenance_text(report)
    if has_failed and (log := invocation.current().log.path) is not None:
        data["log"] = str(log)
        text = f"{text.rstrip()}\nlog: {log}"
    call.show({**data, "role": result.role, "exit_status": int(result.status)}, lambda: wrapped_lines(text))


def plan_plain(plan: AgentPlan) -> dict[str, Plain]:
    """Convert the plan for a scheduled run to plain data for JSON and YAML output."""
    return {
        "now": time_plain(plan.now),
        "due": bool(plan.due),
        **({"extra_backup": True} if plan.is_extra_due else {}),
        "next_run": time_plain(plan.next_start),
        "copies": [
            {
                "name": name,
                "start": time_plain(next_run.start),
                "why": next_run.why.value,
                "served": name in plan.due,
                "deadline": None if next_run.deadline is None else time_plain(next_run.deadline),
                "problem": str(plan.unreachable[name]) if name in plan.unreachable else None,
            }
            for name, next_run in plan.plans.items()
        ],
    }


def plan_text(plan: AgentPlan) -> str:
    """Format the plan for a scheduled run as text."""
    head = (
        f"Would back up now to {named_repositories(plan.due)}"
        if plan.due
        else f"No backup is due before {moment(plan.next_start)}"
    )
    if plan.is_extra_due:
        head += (
            ", and take an extra backup triggered by a deletion in the cluster"
            if plan.due
            else ", except for an extra backup triggered by a deletion in the cluster"
        )
    rows = [(name, time_cell(next_run.start), next_run.why.description) for name, next_run in plan.plans.items()]
    problems = [f"{name} is unreachable: {problem}" for name, problem in plan.unreachable.items()]
    return "\n".join(
        [
            head,
            "",
            columns(("REPOSITORY", Cell("DUE", "DUE (UTC)"), Cell("WHY", "REASON")), rows),
            *map(wrapped_lines, problems),
        ]
    )


def agent_plain(report: AgentReport, restored: RestoredPoint | None = None) -> dict[str, Plain]:
    """Convert a backup agent's report to plain data for JSON and YAML output, with stable field names. `restored` is
    the result of the restore test in `run --test`.
    """
    failure = report.source_failure
    return {
        **({} if restored is None else {"restored": _restored_plain(restored)}),
        **({"extra_backup": [_outcome_plain(outcome) for outcome in report.extra]} if report.extra else {}),
        **({"turn_of": report.turn_of} if report.turn_of else {}),
        "cluster": report.cluster,
        "started": time_plain(report.started),
        "seconds": round(report.seconds, 3),
        "due": {name: why.value for name, why in report.due.items()},
        "source_problem": None if failure is None else _problem_plain(failure),
        "copies": [_outcome_plain(outcome) for outcome in report.outcomes],
        "next_run": time_plain(report.next_start),
    }


def _restored_plain(restored: RestoredPoint) -> dict[str, Plain]:
    facts = restored.plan.facts
    return {
        "keys": facts.keys,
        "revision": facts.revision,
        "sha256": restored.sha256,
        "seconds": round(restored.seconds, 3),
    }


def _outcome_plain(outcome: CopyOutcome) -> dict[str, Plain]:
    stored, check = outcome.stored, outcome.check
    problem, own = outcome.failure or next(iter(outcome.later_failures), None), outcome.maintenance
    return {
        "name": outcome.name,
        "point": None if stored is None else stored.point,
        "bytes": None if stored is None else stored.bytes,
        "note": "" if stored is None else stored.note,
        "verified": None if check is None else check.verified,
        "marked": None if check is None else check.removed,
        "maintenance": None if own is None else _own_plain(own),
        "findings": findings_plain(outcome.findings),
        "problem": None if problem is None else _problem_plain(problem),
    }


def _own_plain(own: OwnMaintenance) -> dict[str, Plain]:
    drilled = own.drilled
    return {
        "restored": None
        if drilled is None
        else {"point": drilled.point, "level": drilled.level, "engine": drilled.engine, "seconds": drilled.seconds},
        "deleted": own.deleted,
        "freed_bytes": own.freed_bytes,
        "waiting": [{"id": name, "why": why} for name, why in own.waiting],
    }


def _own_lines(own: OwnMaintenance | None) -> list[str]:
    if own is None:
        return []
    lines = [] if own.drill_failure is None else [f"drill failed: {own.drill_failure}"]
    if isinstance(own.drill_failure, NO_DRILL):
        lines = [f"drill skipped: {own.drill_failure}; {own.drill_failure.next_step}"]
    if (drilled := own.drilled) is not None:
        server = drilled.engine.rpartition(", ")[2]
        how = "the restored file has the expected hashes, but has not been tested with etcd"
        if server.endswith(SAME_FILE):
            how = f"identical to the file just tested with {server.removesuffix(SAME_FILE)}"
        elif drilled.level == DRILLED:
            how = f"{server} started and returned all data"
        lines.append(f"drill took {drilled.seconds:.1f} s: {how}")
    if own.delete_failure is not None:
        lines.append(f"no backups deleted: {own.delete_failure}")
    elif own.deleted or own.freed_bytes:
        lines.append(f"deleted: {counted(own.deleted, 'backup')}, {size_text(own.freed_bytes)}")
    if own.waiting:
        name, why = own.waiting[0]
        lines.append(f"awaiting deletion: {len(own.waiting)}; the oldest is {name}: {why}")
    return [f"    {line}" for line in lines]


def _problem_plain(problem: errors.BackstayError) -> dict[str, Plain]:
    return {"code": problem.kind.code, "what": str(problem), "next_step": problem.next_step}


def _own_warnings(outcome: CopyOutcome) -> list[Finding]:
    """Return the warnings and errors for one repository. Events such as data loss are excluded because they are printed
    once for all repositories.
    """
    found = one_per_event(list(dict.fromkeys(outcome.findings)))
    return [one for one in found if isinstance(one, Finding) and one.severity > Severity.NOTE]


def _unmounted_files(outcome: CopyOutcome) -> list[Finding]:
    """Return the findings about control-plane files that are not mounted in the pod. They are included in the run's
    output because a missing mount can be detected only from inside the pod.
    """
    return [one for one in dict.fromkeys(outcome.findings) if one.code == COMPANION_NOT_MOUNTED.code]


def _needs_attention(outcome: CopyOutcome) -> bool:
    own = outcome.maintenance
    return (
        outcome.failure is not None
        or bool(outcome.later_failures)
        or bool(_own_warnings(outcome))
        or (own is not None and own.drilled is not None and own.drilled.level != DRILLED)
    )


def agent_text(report: AgentReport, restored: RestoredPoint | None = None, *, every_repository: bool) -> str:
    """Format a backup agent's report as a summary line, followed by the repositories that need attention. With
    `every_repository`, all repositories that have a result in this run are listed.

    `restored` is the result of the restore test in `run --test`.
    """
    following = f"next run {moment(report.next_start)}"
    if report.turn_of and not report.due:
        return (
            f"{report.cluster}: {report.turn_of} is scheduled to take this backup; if the backup is not taken within "
            "a few minutes, this host will take over"
        )
    if not report.due:
        # No backup is due during the retry delay after a failure. Repeat the error, because "no backup is due" would
        # suggest success.
        waiting = {name: problem for name in report.copies if (problem := report.memory.of(name).problem)}
        if problem := report.memory.source_problem or next(iter(waiting.values()), ""):
            kind = errors.catalogue().get(problem)
            cause = problem if kind is None else f"{problem}: {kind.meaning}"
            return advice(
                "{}: the last run failed and will be retried after a delay; {}\n  {}\n  run `backstay run --now` to "
                "retry immediately",
                report.cluster,
                following,
                cause,
            )
        if any(report.memory.of(name).is_elsewhere for name in report.copies):
            found = "another host has already taken one"
            return f"{report.cluster}: no backup is due, because {found}; {following}"
        return f"{report.cluster}: no backup is due (use `--now` to force one); {following}"
    saved = sum(copy_outcome.stored is not None for copy_outcome in report.outcomes)
    lines = [
        f"{report.cluster}: saved to {saved} of {counted(len(report.due), 'repository', 'repositories')}; {following}"
    ]
    if report.source_failure is not None:
        lines.append(f"  the cluster could not be read: {report.source_failure}")
    if isinstance(report.source_failure, errors.TargetFull):
        lines.append(f"  next: {report.source_failure.next_step}")
    if restored is not None:
        keys = f"{counted(restored.plan.facts.keys, 'key')} at revision {restored.plan.revision}"
        lines.append(f"  drill: restored {keys} in {restored.seconds:.1f} s")
    for outcome in report.outcomes if every_repository else filter(_needs_attention, report.outcomes):
        if outcome.failure is not None:
            lines.append(f"  {outcome.name}: not saved: {outcome.failure}")
            if isinstance(outcome.failure.__cause__, RoomRefusedError):
                lines.append(f"    next: {outcome.failure.next_step}")
            lines += _own_lines(outcome.maintenance)
            continue
        assert outcome.stored is not None
        note = f" ({outcome.stored.note})" if outcome.stored.note else ""
        lines.append(f"  {outcome.name}: {outcome.stored.point}, {size_text(outcome.stored.bytes)}{note}")
        if outcome.check is not None:
            lines.append(
                f"    verified: {outcome.check.verified}; old backups marked for deletion: {outcome.check.removed}"
            )
            if outcome.check.recalled:
                lines.append(
                    "    backups no longer marked for deletion, because the retention rules now keep them: "
                    f"{outcome.check.recalled}"
                )
        lines += _own_lines(outcome.maintenance)
        lines += [f"    {found}" for found in (*_own_warnings(outcome), *_unmounted_files(outcome))]
        if outcome.check_failure is not None:
            lines.append(
                "    the backup was saved, but verification or the cleanup of old backups failed: "
                f"{outcome.check_failure}"
            )
    lines += _event_lines(report.outcomes, report.started)
    return "\n".join(lines)


def _extra_text(report: AgentReport) -> str:
    saved = dict.fromkeys(outcome.name for outcome in report.extra if outcome.stored is not None)
    result = f"was saved to {' and '.join(saved)}" if saved else "has failed"
    lines = [f"{report.cluster}: an extra backup triggered by a deletion {result}"]
    for outcome in report.extra:
        if outcome.failure is not None:
            lines.append(f"  {outcome.name}: not saved: {outcome.failure}")
        lines += [f"  {outcome.name}: {finding}" for finding in _own_warnings(outcome)]
    if not report.due:
        lines += _event_lines(report.extra, report.started)
    return "\n".join(lines)


def _event_lines(outcomes: Sequence[CopyOutcome], now: datetime) -> list[str]:
    events = find_events(found for outcome in outcomes for found in outcome.findings)
    return [event_text(event, now) for event in events if event.is_news(now)]


def maintenance_plain(report: MaintenanceReport) -> dict[str, Plain]:
    """Convert a maintenance report to plain data for JSON and YAML output. The field names are stable."""
    return {
        "cluster": report.cluster,
        "started": time_plain(report.started),
        "seconds": round(report.seconds, 3),
        "copies": [_maintenance_as_plain(outcome) for outcome in report.outcomes],
    }


def _maintenance_as_plain(outcome: MaintenanceOutcome) -> dict[str, Plain]:
    result, failure = outcome.result, outcome.failure
    return {
        "name": outcome.name,
        "verified": None if result is None else result.check.verified,
        "rebuilt_seconds": None if result is None else result.check.rebuilt_seconds,
        "merged": None if result is None else result.merged,
        "swept": None if result is None else result.swept,
        "freed_bytes": None if result is None else result.freed_bytes,
        "findings": [] if result is None else findings_plain(result.findings),
        "problem": None if failure is None else _problem_plain(failure),
    }


def maintenance_text(report: MaintenanceReport) -> str:
    """Format a maintenance report as text."""
    lines = [f"{report.cluster}: maintenance completed in {report.seconds:.1f} s"]
    for outcome in report.outcomes:
        if outcome.result is None:
            lines.append(f"  {outcome.name}: {outcome.failure}")
            continue
        check = outcome.result.check
        rebuilt = (
            f", latest backup test-restored in {check.rebuilt_seconds:.1f} s"
            if check.rebuilt_seconds is not None
            else ""
        )
        swept = f"{outcome.result.swept} deleted, {size_text(outcome.result.freed_bytes)} freed"
        lines.append(f"  {outcome.name}: {check.verified} verified{rebuilt}; {outcome.result.merged} merged; {swept}")
        if outcome.failure is not None:
            lines.append(f"    drill not completed: {outcome.failure}; {outcome.failure.next_step}")
        lines += [f"    {found}" for found in outcome.result.findings if found.severity > Severity.NOTE]
    return "\n".join(lines)


def rebuilds_plain(rebuilds: Mapping[str, bool]) -> dict[str, Plain]:
    """Return the JSON output for a maintenance plan: whether each repository's latest backup would be test-restored."""
    return {"copies": [{"name": name, "rebuild": wanted} for name, wanted in rebuilds.items()]}


def rebuilds_text(rebuilds: Mapping[str, bool]) -> str:
    """Format a maintenance plan as text."""
    return "\n".join(
        f"{name}: would verify{' and test-restore the latest backup' if wanted else ''}, merge data files and delete "
        "the backups that are marked for deletion"
        for name, wanted in rebuilds.items()
    )
