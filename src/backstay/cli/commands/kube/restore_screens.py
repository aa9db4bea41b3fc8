"""Prints the warnings, plan, confirmation prompt and result of `kube restore`. The text is formatted by `restore_report`."""

from collections.abc import Mapping, Sequence
from enum import Enum, auto
from typing import Self

import click

from backstay import errors
from backstay.cli.commands.kube import restore_data
from backstay.cli.commands.kube import restore_report as report
from backstay.cli.commands.kube.restore_report import cautions, plan_text, question
from backstay.cli.context import Call
from backstay.cli.options.shared import Format
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.line_wrap import wrapped_lines
from backstay.cli.output.reporter import LogFormat
from backstay.cli.output.result import show_text
from backstay.cli.output.tables import printable
from backstay.jobs.undelete.job import RestoreJob
from backstay.jobs.undelete.selection_restore import OpenState
from backstay.kube.restore.steps import Plan


class Answer(Enum):
    """How much of the restore plan the user accepts."""

    ALL = auto()
    SELECTION = auto()
    """Accept only the part of the plan that --yes would apply without prompting."""
    NOTHING = auto()


_ALL_OR_NOTHING = {
    **dict.fromkeys(("a", "all"), Answer.ALL),
    **dict.fromkeys(("", "n", "no", "nothing"), Answer.NOTHING),
}
_TWO_CHOICES = _ALL_OR_NOTHING | dict.fromkeys(("y", "yes"), Answer.ALL)
_THREE_CHOICES = _ALL_OR_NOTHING | dict.fromkeys(("m", "missing"), Answer.SELECTION)
"""The answers to the three-way prompt. `y` is not accepted because it would be ambiguous."""


def ask_person(shown: Plan, named: Plan, place: str | None) -> Answer:
    """Ask the user whether to apply the full restore plan (`shown`).

    The user may also be offered a smaller plan (`named`) that restores only the objects that they selected. It is
    offered if it is separate from the full plan and would change the cluster. `place` is the selected namespace.
    """
    if shown is named or not named.changes_cluster:
        return _ask(f"{question(shown)} [y/N]:", _TWO_CHOICES, "Enter y or n.")
    where = printable(f" in {place}" if place else " from your selection")
    part = "your co[m]mand specifies" if named.replaced else f"is [m]issing{where}"
    text = " ".join([*cautions(shown), f"Restore [a]ll of this, only what {part}, or [N]othing?"])
    return _ask(text, _THREE_CHOICES, "Enter a, m or n.")


def _ask(text: str, answers: Mapping[str, Answer], hint: str) -> Answer:
    try:
        while True:
            typed = click.prompt(wrapped_lines(text), default="", show_default=False, prompt_suffix=" ", err=True)
            if (answer := answers.get(typed.strip().lower())) is not None:
                return answer
            click.echo(hint, err=True)
    except click.Abort:
        return Answer.NOTHING


class Screens:
    """The terminal output of a restore job.

    This class is a context manager. If the restore fails because a namespace is stuck in Terminating, it lists the
    missing objects on exit.
    """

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
        """Print the plan's warnings and record them for the JSON output."""
        for warning in report.warnings_of(plan, self._job.copy):
            self._warnings.append(warning)
            self._call.reporting.warn(printable(warning))

    def show_plan(self, plan: Plan) -> None:
        """Print the result of a dry run."""
        reminder = self._job.state.name.reminder
        ending = f"\n\n{reminder}" if reminder and report.needs_second_command(plan) and not _next_command(plan) else ""
        heading = self._heading(self._job.state)
        self._call.show(
            self._plain(plan, is_verified=False),
            lambda: wrapped_lines(f"{heading}\n\n{plan_text(plan)}{ending}") + _next_command(plan),
        )

    def ask(self, named: Plan) -> Plan | None:
        """Print the plan and ask for confirmation once, unless the plan does not change the cluster. Return the plan to
        apply, or None if the user declines interactively.

        Raise `Interrupted` if a non-interactive run is not confirmed.
        """
        job = self._job
        shown = named if job.whole is None else job.whole.plan
        self.warn(shown)
        if not shown.changes_cluster:
            return named
        heading = self._heading(job.state if job.whole is None else job.whole.selection.state)
        show_text(
            lambda: wrapped_lines(plan_text(shown)) + _next_command(shown) + wrapped_lines(f"\n\n{heading}"), err=True
        )
        if not job.has_person:
            self._call.confirm(wrapped_lines(report.question(shown)))
            return named
        answer = ask_person(shown, named, job.namespace)
        if answer is Answer.NOTHING:
            click.echo("No changes were made.", err=True)
            return None
        return job.choose(named, takes_all=answer is Answer.ALL)

    def show_ending(self, plan: Plan, remarks: Sequence[errors.BackstayError]) -> None:
        """Print any problems that remain after the restore.

        If the user chose the plan interactively, a closing summary follows. Otherwise, if the output is
        machine-readable, the first problem is raised as an error instead of being printed.
        """
        reporting = self._call.reporting
        is_program = self._call.output is not Format.TABLE or reporting.log_format is LogFormat.JSON
        for remark in remarks:
            if is_program and not plan.is_chosen:
                raise remark
            emit = reporting.note if plan.is_chosen else reporting.warn
            emit(printable(f"{remark.what}: {remark.why}; {remark.next_step}"))
        if plan.is_chosen:
            found = self._job.choice.found
            time = None if found is None else found.known_time
            click.echo(wrapped_lines(report.ending_text(plan, time, self._call.now())), err=True)

    def show_result(self, plan: Plan) -> None:
        """Print the restore result, the objects that are still missing and the commands to undo the changes."""
        undo = self._job.undo_command
        way_back = f"\n\nTo undo the replacements and deletions:\n  {undo}" if undo else ""
        for earlier in self._job.earlier_undos:
            volumes = "".join(f"  {report.displacement_text(volume)}\n" for volume in earlier.volumes)
            way_back += wrapped_lines(f"\n\nAn earlier run replaced some objects.\n{volumes}To undo the replacements:")
            way_back += f"\n  {earlier.command}"
        self._call.show(
            self._plain(plan, is_verified=True),
            lambda: wrapped_lines(report.result_text(plan)) + report.other_losses_text(plan) + way_back,
        )

    def _heading(self, state: OpenState) -> str:
        access = self._job.api.access
        source = printable(f"{state.choice.source}, revision {state.objects.revision}")
        target = printable(f'{access.server} (context "{access.context}")')
        return f"Restore from: {source}\nRestore to:   {target}"

    def _plain(self, plan: Plan, *, is_verified: bool) -> dict[str, Plain]:
        job = self._job
        return {
            "revision": int(job.state.objects.revision),
            "at": job.state.choice.kube.sources.at,
            "server": job.api.access.server,
            "context": job.api.access.context,
            "warnings": [*self._warnings],
            "gap": restore_data.gap_plain(job.choice.gap, self._call.now()),
            "undo": job.undo_command,
            "objects": restore_data.plan_plain(plan, is_verified=is_verified),
            "earlierUndo": [earlier.command for earlier in job.earlier_undos],
            "inTheWay": restore_data.obstacles_plain(plan),
            "retainedVolumes": [*plan.retained],
            "replaceCommand": plan.next_command,
            "wholeCommand": plan.whole_command or plan.next_command,
            "added": restore_data.added_plain(plan),
            "lacks": restore_data.lacks_plain(plan),
            "stillMissing": restore_data.other_losses_plain(plan),
        }


def _next_command(plan: Plan) -> str:
    if plan.whole_command:
        return f"\n\nTo restore everything affected by the incident:\n  {plan.whole_command}"
    return f"\n\nTo save and replace the blocking objects:\n  {plan.next_command}" if plan.next_command else ""
