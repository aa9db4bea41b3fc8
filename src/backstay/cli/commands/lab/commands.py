"""The `backstay lab` subcommands other than `start`, `resume` and `reset`, which are in `start.py`."""

import time
from collections.abc import Mapping
from pathlib import Path

import click

from backstay import errors
from backstay.cli.commands.lab import output
from backstay.cli.context import Call, own_command
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.line_wrap import paragraph
from backstay.cli.output.tables import columns
from backstay.errors import ExitStatus
from backstay.lab.cluster.settings import BACKSTAY, ETCD
from backstay.lab.current import Current
from backstay.lab.definition import NAMES, load, words_of
from backstay.lab.lifecycle import Practice
from backstay.lab.reference_solutions import prove
from backstay.lab.shell import real_etcd
from backstay.lab.state.attempt import Attempt, now
from backstay.lab.state.progress import Progress
from backstay.text.plural import counted


@own_command(
    examples="""
    backstay lab
    backstay lab list
    backstay lab list -o json | jq -r '.labs[] | select(.solved_after == null) | .name'
    """
)
def list_labs(call: Call) -> None:
    """List the labs, your progress and the next command to run.

    The labs are ten broken clusters to practise on, from easy to hard. Each runs in a single directory and listens only on
    loopback, and an automatic check verifies that you have repaired it.
    """
    practice = output.practice()
    current = practice.current()
    progress = practice.progress
    left = practice.left()
    call.show(_labs_plain(progress, current, left), lambda: _labs_text(progress, current, left))


def _labs_plain(progress: Progress, current: Current | None, left: Mapping[str, Attempt]) -> dict[str, Plain]:
    """Return the list of labs for JSON and YAML output. Scripts depend on the field names."""
    labs: list[Plain] = []
    for name in NAMES:
        words, done = words_of(name), progress.labs.get(name)
        is_current = current is not None and current.lab.name == name
        labs.append(
            {
                "name": name,
                "title": words.title,
                "minutes": words.minutes,
                "course": words.course,
                "skill": words.skill,
                "solved_after": done.solved_after if done else None,
                "hints": done.hints if done else 0,
                "seen": bool(done and done.seen),
                "state": _state(name, progress, current, left),
                "is_current": is_current,
            }
        )
    return {"labs": labs, "next": _next_line(progress, current, left)}


def _labs_text(progress: Progress, current: Current | None, left: Mapping[str, Attempt]) -> str:
    """Format the list of labs as a table, followed by the user's progress and the next command."""
    rows = []
    for number, name in enumerate(NAMES, start=1):
        words = words_of(name)
        rows.append((number, name, words.minutes, words.course, _state(name, progress, current, left)))
    table = columns(("", "LAB", "MINUTES", "COURSE", "STATE"), rows)
    lines = [
        "Ten recovery exercises, from easy to hard. Each runs in one directory, listens only on loopback and stops "
        "automatically.",
        "",
        table,
        "",
    ]
    if current is not None and current.interrupted:
        lines.append(
            f"{current.lab.name} was interrupted at {output.clock(current.attempt.spent)} ({current.interrupted}); "
            "its files have been preserved."
        )
    lines.append(f"{output.solved_count(progress)}   Next: {_next_line(progress, current, left)}")
    return "\n".join(lines)


def _state(name: str, progress: Progress, current: Current | None, left: Mapping[str, Attempt]) -> str:
    """Return a short description of a lab's status."""
    is_current = current is not None and current.lab.name == name and current.attempt.solved_after is None
    attempt = current.attempt if current is not None and is_current else left.get(name)
    if attempt is not None:
        facts = len(load(name).facts) + 1
        how = "running" if attempt.is_running else f"paused at {output.moment(attempt.events[-1].at)}"
        return f"{how}, {output.clock(attempt.seconds(now()))}, {attempt.held} of {facts}"
    done = progress.labs.get(name)
    if done is None:
        return ""
    if done.solved_after is not None:
        hints = counted(done.hints, "hint") if done.hints else "no hints"
        return f"solved in {output.clock(done.solved_after)}, {hints}"
    return "solution viewed" if done.seen else ""


def _next_line(progress: Progress, current: Current | None, left: Mapping[str, Attempt]) -> str:
    """Return the command that the user should run next."""
    name = output.command_name()
    if current is not None and current.attempt.solved_after is None:
        if current.attempt.is_running and output.is_inside(current.place):
            return f"{name} check"
        return f"{name} resume"
    return f"{name} resume {next(iter(left))}" if left else output.next_step(progress, name)


@own_command(
    examples="backstay lab check\nbackstay lab check -o json | jq -r '.facts[] | select(.standing == \"no\") | .why'"
)
def check(call: Call) -> int:
    """Check which goals of the lab you have met and what is missing for the next one.

    The command checks the state of the cluster and your `lab answer`, not the commands that you ran, so you can use any
    tools. The exit status is 0 if the lab is solved and 3 if it is not.
    """
    practice = output.practice()
    current = practice.inside()
    judgement = practice.check(current)
    data = {
        "lab": current.lab.name,
        "solved": judgement.is_solved,
        "held": judgement.held,
        "facts": [{"text": row.text, "standing": row.standing.value, "why": row.why} for row in judgement.rows],
        "unsolvable": judgement.unsolvable,
        "seconds": round(current.attempt.seconds(now())),
    }
    needs_help = not judgement.is_solved and practice.needs_help(current.attempt)
    call.show(data, lambda: output.judgement_text(current, judgement, practice.progress))
    if current.not_saved:
        click.echo(
            f"Your progress could not be saved: {current.not_saved}. Free up disk space and run the check again.",
            err=True,
        )
    if needs_help:
        current.keep()
        click.echo(
            f"Stuck? Run {output.command_name()} hint. There is no penalty, but hints are listed in the report.",
            err=True,
        )
    return ExitStatus.OK if judgement.is_solved else ExitStatus.WARNINGS


@own_command(examples="backstay lab answer 41233")
@click.argument("words", nargs=-1, required=True)
def answer(call: Call, *, words: tuple[str, ...]) -> int:
    """Answer the lab's opening question."""
    practice = output.practice()
    current = practice.inside()
    why = practice.answer(current, " ".join(words))
    facts = len(current.lab.facts) + 1
    text = (
        why
        or f"Correct. You have completed goal 1 of {facts}. Run `{output.command_name()} check` to see what remains."
    )
    call.show({"right": not why, "why": why}, lambda: text)
    return ExitStatus.OK if not why else ExitStatus.WARNINGS


_NAMES = (
    "In the lab shell, $E is the endpoint, $K is etcd's certificate directory and $M is the manifest directory.\n"
    "`ctl` runs etcdctl with the endpoint and certificates already set."
)

_HARMLESS = " || true"
"""The suffix of solution commands that are allowed to fail. It is needed only when the solution runs as a script that
stops at the first error.
"""


@own_command(examples="backstay lab hint")
def hint(call: Call) -> None:
    """Show the next of three hints. There is no penalty, but hints are listed in the report."""
    practice, current = _begun()
    text = practice.hint(current)
    number, most = current.attempt.hints, len(current.lab.words.hints)
    call.show({"hint": text, "number": number, "of": most}, lambda: paragraph(f"{number} of {most}: {text}"))


@own_command(examples="backstay lab story")
def story(call: Call) -> None:
    """Show the task again."""
    _, current = _begun()
    words = current.lab.words
    call.show(
        {"lab": words.name, "story": words.story, "question": words.question},
        lambda: (
            f"{output.story(words, is_blind=current.attempt.is_blind)}\n\n{output.orientation(words, current.attempt)}"
        ),
    )


@own_command(examples="backstay lab solution\nbackstay lab solution --yes", asks=True)
def solution(call: Call) -> None:
    """Show annotated solutions to the lab, one using etcd's tools and one using backstay."""
    practice, current = _begun()
    if current.attempt.solved_after is None:
        call.confirm(
            'The solution shows every command. The lab will be marked as "solution viewed" until you reset the lab '
            "and solve it again. Show the solution?"
        )
    practice.see_solution(current)
    own, others = (current.lab.solution(tools).replace(_HARMLESS, "") for tools in ("backstay", "etcd"))
    text = f"With etcd's tools:\n\n{others}\nWith backstay:\n\n{own}\n{_NAMES}"
    call.show({"etcd": others, "backstay": own}, lambda: text)


def _begun() -> tuple[Practice, Current]:
    """Return the user's `Practice` and the current lab, even if it is not running. Raise `LabAbsent` if there is no
    current lab.
    """
    practice = output.practice()
    current = practice.current()
    if current is None:
        raise errors.LabAbsent("you have not started a lab")
    return practice, current


@own_command(examples="backstay lab pause")
def pause(call: Call) -> None:
    """Stop the lab's processes and pause its clock. Continue at any time with `backstay lab resume`."""
    current = output.practice().pause()
    if current is None:
        raise errors.LabAbsent("no lab is running")
    at = output.clock(current.attempt.spent)
    text = (
        f"{current.lab.name} is paused at {at}, and its processes have been stopped. Run `{output.command_name()} "
        "resume` to continue."
    )
    call.show({"lab": current.lab.name, "seconds": round(current.attempt.spent)}, lambda: text)


@own_command(examples="backstay lab clean\nbackstay lab clean --yes", asks=True)
def clean(call: Call) -> None:
    """Delete all lab directories. Your progress and your files in notes/ are kept."""
    practice = output.practice()
    call.confirm(f"Delete the lab directories in {practice.place.directory}?")
    removed = practice.clean()
    call.show({"removed": removed}, lambda: f"Removed: {', '.join(removed) or 'none'}.")


@own_command(examples="backstay lab report > exam.md\nbackstay lab report -o json")
def report(call: Call) -> None:
    """Print a Markdown timeline of the lab, including your answers, completed goals and hints.

    For a team exercise (GameDay), one participant starts a lab with --blind, the others repair the cluster, and the team
    reviews the report together.
    """
    current = output.practice().current()
    if current is None:
        raise errors.LabAbsent("you have not started a lab")
    call.show(current.attempt, lambda: _as_markdown(current))


def _as_markdown(current: Current) -> str:
    """Format the report of a lab attempt as Markdown."""
    attempt, words = current.attempt, current.lab.words
    spent = output.clock(attempt.solved_after if attempt.solved_after is not None else attempt.seconds(now()))
    outcome = f"solved in {spent}" if attempt.solved_after is not None else f"not solved yet, {spent} spent"
    rows = [f"| {output.clock(event.seconds)} | {output.moment(event.at)} | {event.what} |" for event in attempt.events]
    return "\n".join(
        [
            f"# {words.name}: {words.title}",
            "",
            f"{outcome[:1].upper()}{outcome[1:]}, {counted(attempt.hints, 'hint')}, "
            f"{counted(attempt.checks, 'check')}; the target time was {words.minutes} minutes.",
            "",
            "| elapsed | time | event |",
            "| --- | --- | --- |",
            *rows,
            "",
            f"Takeaway: {words.lesson}",
        ]
    )


@own_command(examples="backstay lab prove exam --with etcd\nbackstay lab prove exam --with backstay -o json")
@click.option(
    "--with",
    "tools",
    type=click.Choice((ETCD, BACKSTAY)),
    default=BACKSTAY,
    help="Whether to solve the lab with etcd's tools or with backstay.",
)
@click.option(
    "--etcd",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="The path to the etcd binary. Default: the one on PATH.",
)
@output.lab_argument(required=True)
def prove_lab(call: Call, *, name: str, tools: str, etcd: Path | None) -> None:
    """Test that the lab NAME starts unsolved and that its reference solution solves it. Your progress is not affected."""
    lab = load(name)
    program = None
    if tools == ETCD or lab.needs_etcd:
        program = real_etcd(etcd, call.environment)
        if program is None:
            raise errors.EtcdProgramMissing(
                "no etcd binary was found for this lab",
                next_step="install etcd, or specify the path to its binary with --etcd",
            )
    proof = prove(lab, program, tools, output.Steps(call.reporting), time.monotonic)
    text = f"{proof.lab} passed on {proof.engine} using the {proof.tools} tools: {proof.facts} goals, {proof.seconds:.0f} s"
    call.show(proof, lambda: text)
