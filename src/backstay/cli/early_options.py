"""Supports options that precede the command name, as in `backstay --config FILE status` or
`backstay kube -n shop get pods`.

The command name is hard to find in such a line, because whether an option takes a value depends on the command. Each
word that could be a command name is therefore tried in turn, until the words before it are valid options for that
command.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple, Protocol, TypeGuard, runtime_checkable

import click

from backstay.cli.grammar import TypedOption, UnknownOption, Word, options_by_name, read_words

_OUTPUT = "output"


@runtime_checkable
class CommandGroup(Protocol):
    """A command that has subcommands."""

    def commands_named(self, ctx: click.Context, name: str) -> Iterator[click.Command]:
        """Yield the commands in this group that `name` may refer to."""


class Reading(NamedTuple):
    """One possible way to split a command line into command names and arguments.

    `names` contains the command and subcommand names that select `command`. `before` has one entry per name, with the
    arguments that precede that name. `after` contains the arguments that follow the last name.
    """

    command: click.Command
    names: tuple[str, ...]
    before: tuple[Sequence[str], ...]
    after: Sequence[str]


def readings(group: CommandGroup, ctx: click.Context, line: Sequence[str]) -> Iterator[Reading]:
    """Yield each interpretation of `line` that selects a subcommand of `group`, starting with the leftmost."""
    for index, name in enumerate(line):
        before, after = line[:index], line[index + 1 :]
        for command in () if name.startswith("-") else group.commands_named(ctx, name):
            if not isinstance(command, CommandGroup):
                yield Reading(command, (name,), (before,), after)
                continue
            for below in readings(command, ctx, after):
                yield below._replace(names=(name, *below.names), before=(before, *below.before))


def split_line(
    group: CommandGroup, ctx: click.Context, line: Sequence[str], own: Mapping[str, click.Option]
) -> tuple[list[Word], list[str]]:
    """Separate the command group's own options (`own`) at the start of a command line from the rest of the line. If the
    subcommand's options appear before its name, they are moved after the name.
    """
    leading, rest = _leading_options(line, own)
    if not any(isinstance(word, UnknownOption) or _is_output(word) for word in leading):
        return leading, rest
    doubtful: list[tuple[list[Word], list[str]]] = []
    for reading in readings(group, ctx, line):
        of_command = options_by_name(reading.command.get_params(ctx))
        # `kube diff` and `kube export` define their own --output, which takes precedence over the shared option.
        options = {**of_command, **own, **{name: each for name, each in of_command.items() if each.name == _OUTPUT}}
        words = [word for part in reading.before for word in read_words(part, options)]
        typed = [word for word in words if _is_complete(word)]
        if len(typed) < len(words):
            continue
        kept: list[Word] = [word for word in typed if word.option is own.get(word.name)]
        moved = [text for word in typed if word not in kept for text in _retyped(word)]
        split = kept, [*reading.names, *moved, *reading.after]
        if not any(word.is_apart and (word.value or "").startswith("-") for word in typed):
            return split
        doubtful.append(split)  # The value starts with a dash, so another command might parse it as an option.
    return doubtful[0] if doubtful else (leading, rest)


def _leading_options(line: Sequence[str], own: Mapping[str, click.Option]) -> tuple[list[Word], list[str]]:
    """Split `line` into the options before the first positional argument and the remaining words."""
    for end in range(len(line)):
        *leading, last = read_words(line[: end + 1], own)
        if type(last) is str:
            return leading, list(line[end:])
    return list(read_words(line, own)), []


def _is_output(word: Word) -> bool:
    return isinstance(word, TypedOption) and word.setting == _OUTPUT


def _is_complete(word: Word) -> TypeGuard[TypedOption]:
    return isinstance(word, TypedOption) and not word.lacks_value


def _retyped(typed: TypedOption) -> list[str]:
    """Convert a parsed option back to command-line words. A value given as a separate word stays separate, so that the
    command can distinguish a missing value from one that starts with a dash.
    """
    return [typed.name, typed.value] if typed.is_apart and typed.value is not None else [str(typed)]
