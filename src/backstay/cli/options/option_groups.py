"""Families of options: the body of a command (its function) gets one object for each family, instead of the single options.

    @repository_options                          adds --identity and others; `given_access` makes `access` from them
    def command(*, access: Access, ...)

The function `make` of a family makes the object. Each parameter of `make` has the name of an option, of an argument, or of the
object that a decorator above has added, and gets its value. `Command.invoke` calls `made` before the body. Options that only a
family needs are not passed to the body.
"""

import inspect
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

import click

CommandBody = Callable[..., "int | None"]
"""The function of a command. It returns the exit status, or None for success."""


class Family(NamedTuple):
    """`make` returns the object for the parameter `name`."""

    name: str
    make: Callable[..., Any]


def attach(function: CommandBody, parameters: Sequence[click.Parameter], *families: Family) -> CommandBody:
    """Add parameters to `function`, like click's own decorators, and the families that use them."""
    # click's own decorators use this list too: innermost first.
    collected: list[click.Parameter] = [*getattr(function, "__click_params__", []), *reversed(parameters)]
    function.__click_params__ = collected  # type: ignore[attr-defined]  # click reads this attribute
    function.__families__ = [*families_of(function), *reversed(families)]  # type: ignore[attr-defined]  # as click does
    return function


def families_of(function: object) -> Sequence[Family]:
    """The families of a body, innermost first."""
    found: Sequence[Family] = getattr(function, "__families__", ())
    return found


def made(function: object, arguments: Mapping[str, Any]) -> dict[str, Any]:
    """The arguments for the body, made of the values of all options. Raises the errors of the families."""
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
    """Return the parameter names of a function or class. `inspect.signature` would import the modules in its annotations."""
    if isinstance(function, type):
        _self, *names = _parameters(inspect.getattr_static(function, "__init__"))
        return names
    return inspect.getargs(inspect.unwrap(function).__code__).args


TYPED = "backstay.typed"
"""The key in `click.Context.meta` for the values of a command's options, before `made` has combined them."""
FLAGS = "backstay.flags"
"""The key in `click.Context.meta` for the values of options that may stand before or after the command."""


def given_flags(ctx: click.Context) -> dict[str, tuple[str, ...]]:
    """The collected values of each flag, in their order."""
    flags: dict[str, tuple[str, ...]] = ctx.meta.get(FLAGS, {})
    return flags
