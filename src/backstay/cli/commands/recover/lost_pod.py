"""`backstay recover --statefulset` for a member whose data has ended with its pod."""

from backstay.cli.commands.recover.prompts import show_plan, show_report
from backstay.cli.context import Call
from backstay.cli.hangup import outliving_the_terminal
from backstay.cli.options.hosts import caller_of
from backstay.cli.output.line_wrap import paragraph
from backstay.cli.output.tables import pairs
from backstay.errors import ExitStatus
from backstay.errors.suggest import OWN, suggest
from backstay.remote.login import Login
from backstay.remote.statefulset.connection import Target, connect
from backstay.remote.statefulset.replacement import Replacement, ReplacementPlan, ReplacementReport
from backstay.remote.statefulset.workload import StatefulSet


def replace_member(
    call: Call, target: Target, statefulset: StatefulSet, pod: str, login: Login, *, is_paused: bool
) -> int:
    """Show the plan, ask, and replace the member of `pod`. Returns the exit status."""
    with (
        call.progress() as progress,
        connect(target, statefulset, caller_of(call, progress), is_recovery=False, needs_volumes=False) as volumes,
    ):
        replacement = Replacement(volumes, pod, login, call.clock, is_paused=is_paused)
        plan = replacement.plan()
        if not show_plan(call, progress, plan, lambda: _plan_text(plan)):
            return ExitStatus.OK
        call.confirm("Do this now?")
        with outliving_the_terminal():
            report = replacement.carry_out(plan)
    doctor = suggest(OWN, "backstay doctor {}", target.option)
    return show_report(call, report, lambda: _report_text(plan, report), report.problem, doctor)


def _plan_text(plan: ReplacementPlan) -> str:
    if plan.serves:
        return paragraph(f"{plan.pod} serves again. {plan.statefulset} gets its template and its updateStrategy back.")
    if plan.is_copying:
        return paragraph(f"{plan.pod} is copying the data. It gets its vote when it has all, and no pod is deleted.")
    rows = (
        ("Replaces", f"the member {plan.member}, which copies the data of {', '.join(plan.others)}"),
        ("Deletes", f"the pod {plan.pod}, with what is in its emptyDir or its container"),
        ("Changes", f"the template and the updateStrategy of {plan.statefulset}, and puts both back"),
        ("Restarts", "no other pod"),
        ("Loses", "nothing"),
    )
    return f"The data of {plan.pod} has ended with its pod. All other members serve.\n\n{pairs(rows)}"


def _report_text(plan: ReplacementPlan, report: ReplacementReport) -> str:
    lines = [f"Replaced: {plan.member} has copied the data, and votes again."]
    if report.outdated:
        lines.append(
            f"The updateStrategy of {plan.statefulset} stays OnDelete: a rolling update would now delete "
            f"{', '.join(report.outdated)}, with their data. To update them, delete one pod at a time, and run this command "
            "after each."
        )
    lines.append("The data still ends with each pod. Keep backups, and move it to claims.")
    return "\n".join(map(paragraph, lines))
