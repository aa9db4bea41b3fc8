"""The one question of `kube restore` on a terminal."""

from collections.abc import Mapping
from enum import Enum, auto

import click

from backstay.cli.commands.kube.restore_report import cautions, question
from backstay.cli.output.line_wrap import wrapped_lines
from backstay.cli.output.tables import printable
from backstay.kube.restore.steps import Plan


class Answer(Enum):
    """How much of the plan a person takes."""

    ALL = auto()
    SELECTION = auto()
    """What the same command does with --yes."""
    NOTHING = auto()


_ALL_OR_NOTHING = {
    **dict.fromkeys(("a", "all"), Answer.ALL),
    **dict.fromkeys(("", "n", "no", "nothing"), Answer.NOTHING),
}
_TWO_CHOICES = _ALL_OR_NOTHING | dict.fromkeys(("y", "yes"), Answer.ALL)
_THREE_CHOICES = _ALL_OR_NOTHING | dict.fromkeys(("m", "missing"), Answer.SELECTION)
"""`y` is not accepted here, because it would be ambiguous."""


def ask_person(shown: Plan, named: Plan, place: str | None) -> Answer:
    """Ask about the plan that was `shown`, and the `named` part of it. `place` is the selected namespace."""
    if shown is named or not named.changes_cluster:
        return _ask(f"{question(shown)} [y/N]:", _TWO_CHOICES, "Answer y or n.")
    where = printable(f" in {place}" if place else " of your selection")
    part = "your co[m]mand asks for" if named.replaced else f"is [m]issing{where}"
    text = " ".join([*cautions(shown), f"Restore [a]ll of this, only what {part}, or [N]othing?"])
    return _ask(text, _THREE_CHOICES, "Answer a, m or n.")


def _ask(text: str, answers: Mapping[str, Answer], hint: str) -> Answer:
    try:
        while True:
            typed = click.prompt(wrapped_lines(text), default="", show_default=False, prompt_suffix=" ", err=True)
            if (answer := answers.get(typed.strip().lower())) is not None:
                return answer
            click.echo(hint, err=True)
    except click.Abort:
        return Answer.NOTHING
