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

_QUESTION = "the repository has several states that you may mean"


def use_state(kube: KubeSettings, state: WholeState, reporting: Reporting) -> KubeSettings:
    """`kube` with --at set to `state`."""
    reporting.note(f"using {_describe(state)}")
    return replace(kube, sources=replace(kube.sources, at=state.at))


def ask_for_state(choice: StateChoice, call: Call) -> WholeState:
    """The state to restore. Raises `SourceUnclear` if nobody can answer; a dry run only warns."""
    lines = [_describe(state) for state in choice.alternatives]
    if not lines:
        return choice.likely
    if call.dry_run:
        call.reporting.warn("\n  ".join([f"{_QUESTION}; without --at, the restore will ask:", *lines]))
        return choice.likely
    if call.yes or not sys.stdin.isatty():
        raise errors.SourceUnclear(
            _QUESTION,
            why="\n".join(lines),
            next_step="repeat the command with one of these --at options; --dry-run shows what it would change",
        )
    numbered = [f"  {number}. {line}" for number, line in enumerate(lines, 1)]
    click.echo("\n".join([f"{_QUESTION.capitalize()}:", *numbered]), err=True)
    number: int = click.prompt("Which one", type=click.IntRange(1, len(lines)), err=True)
    return choice.alternatives[number - 1]


def _describe(state: WholeState) -> str:
    place = f"the backup of {state.backup_time:%Y-%m-%d %H:%M:%S}Z"
    if state.time is not None:
        place = f"the archive at {state.time:%Y-%m-%d %H:%M:%S}Z"
    elif "@" in state.at:
        place = f"the history in {place}"
    why = f"the last state before {state.accident}" if state.accident else "the newest state"
    return printable(f"{place} ({fragment('--at {}', state.at)}): {why}")
