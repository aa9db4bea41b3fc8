"""How a Python name is called, as the text of its parameters, and which of its calls would fail today.

A name keeps its promise when every way to call it still binds: with the least that it wanted, with everything by position,
with everything by name. So parameters may get defaults, and new ones that have a default may join.
"""

import ast
import inspect
from collections.abc import Callable, Iterator
from inspect import Parameter, Signature

VALUE = "value"
"""The form of everything that is not called."""


def described(thing: Callable[..., object]) -> str:
    """`(source, *, at=...)`: names, kinds and whether there is a default; neither types nor the defaults themselves."""
    try:
        signature = inspect.signature(thing)
    except TypeError, ValueError:
        return VALUE  # written in C, and without a text about its parameters
    bare = [
        each.replace(annotation=Parameter.empty, default=each.default if each.default is Parameter.empty else ...)
        for each in signature.parameters.values()
    ]
    return written(Signature(bare))


def written(signature: Signature) -> str:
    """The text of a signature without types, whose defaults are all `...`."""
    return str(signature).replace("=Ellipsis", "=...")


def broken_calls(released: str, today: str) -> Iterator[str]:
    """What is wrong with `today` for who called `released`."""
    if released in (today, VALUE):
        return
    if today == VALUE:
        yield f"was called as {released} and cannot be called"
        return
    signature = read(today)
    for positional, named in _calls(read(released)):
        try:
            signature.bind(*positional, **named)
        except TypeError as error:
            yield f"was called as {released}, is {today}: {error}"
            return


def read(text: str) -> Signature:
    """The text of a signature read back."""
    (function,) = ast.parse(f"def released{text}: ...").body
    assert isinstance(function, ast.FunctionDef)
    wanted = function.args
    by_position = [*wanted.posonlyargs, *wanted.args]
    without_default = len(by_position) - len(wanted.defaults)
    parameters = [
        Parameter(
            each.arg,
            Parameter.POSITIONAL_ONLY if index < len(wanted.posonlyargs) else Parameter.POSITIONAL_OR_KEYWORD,
            default=Parameter.empty if index < without_default else ...,
        )
        for index, each in enumerate(by_position)
    ]
    if wanted.vararg:
        parameters.append(Parameter(wanted.vararg.arg, Parameter.VAR_POSITIONAL))
    for each, default in zip(wanted.kwonlyargs, wanted.kw_defaults, strict=True):
        parameters.append(
            Parameter(each.arg, Parameter.KEYWORD_ONLY, default=Parameter.empty if default is None else ...)
        )
    if wanted.kwarg:
        parameters.append(Parameter(wanted.kwarg.arg, Parameter.VAR_KEYWORD))
    return Signature(parameters)


def _calls(signature: Signature) -> Iterator[tuple[list[str], dict[str, str]]]:
    """The arguments of the calls that have to go on working: the least, all by position, all by name."""
    parameters = list(signature.parameters.values())
    by_position = [
        each for each in parameters if each.kind in (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
    ]
    by_name = {each.name: "" for each in parameters if each.kind is Parameter.KEYWORD_ONLY}
    needed = [each for each in parameters if each.default is Parameter.empty]
    others = {"another_name": ""} if any(each.kind is Parameter.VAR_KEYWORD for each in parameters) else {}
    more = ["", ""] if any(each.kind is Parameter.VAR_POSITIONAL for each in parameters) else []
    yield (
        ["" for each in needed if each in by_position],
        {each.name: "" for each in needed if each.kind is Parameter.KEYWORD_ONLY},
    )
    yield ["" for _ in by_position] + more, by_name | others
    yield (
        ["" for each in by_position if each.kind is Parameter.POSITIONAL_ONLY],
        {each.name: "" for each in by_position if each.kind is Parameter.POSITIONAL_OR_KEYWORD} | by_name | others,
    )
