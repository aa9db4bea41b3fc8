"""The commands of `backstay lab` that do not open a shell; `start.py` has the commands that open one."""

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
    """List the labs with your progress, and the next command.

    Ten broken clusters to practise on, from easy to hard. Each runs in one directory and on loopback, and a judge checks whether
    you have really repaired it.
    """
    practice = output.practice()
    current = practice.current()
    progress = practice.progress
    left = practice.left()
    call.show(_labs_plain(progress, current, left), lambda: _labs_text(progress, current, left))


def _labs_plain(progress: Progress, current: Current | None, left: Mapping[str, Attempt]) -> dict[str, Plain]:
    """The list for JSON and YAML. Scripts rely on the names of its fields."""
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
    """The list for a person."""
    rows = []
    for number, name in enumerate(NAMES, start=1):
        words = words_of(name)
        rows.append((number, name, words.minutes, words.course, _state(name, progress, current, left)))
    table = columns(("", "LAB", "MINUTES", "COURSE", "STATE"), rows)
    lines = [
        "Ten disasters, from easy to hard. Each stays in one directory, on loopback, and stops by itself.",
        "",
        table,
        "",
    ]
    if current is not None and current.interrupted:
        lines.append(
            f"{current.lab.name} was interrupted at {output.clock(current.attempt.spent)} ({current.interrupted}); its "
            "files are as you left them."
        )
    lines.append(f"{output.solved_count(progress)}   Next: {_next_line(progress, current, left)}")
    return "\n".join(lines)


def _state(name: str, progress: Progress, current: Current | None, left: Mapping[str, Attempt]) -> str:
    """The state of a lab in a few words."""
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
    return "solution seen" if done.seen else ""


def _next_line(progress: Progress, current: Current | None, left: Mapping[str, Attempt]) -> str:
    """The next command."""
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
    """Check which goals of the lab you have reached, and what is missing for the next one.

    The command checks the cluster and your `lab answer`, not your commands, so you can use any tool. The exit status is 0 when the
    lab is solved, and 3 when it is not.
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
            f"Your progress could not be saved: {current.not_saved}. Free some space, and check again.", err=True
        )
    if needs_help:
        current.keep()
        click.echo(f"Stuck? {output.command_name()} hint costs nothing but is noted in the report.", err=True)
    return ExitStatus.OK if judgement.is_solved else ExitStatus.WARNINGS


@own_command(examples="backstay lab answer 41233")
@click.argument("words", nargs=-1, required=True)
def answer(call: Call, *, words: tuple[str, ...]) -> int:
    """Answer the opening question of the lab."""
    practice = output.practice()
    current = practice.inside()
    why = practice.answer(current, " ".join(words))
    facts = len(current.lab.facts) + 1
    text = why or f"Yes. That is the first of {facts}. `{output.command_name()} check` shows what is still missing."
    call.show({"right": not why, "why": why}, lambda: text)
    return ExitStatus.OK if not why else ExitStatus.WARNINGS


_NAMES = (
    "In the lab's shell $E is the endpoint, $K has etcd's certificates, $M the manifests;\n"
    "`ctl` is etcdctl with endpoint and certificates."
)

_HARMLESS = " || true"
"""In a solution, this text follows a command that may fail. Only a script that stops at the first failure needs the text."""


@own_command(examples="backstay lab hint")
def hint(call: Call) -> None:
    """Show the next of three hints. There is no penalty, but the report lists the hint."""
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
    """Show the commands that solve the lab, with etcd's tools and with backstay, and their reasons."""
    practice, current = _begun()
    if current.attempt.solved_after is None:
        call.confirm(
            "This shows every command. The lab then counts as seen, until you solve it after a reset. Show it?"
        )
    practice.see_solution(current)
    own, others = (current.lab.solution(tools).replace(_HARMLESS, "") for tools in ("backstay", "etcd"))
    text = f"With etcd's tools:\n\n{others}\nWith backstay:\n\n{own}\n{_NAMES}"
    call.show({"etcd": others, "backstay": own}, lambda: text)


def _begun() -> tuple[Practice, Current]:
    """The lab that was started last, running or not. Raises `LabAbsent`."""
    practice = output.practice()
    current = practice.current()
    if current is None:
        raise errors.LabAbsent("you have not started a lab")
    return practice, current


@own_command(examples="backstay lab pause")
def pause(call: Call) -> None:
    """Stop all processes of the lab, and its clock. Continue with `backstay lab resume`, also a day later."""
    current = output.practice().pause()
    if current is None:
        raise errors.LabAbsent("no lab is running")
    at = output.clock(current.attempt.spent)
    text = f"{current.lab.name} is paused at {at}, and its processes are stopped. Continue with `{output.command_name()} resume`."
    call.show({"lab": current.lab.name, "seconds": round(current.attempt.spent)}, lambda: text)


@own_command(examples="backstay lab clean\nbackstay lab clean --yes", asks=True)
def clean(call: Call) -> None:
    """Delete the directories of all labs. Your progress and your files in notes/ stay."""
    practice = output.practice()
    call.confirm(f"Delete the directories of the labs below {practice.place.directory}?")
    removed = practice.clean()
    call.show({"removed": removed}, lambda: f"Removed: {', '.join(removed) or 'nothing was there'}.")


@own_command(examples="backstay lab report > exam.md\nbackstay lab report -o json")
def report(call: Call) -> None:
    """Print the timeline of the lab in Markdown: your steps, such as answers, reached goals and hints, each with its time.

    For a team exercise (GameDay), one person starts a lab with --blind, others repair it, and all read the report.
    """
    current = output.practice().current()
    if current is None:
        raise errors.LabAbsent("you have not started a lab")
    call.show(current.attempt, lambda: _as_markdown(current))


def _as_markdown(current: Current) -> str:
    """The report for people."""
    attempt, words = current.attempt, current.lab.words
    spent = output.clock(attempt.solved_after if attempt.solved_after is not None else attempt.seconds(now()))
    outcome = f"solved in {spent}" if attempt.solved_after is not None else f"not solved yet, {spent} spent"
    rows = [f"| {output.clock(event.seconds)} | {output.moment(event.at)} | {event.what} |" for event in attempt.events]
    return "\n".join(
        [
            f"# {words.name}: {words.title}",
            "",
            f"{outcome[:1].upper()}{outcome[1:]}, {counted(attempt.hints, 'hint')}, {counted(attempt.checks, 'check')}; "
            f"the goal was {words.minutes} minutes.",
            "",
            "| clock | time | what |",
            "| --- | --- | --- |",
            *rows,
            "",
            f"What to keep: {words.lesson}",
        ]
    )


@own_command(examples="backstay lab prove exam --with etcd\nbackstay lab prove exam --with backstay -o json")
@click.option(
    "--with",
    "tools",
    type=click.Choice((ETCD, BACKSTAY)),
    default=BACKSTAY,
    help="Solve the lab with the tools of etcd, or with the tools of backstay.",
)
@click.option(
    "--etcd",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="The real etcd program. Default: the one in PATH.",
)
@output.lab_argument(required=True)
def prove_lab(call: Call, *, name: str, tools: str, etcd: Path | None) -> None:
    """Test the lab NAME: check that it is unsolved at first, and that its reference solution solves it. Your own progress does
    not change.
    """
    lab = load(name)
    program = None
    if tools == ETCD or lab.needs_etcd:
        program = real_etcd(etcd, call.environment)
        if program is None:
            raise errors.EtcdProgramMissing(
                "no etcd program was found for this lab",
                next_step="install etcd, or give the path of its program with --etcd",
            )
    proof = prove(lab, program, tools, output.Steps(call.reporting), time.monotonic)
    text = f"{proof.lab} is proven with {proof.engine} and the tools of {proof.tools}: {proof.facts} facts, {proof.seconds:.0f} s"
    call.show(proof, lambda: text)
