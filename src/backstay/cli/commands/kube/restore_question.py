"""The one question of `kube restore` on a terminal."""

from __future__ import annotations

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


_WORDS = {
    **dict.fromkeys(("a", "all", "y", "yes"), Answer.ALL),
    **dict.fromkeys(("m", "missing"), Answer.SELECTION),
    **dict.fromkeys(("", "n", "no", "nothing"), Answer.NOTHING),
}


def ask_person(shown: Plan, named: Plan, place: str | None) -> Answer:
    """Ask about the plan that was `shown`, and the `named` part of it. `place` is the selected namespace."""
    try:
        if shown is named or not named.changes_cluster:
            click.confirm(wrapped_lines(question(shown)), abort=True, err=True)
            return Answer.ALL
        where = printable(f" in {place}" if place else " of your selection")
        part = "your co[m]mand asks for" if named.replaced else f"is [m]issing{where}"
        text = " ".join([*cautions(shown), f"Restore [a]ll of this, only what {part}, or [N]othing?"])
        while True:
            typed = click.prompt(wrapped_lines(text), default="", show_default=False, prompt_suffix=" ", err=True)
            if (answer := _WORDS.get(typed.strip().lower())) is not None:
                return answer
    except click.Abort:
        return Answer.NOTHING
