"""Combines related options into a group (`Family`), so that a command function receives one object instead of many
options.

    @repository_options      # adds --identity and others, from which `given_access` builds `access`
    def command(*, access: Access, ...)

Each group has a `make` function that builds the object. The parameters of that function are filled by name from the
command's options and arguments, or from the objects of outer decorators.

`Command.invoke` builds these objects by calling `made()`, and then calls the command function. Options that only a
group uses are not passed to the command function.
"""

import inspect
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

import click

CommandBody = Callable[..., "int | None"]
"""A command function, which returns an exit status or None for success."""


class Family(NamedTuple):
    """A group of options that `make` combines into one object, which is passed to the command as the argument `name`."""

    name: str
    make: Callable[..., Any]


def attach(function: CommandBody, parameters: Sequence[click.Parameter], *families: Family) -> CommandBody:
    """Attach click parameters to `function`, as click's decorators do, together with the option groups that use them."""
    # click's decorators append to the same list, innermost first.
    collected: list[click.Parameter] = [*getattr(function, "__click_params__", []), *reversed(parameters)]
    function.__click_params__ = collected  # type: ignore[attr-defined]  # click reads this attribute
    function.__families__ = [*families_of(function), *reversed(families)]  # type: ignore[attr-defined]  # as click does
    return function


def families_of(function: object) -> Sequence[Family]:
    """Return the option groups attached to a command function, innermost first."""
    found: Sequence[Family] = getattr(function, "__families__", ())
    return found


def made(function: object, arguments: Mapping[str, Any]) -> dict[str, Any]:
    """Build a command function's keyword arguments from the parsed option values. Errors raised by an option group's
    `make` function are propagated.
    """
    families = families_of(function)
    if not families or not callable(function):
        return dict(arguments)
    values, taken = dict(arguments), set()
    for name, make in reversed(families):
        wanted = [parameter for parameter in _parameters(make) if parameter in values]
        values[name] = make(**{field_name: values[field_name] for field_name in wanted})
        taken |= {name, *wanted}
    named = _parameters(function)
    return {name: value for name, value in values.items() if name in named or name not in taken}


def _parameters(function: Callable[..., Any]) -> list[str]:
    """Return the parameter names of a function or class. `inspect.signature` is avoided because it would import the
    modules used in the annotations.
    """
    if isinstance(function, type):
        _self, *names = _parameters(inspect.getattr_static(function, "__init__"))
        return names
    return inspect.getargs(inspect.unwrap(function).__code__).args


TYPED = "backstay.typed"
"""The key in `click.Context.meta` that holds a command's raw option values, before they are combined into option groups."""
FLAGS = "backstay.flags"
"""The `click.Context.meta` key for the values of options that may appear before or after the command name."""


def given_flags(ctx: click.Context) -> dict[str, tuple[str, ...]]:
    """Return the collected values of each shared option, in command-line order."""
    flags: dict[str, tuple[str, ...]] = ctx.meta.get(FLAGS, {})
    return flags
