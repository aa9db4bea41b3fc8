"""The options and arguments of one command as a line of text, and what a command line that worked would miss today.

--flag   --value=   --choice=a|b   --repeatable=*   --needed=!   <argument>   <argument>?   <arguments>...   +shared
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

import click

UNLIMITED = 1_000_000

Shared = Mapping[str, str]
"""Options that many commands have in common, by the name that stands for them: `+connection`."""


class Option(NamedTuple):
    """What may be written behind the name of an option."""

    takes_value: bool
    choices: frozenset[str]
    is_repeatable: bool
    is_needed: bool


class Form(NamedTuple):
    """A command as a caller sees it: its options, and how many arguments it wants and takes."""

    options: dict[str, Option]
    least: int
    most: int


def described(parameters: Sequence[click.Parameter], shared: Shared) -> str:
    """The line of a command."""
    words = {word for parameter in parameters if isinstance(parameter, click.Option) for word in _option(parameter)}
    for name, text in shared.items():
        if words.issuperset(text.split()):
            words = words.difference(text.split()) | {f"+{name}"}
    return " ".join([*(_argument(each) for each in parameters if isinstance(each, click.Argument)), *sorted(words)])


def _option(option: click.Option) -> Iterator[str]:
    """One word for every name of the option."""
    is_flag = option.is_flag or option.count
    choices = "|".join(sorted(map(str, getattr(option.type, "choices", ()))))
    behind = "" if is_flag else f"={choices}{'*' * option.multiple}"
    yield from (f"{name}{behind}{'!' * option.required}" for name in (*option.opts, *option.secondary_opts))


def _argument(argument: click.Argument) -> str:
    return f"<{argument.name}>{'...' * (argument.nargs < 0)}{'?' * (not argument.required)}"


def form(text: str, shared: Shared) -> Form:
    """A line read back."""
    words = [word for each in text.split() for word in (shared[each[1:]].split() if each[0] == "+" else [each])]
    options: dict[str, Option] = {}
    least = most = 0
    for word in words:
        if word.startswith("<"):
            least += not word.endswith("?")
            most += UNLIMITED if "..." in word else 1
        else:
            name, sign, behind = word.partition("=")
            choices = frozenset(behind.rstrip("!*").split("|")) - {""}
            options[name] = Option(bool(sign), choices, "*" in behind, "!" in behind)
    return Form(options, least, most)


def missed(released: Form, today: Form) -> Iterator[str]:
    """What a command line that worked when it was released would stumble over."""
    if today.least > released.least:
        yield f"wants {today.least} arguments and did with {released.least}"
    if today.most < released.most:
        yield f"takes {today.most} arguments and took {'any number' if released.most >= UNLIMITED else released.most}"
    for name, was in released.options.items():
        if (now := today.options.get(name)) is None:
            yield f"{name} is gone"
        elif now.takes_value != was.takes_value:
            yield f"{name} {'wants a value and wanted none' if now.takes_value else 'takes no value any more'}"
        elif now.choices and not (was.choices and was.choices <= now.choices):
            yield f"{name} takes only {', '.join(sorted(now.choices))}"
        elif was.is_repeatable and not now.is_repeatable:
            yield f"{name} can no longer be repeated"
    for name, now in today.options.items():
        if now.is_needed and not (name in released.options and released.options[name].is_needed):
            yield f"{name} has to be given"
