"""`backstay quiz`: questions about etcd, with answers from a running etcd.

The next quiz begins with the questions that were answered wrong.
"""

from pathlib import Path

import click

from backstay.cli.commands.lab import output
from backstay.cli.context import Call, own_command
from backstay.cli.options.shared import Format
from backstay.cli.output.line_wrap import paragraph
from backstay.cli.output.result import show_text
from backstay.cluster.etcd_binary import find_etcd
from backstay.lab.quiz import WORLD, Question, choose, read_questions
from backstay.lab.quiz.facts import is_right
from backstay.lab.reference_solutions import Bench, bench
from backstay.lab.state.progress import edit_progress


@own_command(
    examples="""
    backstay quiz
    backstay quiz --section 7 --count 5
    # for teachers: all questions with their answers
    backstay quiz -o json | jq -r '.[] | "\\(.ask)\\n   \\(.answer)"'
    """
)
@click.option(
    "--section",
    type=click.IntRange(2, 11),
    metavar="N",
    help="Only questions about this section of docs/course.md.",
)
@click.option(
    "--count", type=click.IntRange(min=1), default=10, show_default=True, metavar="N", help="The number of questions."
)
@click.option(
    "--etcd",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="The etcd program for the quiz. Default: backstay's own store.",
)
def command(call: Call, *, section: int | None, count: int, etcd: Path | None) -> None:
    """Take a quiz about etcd. You can try commands on a running etcd.

    A line that begins with ! is a command: !etcdctl get /registry --prefix --keys-only. Enter alone shows the answer.
    """
    questions = read_questions(section)
    if call.output is not Format.TABLE:
        call.show(questions, str)
        return
    practice = output.practice()
    program = find_etcd(etcd, "") if etcd is not None else None
    with bench(WORLD, program, output.Steps(call.reporting)) as lab:
        click.echo(
            "An etcd with a sample cluster is running. !COMMAND runs a command on it, Enter alone shows the answer, and "
            "Ctrl-D ends the quiz.\n"
        )
        right = asked = 0
        for question in choose(questions, practice.progress.quiz, count):
            try:
                was_right = _ask(question, lab)
            except click.Abort, EOFError:
                break
            asked += 1
            right += was_right
            with edit_progress(practice.place) as progress:
                progress.quiz[str(question.number)] = progress.quiz.get(str(question.number), 0) + 1 if was_right else 0
    click.echo(
        f"\n{right} of {asked} answers were right. The next quiz begins with the questions that you answered wrong."
    )


def _ask(question: Question, lab: Bench) -> bool:
    """Ask one question. Returns whether the answer was right."""
    show_text(lambda: paragraph(f"{question.number}. {question.ask}", indent="   "))
    while (answer := click.prompt("  ", default="", show_default=False, prompt_suffix="> ").strip()).startswith("!"):
        click.echo(lab.run(answer[1:]).stdout.rstrip())
    if not question.is_judged:
        click.echo(f"   {question.answer}")
        return click.confirm("   Was your answer right?", default=False)
    was_right = is_right(question.fact, lab.current.scene(), answer) if question.fact else question.accepts(answer)
    click.echo(f"   {'Yes.' if was_right else 'No.'} {question.answer}")
    if question.command and not was_right:
        click.echo(f"   {question.command}")
    click.echo("")
    return was_right
