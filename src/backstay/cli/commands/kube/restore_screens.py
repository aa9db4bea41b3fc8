"""Prints the warnings, the plan, the question and the result of `kube restore`. `restore_report` has their texts."""

from __future__ import annotations

from typing import Self

from backstay import errors
from backstay.cli.commands.kube import restore_report as report
from backstay.cli.context import Call
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.line_wrap import wrapped_lines
from backstay.cli.output.result import show_text
from backstay.cli.output.tables import printable
from backstay.kube.restore.steps import Plan
from backstay.undelete.job import RestoreJob


class Screens:
    """The screens of one job. If a namespace that stays Terminating ends the `with` block, it shows what is missing."""

    def __init__(self, call: Call, job: RestoreJob) -> None:
        self._call = call
        self._job = job
        self._warnings = list(job.choice.warnings)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, problem: BaseException | None, trace: object) -> None:
        if isinstance(problem, errors.NamespaceEnding):
            self.show_result(self._job.abandoned_plan())

    def warn(self, plan: Plan) -> None:
        """Print the warnings about `plan`, and keep them for -o json."""
        for warning in report.warnings_of(plan, self._job.copy):
            self._warnings.append(warning)
            self._call.reporting.warn(printable(warning))

    def show_plan(self, plan: Plan) -> None:
        """Print the result of a dry run."""
        reminder = self._job.state.reminder
        ending = f"\n\n{reminder}" if reminder and report.needs_second_command(plan) and not plan.next_command else ""
        self._call.show(
            self._plain(plan, is_verified=False),
            lambda: wrapped_lines(f"{self._heading()}\n\n{report.plan_text(plan)}{ending}") + _next_command(plan),
        )

    def confirm(self, plan: Plan) -> None:
        """Print the plan, and ask. Raises `INTERRUPTED` unless the answer is yes."""
        show_text(
            lambda: (
                wrapped_lines(report.plan_text(plan)) + _next_command(plan) + wrapped_lines(f"\n\n{self._heading()}")
            ),
            err=True,
        )
        self._call.confirm(wrapped_lines(report.question(plan)))

    def show_result(self, plan: Plan) -> None:
        """Print what has happened, what is still missing, and the way back."""
        undo = self._job.undo_command
        way_back = f"\n\nTo put back what was replaced or deleted:\n  {undo}" if undo else ""
        for earlier in self._job.earlier_undos:
            volumes = "".join(f"  {report.displacement_text(volume)}\n" for volume in earlier.volumes)
            way_back += wrapped_lines(f"\n\nAn earlier run has replaced objects.\n{volumes}To put them back:")
            way_back += f"\n  {earlier.command}"
        self._call.show(
            self._plain(plan, is_verified=True),
            lambda: wrapped_lines(report.result_text(plan)) + report.other_losses_text(plan) + way_back,
        )

    def _heading(self) -> str:
        job = self._job
        access = self._job.api.access
        return printable(f"{job.choice.source}, revision {job.stored.revision}  ->  {access.server} ({access.context})")

    def _plain(self, plan: Plan, *, is_verified: bool) -> dict[str, Plain]:
        job = self._job
        return {
            "revision": int(job.stored.revision),
            "at": job.choice.kube.sources.at,
            "server": job.api.access.server,
            "context": job.api.access.context,
            "warnings": [*self._warnings],
            "gap": report.gap_plain(job.choice.gap, self._call.now()),
            "undo": job.undo_command,
            "objects": report.plan_plain(plan, is_verified=is_verified),
            "earlierUndo": [earlier.command for earlier in job.earlier_undos],
            "inTheWay": report.obstacles_plain(plan),
            "retainedVolumes": [*plan.retained],
            "replaceCommand": plan.next_command,
            "added": report.added_plain(plan),
            "lacks": report.lacks_plain(plan),
            "stillMissing": report.other_losses_plain(plan),
        }


def _next_command(plan: Plan) -> str:
    return f"\n\nTo save and replace what is in the way:\n  {plan.next_command}" if plan.next_command else ""
