"""Output formatting shared by the lab commands: elapsed times, task descriptions and check results."""

import textwrap
import time
from collections.abc import Callable, Mapping
from pathlib import Path

import click

from backstay.cli import invocation
from backstay.cli.options.option_groups import CommandBody
from backstay.cli.output.line_wrap import paragraph, width, wrapped
from backstay.cli.output.reporter import Reporting
from backstay.lab.current import Current
from backstay.lab.definition import NAMES, Words, name_of
from backstay.lab.isolation import process_marks
from backstay.lab.judge import FactState, Judgement
from backstay.lab.lifecycle import Practice
from backstay.lab.state.attempt import Attempt, now
from backstay.lab.state.directories import LabDirectory, labs_directory
from backstay.lab.state.progress import Progress
from backstay.runtime import file_status
from backstay.telemetry import SilentProgress
from backstay.text.plural import counted, plural

WIDTH = 100
_INDENT = "  "
_SIGNS = {FactState.YES: "yes", FactState.NO: "NO"}


class Steps(SilentProgress):
    """A progress reporter that prints one line per step.

    A progress bar would require a thread, and a multithreaded process cannot enter a lab's isolated environment (see
    `isolation/`).
    """

    def __init__(self, reporting: Reporting) -> None:
        self._reporting = reporting

    def begin(self, phase: str, total: int | None) -> None:
        self._reporting.note(f"{phase[:1].upper()}{phase[1:]} ...")


def practice() -> Practice:
    """Return the `Practice` object that manages the current user's labs."""
    environment = invocation.current().environment
    return Practice(labs_directory(environment), environment)


def is_inside(lab_dir: LabDirectory) -> bool:
    """Check whether this process is running inside the shell of the lab at `lab_dir`."""
    return invocation.current().environment.get(process_marks.INSIDE) == str(lab_dir.behind)


def typed(environment: Mapping[str, str]) -> str:
    """Return the command name that the user types: `lab` inside a lab shell, otherwise `backstay lab`."""
    return "lab" if process_marks.INSIDE in environment else "backstay lab"


def lab_argument(*, required: bool) -> Callable[[CommandBody], CommandBody]:
    """Add the NAME argument, which accepts a lab's name or its number in the list. The command receives the lab's name
    as `name`.
    """
    return click.argument(
        "name",
        required=required,
        callback=lambda ctx, param, typed: typed and name_of(typed),
        shell_complete=lambda ctx, param, typed: [name for name in NAMES if name.startswith(typed)],
    )


def command_name() -> str:
    """Return `lab` or `backstay lab`, depending on whether the current shell is a lab shell."""
    return typed(invocation.current().environment)


def clock(seconds: float) -> str:
    """Format a duration as minutes and seconds, such as `6:10`."""
    return f"{int(seconds) // 60}:{int(seconds) % 60:02}"


def story(words: Words, *, is_blind: bool = False) -> str:
    """Format the lab's task description. With `is_blind`, the title is omitted."""
    lines = words.story.strip().splitlines()
    limit = width()
    if limit is not None and any(len(line) + len(_INDENT) > limit for line in lines):
        # Join the lines of each paragraph before wrapping so that long lines do not leave short fragments behind.
        blocks = (" ".join(part.split()) for part in words.story.strip().split("\n\n"))
        lines = "\n\n".join("\n".join(wrapped(block, limit - len(_INDENT))) for block in blocks).splitlines()
    indented = [f"{_INDENT}{line}" if line else "" for line in lines]
    return "\n".join(indented if is_blind else [f"{words.name}: {words.title}", "", *indented])


def _room() -> int:
    """Return the maximum line width for the output."""
    return min(WIDTH, width() or WIDTH)


def orientation(words: Words, attempt: Attempt) -> str:
    """Return the instructions shown below the task description: where the files are, how to begin and which commands
    are available.
    """
    others = "Other commands: lab check, hint, story, pause. To leave: exit"
    lines = ["This directory acts as the host's root, so /etc/kubernetes is at ./etc/kubernetes."]
    if not attempt.answered:
        lines.append(f"First question: {words.question[:1].lower()}{words.question[1:]}  {words.answer}")
    return "\n".join(map(paragraph, [*lines, others]))


def judgement_text(current: Current, judgement: Judgement, progress: Progress) -> str:
    """Format the result of `lab check`."""
    attempt, words = current.attempt, current.lab.words
    if judgement.is_solved:
        return solved_text(attempt, words, progress)
    lines, waiting = [], 0
    for row in judgement.rows:
        if row.standing is FactState.WAITS:
            waiting += 1
            continue
        lines.append(paragraph(f"{_SIGNS[row.standing]:<4} {row.text}", indent=" " * 5))
        if row.why:
            lines += textwrap.wrap(
                row.why, _room(), initial_indent=" " * 5, subsequent_indent=" " * 5, break_on_hyphens=False
            )
    if waiting:
        lines.append(f"...  {waiting} more {plural(waiting, 'depends', 'depend')} on this")
    comfort = f" You can still recover: {judgement.still_safe}." if judgement.still_safe else ""
    lines.append(paragraph(f"{judgement.held} of {len(judgement.rows)}.{comfort}"))
    if judgement.unsolvable:
        lines.append(
            f"The lab can no longer be solved: {judgement.unsolvable}. Run `{command_name()} reset` to recreate it; "
            "your files in notes/ are kept."
        )
    return "\n".join(lines)


def solved_text(attempt: Attempt, words: Words, progress: Progress) -> str:
    """Format the message shown when a lab is solved."""
    spent = attempt.solved_after if attempt.solved_after is not None else attempt.seconds(now())
    hints = f"with {counted(attempt.hints, 'hint')}" if attempt.hints else "without hints"
    seen = ' (marked as "solution viewed" until you reset it and solve it again)' if attempt.saw_solution else ""
    name = command_name()
    return "\n".join(
        [
            f"Solved in {clock(spent)} {hints}{seen}. All goals are met.",
            *textwrap.wrap(f"Takeaway: {words.lesson}", _room(), break_on_hyphens=False),
            f"To see the reference solutions: {name} solution",
            f"{solved_count(progress)}   Next: {next_step(progress, name)}   Leave: exit",
        ]
    )


def solved_count(progress: Progress) -> str:
    """Format the number of solved labs, such as `Solved: 2 of 10.`"""
    return f"Solved: {sum(progress.is_solved(name) for name in NAMES)} of {len(NAMES)}."


def next_step(progress: Progress, name: str) -> str:
    """Return the command that starts the first unsolved lab, or `backstay quiz` if all labs are solved."""
    following = next((lab_name for lab_name in NAMES if not progress.is_solved(lab_name)), "")
    return f"{name} start {following}" if following else "backstay quiz"


def moment(at: float) -> str:
    """Format a timestamp as a local time of day, including the date if it is not today."""
    then, today = time.localtime(at), time.localtime(now())
    is_today = (then.tm_year, then.tm_yday) == (today.tm_year, today.tm_yday)
    return time.strftime("%H:%M" if is_today else "%Y-%m-%d %H:%M", then)


def last_change(host: Path) -> str:
    """Return a sentence that names the most recently modified file in the lab's working directories, as a reminder
    after a pause. Return an empty string if there are no files.
    """
    newest, found = 0.0, ""
    for part in ("etc", "opt", "notes", "backup", "cronjob"):
        for path in file_status.glob(host / part, "**/*"):
            if file_status.is_file(path) and not file_status.is_symlink(path) and path.stat().st_mtime > newest:
                newest, found = path.stat().st_mtime, str(path.relative_to(host))
    return f"{found} was last modified at {moment(newest)}." if found else ""
