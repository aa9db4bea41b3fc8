"""Tells the user which state of a repository `kube lost` and `kube restore` read, or asks if several are possible."""

from __future__ import annotations

import sys
from dataclasses import replace

import click

from backstay import errors
from backstay.cli.commands.kube.options import KubeSettings
from backstay.cli.context import Call
from backstay.cli.output.reporter import Reporting
from backstay.cli.output.tables import printable
from backstay.errors.suggest import fragment
from backstay.resolve.last_whole_state import StateChoice, WholeState


def use_state(kube: KubeSettings, state: WholeState, reporting: Reporting) -> KubeSettings:
    """`kube` with --at set to `state`."""
    reporting.note(f"using {_describe(state)}")
    return replace(kube, sources=replace(kube.sources, at=state.at))


def warn_of_other_states(choice: StateChoice, reporting: Reporting) -> None:
    """For a command that only reads, and so need not ask."""
    _warn_if_unsearched(choice, reporting)
    if choice.deleted_twice is not None:
        lines = map(_describe, choice.alternatives)
        reporting.warn("\n  ".join([f"{_question(choice)}; --at chooses one of these states:", *lines]))


def ask_for_state(choice: StateChoice, call: Call) -> WholeState:
    """The state to restore. Raises `SourceUnclear` if nobody can answer; a dry run only warns."""
    _warn_if_unsearched(choice, call.reporting)
    lines, question = [_describe(state) for state in choice.alternatives], _question(choice)
    if not lines:
        return choice.likely
    if call.dry_run:
        call.reporting.warn("\n  ".join([f"{question}; without --at, the restore will ask:", *lines]))
        return choice.likely
    if call.yes or not sys.stdin.isatty():
        raise errors.SourceUnclear(
            question,
            why="\n".join(lines),
            next_step="repeat the command with one of these --at options; --dry-run shows what it would change",
        )
    numbered = [f"  {number}. {line}" for number, line in enumerate(lines, 1)]
    click.echo("\n".join([f"{question[0].upper()}{question[1:]}:", *numbered]), err=True)
    number: int = click.prompt("Which one", type=click.IntRange(1, len(lines)), err=True)
    return choice.alternatives[number - 1]


def _question(choice: StateChoice) -> str:
    if choice.deleted_twice is None:
        return "the repository has several states that you may mean"
    return printable(f"the object {choice.deleted_twice} was deleted more than once, and its versions differ")


def _warn_if_unsearched(choice: StateChoice, reporting: Reporting) -> None:
    if choice.unsearched:
        reporting.warn(f"older backups could not be searched for other versions of these objects: {choice.unsearched}")


def _describe(state: WholeState) -> str:
    place = f"the backup of {state.backup_time:%Y-%m-%d %H:%M:%S}Z"
    if state.time is not None:
        place = f"the archive at {state.time:%Y-%m-%d %H:%M:%S}Z"
    elif "@" in state.at:
        place = f"the history in {place}"
    why = f"the last state before {state.accident}" if state.accident else "the newest state"
    return printable(f"{place} ({fragment('--at {}', state.at)}): {why}")
