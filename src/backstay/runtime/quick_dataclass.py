"""A faster `dataclass` for the value types that every command loads: it takes a third of the standard library's time.

    from backstay.runtime.quick_dataclass import dataclass

For a frozen class with slots, the standard library compiles seven methods in two thirds of a millisecond, and a command that
takes a tenth of a second creates forty such classes. Here only `__init__` is compiled; the classes behave the same.
Restrictions: no base class that is a dataclass, and every field must be in `__init__`, also as a positional argument.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Mapping, Sequence
from operator import attrgetter
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from dataclasses import dataclass as dataclass
else:

    def dataclass(**options: bool) -> Callable[[type], type]:
        """Create a frozen class with slots quickly, and any other kind with the standard library."""
        return _made if options == {"frozen": True, "slots": True} else dataclasses.dataclass(**options)


class _Factory:
    """A placeholder in a signature, for a default value that is created anew at each call."""

    def __repr__(self) -> str:
        return "<factory>"


_set = object.__setattr__


def _made(cls: type) -> Any:
    own = vars(cls)
    cls.__doc__ = cls.__doc__ or cls.__name__  # otherwise it is built from the signature, which is the slowest part
    made: Any = dataclasses.dataclass(init=False, repr=False, eq=False, slots=True)(cls)
    fields = dataclasses.fields(made)
    methods = {
        "__init__": _initialiser(fields, has_more=hasattr(made, "__post_init__")),
        **_reading(fields),
        **_FROZEN,
    }
    for name, method in methods.items():
        if own.get(name) is None:
            setattr(made, name, method)
    made.__init__.__qualname__ = f"{made.__qualname__}.__init__"  # shown in errors about its arguments
    made.__dataclass_params__.frozen = made.__dataclass_params__.eq = True
    return made


def _initialiser(fields: Sequence[dataclasses.Field[Any]], *, has_more: bool) -> Callable[..., None]:
    given, lines = ["self"], []
    known: dict[str, Any] = {"_set": _set, "_factory": _Factory()}
    for field in fields:
        assert field.init and not field.kw_only
        name, default = field.name, f"_default_{field.name}"
        argument = value = name
        if field.default_factory is not dataclasses.MISSING:
            known[default] = field.default_factory
            argument, value = f"{name}=_factory", f"{default}() if {name} is _factory else {name}"
        elif field.default is not dataclasses.MISSING:
            known[default] = field.default
            argument = f"{name}={default}"
        given.append(argument)
        lines.append(f"_set(self, {name!r}, {value})")
    if has_more:
        lines.append("self.__post_init__()")
    exec(f"def __init__({', '.join(given)}):\n " + "\n ".join(lines or ["pass"]), known)
    initialiser: Callable[..., None] = known["__init__"]
    initialiser.__annotations__ = {**{field.name: field.type for field in fields}, "return": None}
    return initialiser


def _reading(fields: Sequence[dataclasses.Field[Any]]) -> Mapping[str, Callable[..., Any]]:
    """The methods that read the fields."""
    names = [field.name for field in fields]
    shown = [field.name for field in fields if field.repr]
    every, compared = _values(names), _values([field.name for field in fields if field.compare])

    def __repr__(self: object) -> str:
        return f"{type(self).__qualname__}({', '.join(f'{name}={getattr(self, name)!r}' for name in shown)})"

    def __eq__(self: object, other: object) -> bool:
        return compared(self) == compared(other) if other.__class__ is self.__class__ else NotImplemented

    def __hash__(self: object) -> int:
        return hash(compared(self))

    def __getstate__(self: object) -> tuple[Any, ...]:
        return every(self)

    def __setstate__(self: object, state: tuple[Any, ...]) -> None:
        for name, value in zip(names, state, strict=True):
            _set(self, name, value)

    return {method.__name__: method for method in (__repr__, __eq__, __hash__, __getstate__, __setstate__)}


def _values(names: Sequence[str]) -> Callable[[object], tuple[Any, ...]]:
    """A function that returns the values of these fields."""
    return attrgetter(*names) if len(names) > 1 else lambda instance: tuple(getattr(instance, name) for name in names)


def _refuse_to_set(self: object, name: str, value: object) -> None:
    raise dataclasses.FrozenInstanceError(f"cannot assign to field {name!r}")


def _refuse_to_delete(self: object, name: str) -> None:
    raise dataclasses.FrozenInstanceError(f"cannot delete field {name!r}")


_FROZEN = {"__setattr__": _refuse_to_set, "__delattr__": _refuse_to_delete}
