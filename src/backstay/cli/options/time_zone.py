"""Rejects ambiguous restore point times before a command runs, and suggests the same command with an explicit time zone."""

import os
import re
import shlex
from collections.abc import Iterator, Sequence
from functools import partial

import click

from backstay.cli.grammar import TypedOption, Word
from backstay.errors.known_values import current_shell
from backstay.errors.suggest import OWN, Command, suggest
from backstay.runtime.clock import SystemClock
lazy from backstay.resolve.time_zones import require_zone

_STATES = frozenset(("--at", "--at-a", "--at-b", "point", "points", "backup", "backups", "hold"))
"""The options and arguments whose value may be a time."""
_SOURCES = frozenset(
    ("--from", "--to", "--missing-in", "source", "repository", "file", "argument", "first", "second", "damaged")
)
"""The options and arguments that accept a value of the form SOURCE@TIME. Some commands use the same names for output
paths, which do not contain a time.
"""
_SECRETS = ("--password", "--auth-jwt-token")
_PASSWORD_IN_URL = re.compile(r"(?<=://)[^/@:]*:[^/@]*@")


def require_zones(ctx: click.Context, words: Sequence[Word], written: Sequence[str]) -> None:
    """Raise `Usage` if the time of a restore point has an ambiguous time zone. The parameters listed in `written` are
    not checked, because their values are output paths.
    """
    for value, time in _possible_times(ctx, written):
        require_zone(time, SystemClock().now(), partial(_retyped, ctx, words, value, time))


def _possible_times(ctx: click.Context, written: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield a (value, time) pair for each command-line value that may select a restore point by time. For SOURCE@TIME,
    the time is the text after the last `@`.
    """
    for parameter in ctx.command.params:
        given = ctx.params.get(parameter.name or "")
        values = [str(value) for value in (given if isinstance(given, tuple) else [given]) if value]
        names = set(parameter.opts).difference(written)
        if names & _STATES:
            yield from ((value, value) for value in values)
        elif names & _SOURCES or (ctx.command.name == "diff" and "words" in names):
            sources = (value for value in values if "@" in value and not os.path.lexists(value))
            yield from ((value, value.rpartition("@")[2]) for value in sources)


def _retyped(ctx: click.Context, words: Sequence[Word], value: str, time: str, new_time: str) -> Command:
    """Return the command line with `time` replaced by `new_time` and any secrets masked."""

    def changed(text: str) -> str:
        return _PASSWORD_IN_URL.sub("SECRET@", value.removesuffix(time) + new_time if text == value else text)

    line: list[str] = []
    for word in words:
        if not isinstance(word, TypedOption):
            line.append(changed(word))
        elif word.value is None:
            line.append(word.name)
        elif word.name in _SECRETS:
            line += [word.name, "SECRET"]
        elif word.name == "--user":  # Drop the password, because the command will prompt for it.
            line += [word.name, word.value.partition(":")[0]]
        else:
            line += [word.name, changed(word.value)] if word.is_apart else [f"{word.name}={changed(word.value)}"]
    rest = Command(shlex.join([*ctx.command_path.split()[1:], *line]))
    return suggest(OWN, "sudo backstay {}", rest) if current_shell().user else suggest(OWN, "backstay {}", rest)
