"""Extracts backstay command lines from text and parses them without running them."""

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import click

from backstay.cli.app import build_root
from backstay.cli.command_groups import LazyGroup
from backstay.cli.command_table import ALONE
from backstay.cli.invocation import Invocation


def backstay_lines(line: str) -> Iterator[list[str]]:
    """Yield the arguments of each command in a shell line that starts with `backstay` or `sudo backstay`."""
    for call in re.split(r"\||&&| &(?= |$)|;|<\(|\$\(", line):
        before, found, arguments = call.partition("backstay ")
        if found and not before.strip(" $").replace("sudo", "").strip():
            yield shlex.split(re.split(r"[<>)]", arguments)[0], comments=True)


def parse(root: LazyGroup, words: list[str], **environment: str) -> click.Context:
    """Resolve the subcommands as click does, without running the command, and return the context with the parsed values."""
    command, ctx, rest = root, root.make_context("backstay", list(words), obj=Invocation(environment)), list(words)
    while isinstance(command, click.Group):
        rest = [*ctx._protected_args, *ctx.args]
        if not rest and getattr(command, "path", "") in ALONE:
            return ctx
        name, found, rest = command.resolve_command(ctx, rest)
        assert found is not None
        ctx = found.make_context(name, rest, parent=ctx)
        command = found  # type: ignore[assignment]
    return ctx


def parse_example(words: list[str]) -> click.Context:
    """Parse an example command from the help or the manual as if on a host that has a `backstay.toml`."""
    return parse(build_root(), words, BACKSTAY_CONFIG=str(Path(__file__).parents[2] / "data/one_repository.toml"))


def commands_with_at(command: click.Command, path: str = "") -> Iterator[str]:
    """Yield the name of every command that has an `--at` option."""
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            below = command.get_command(context, name)
            assert below is not None
            yield from commands_with_at(below, f"{path} {name}".strip())
    if any("--at" in option.opts for option in command.params):
        yield path
