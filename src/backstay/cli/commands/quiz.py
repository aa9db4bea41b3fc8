"""The `backstay quiz` command, which asks questions about etcd that can be answered by querying a running etcd.

Questions that were answered incorrectly are asked first in the next quiz.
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
    # for instructors: print all questions with their answers
    backstay quiz -o json | jq -r '.[] | "\\(.ask)\\n   \\(.answer)"'
    """
)
@click.option(
    "--section",
    type=click.IntRange(2, 11),
    metavar="N",
    help="Ask only questions about this section of docs/course.md.",
)
@click.option(
    "--count", type=click.IntRange(min=1), default=10, show_default=True, metavar="N", help="The number of questions."
)
@click.option(
    "--etcd",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="The etcd binary that runs during the quiz so that you can try out commands. Default: backstay's embedded server.",
)
def command(call: Call, *, section: int | None, count: int, etcd: Path | None) -> None:
    """Take a quiz about etcd, with a running etcd on which you can try out commands.

    To run a command, prefix it with !, for example: !etcdctl get /registry --prefix --keys-only. Press Enter on an empty line to
    show the answer.
    """
    questions = read_questions(section)
    if call.output is not Format.TABLE:
        call.show(questions, str)
        return
    practice = output.practice()
    program = find_etcd(etcd, "") if etcd is not None else None
    with bench(WORLD, program, output.Steps(call.reporting)) as lab:
        click.echo(
            "An etcd server with sample data is running. Type !COMMAND to run a command against it, press Enter to "
            "show the answer, or press Ctrl-D to quit.\n"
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
        f"\nYou answered {right} of {asked} questions correctly. The next quiz will start with the ones that you got wrong."
    )


def _ask(question: Question, lab: Bench) -> bool:
    """Ask one question and return whether the answer was correct."""
    show_text(lambda: paragraph(f"{question.number}. {question.ask}", indent="   "))
    while (answer := click.prompt("  ", default="", show_default=False, prompt_suffix="> ").strip()).startswith("!"):
        click.echo(lab.run(answer[1:]).stdout.rstrip())
    if not question.is_judged:
        click.echo(f"   {question.answer}")
        return click.confirm("   Was your answer correct?", default=False)
    was_right = is_right(question.fact, lab.current.scene(), answer) if question.fact else question.accepts(answer)
    click.echo(f"   {'Correct.' if was_right else 'Incorrect.'} {question.answer}")
    if question.command and not was_right:
        click.echo(f"   {question.command}")
    click.echo("")
    return was_right
