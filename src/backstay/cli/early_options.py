"""Options before the command: `backstay --config FILE status`, `backstay kube -n shop get pods`.

Only the command knows whether its option takes a value. So each word that names a command is tried, until the words before it
are exactly a list of options.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple, Protocol, TypeGuard, runtime_checkable

import click

from backstay.cli.grammar import TypedOption, UnknownOption, Word, options_by_name, read_words

_OUTPUT = "output"


@runtime_checkable
class CommandGroup(Protocol):
    """A command that has others below it."""

    def commands_named(self, ctx: click.Context, name: str) -> Iterator[click.Command]:
        """The commands that `name` can mean in this group."""


class Reading(NamedTuple):
    """One way to read a line: `names` lead to `command`, `before` has the words before each name, and `after` the rest."""

    command: click.Command
    names: tuple[str, ...]
    before: tuple[Sequence[str], ...]
    after: Sequence[str]


def readings(group: CommandGroup, ctx: click.Context, line: Sequence[str]) -> Iterator[Reading]:
    """Each way in which words of `line` name a command below `group`, the leftmost first."""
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
    """The group's `own` options at the beginning of `line`, and the rest. The options of the command follow its name there."""
    leading, rest = _leading_options(line, own)
    if not any(isinstance(word, UnknownOption) or _is_output(word) for word in leading):
        return leading, rest
    doubtful: list[tuple[list[Word], list[str]]] = []
    for reading in readings(group, ctx, line):
        of_command = options_by_name(reading.command.get_params(ctx))
        # `kube diff` and `kube export` have an --output that is not the shared one.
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
        doubtful.append(split)  # another command may read this value as an option
    return doubtful[0] if doubtful else (leading, rest)


def _leading_options(line: Sequence[str], own: Mapping[str, click.Option]) -> tuple[list[Word], list[str]]:
    """The words before the first argument, and the line from there on."""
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
    """A value that was the next word stays one, so that the command can tell a forgotten value from one with dashes."""
    return [typed.name, typed.value] if typed.is_apart and typed.value is not None else [str(typed)]
