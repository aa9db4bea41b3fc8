"""A faster `dataclass` for the value types that every command loads.

    from backstay.runtime.quick_dataclass import dataclass

For a frozen class with slots, the standard library compiles seven methods in two thirds of a millisecond, and a command that
takes a quarter of a second declares a hundred such classes, and uses a third of them. Here a class gets its methods at its first
use, and only `__init__` is compiled; the classes behave the same.
Restrictions: no base class that is a dataclass, no `ClassVar`, and every field must be a positional argument of `__init__`.
"""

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


_LATER = (
    "__init__", "__repr__", "__eq__", "__hash__", "__getstate__", "__setstate__", "__replace__",
    "__dataclass_fields__", "__dataclass_params__",
)  # fmt: skip


def _made(cls: type) -> Any:
    """A copy of `cls` with slots, in which the attributes `_LATER` are placeholders."""
    names = tuple(cls.__annotations__)
    own = {name: value for name, value in vars(cls).items() if name not in (*names, "__dict__", "__weakref__")}
    later = {name: _Later(cls, name) for name in _LATER if own.get(name) is None}
    made: Any = type(cls)(
        cls.__name__, cls.__bases__, {**own, **later, **_FROZEN, "__slots__": names, "__match_args__": names}
    )
    made.__qualname__ = cls.__qualname__
    for placeholder in later.values():
        placeholder.owner = made
    return made


class _Later:
    """A placeholder for an attribute. The first use of one replaces all placeholders of its class."""

    owner: type

    def __init__(self, declared: type, name: str) -> None:
        self._declared, self._name = declared, name

    def __get__(self, instance: object, kind: type) -> Any:
        _complete(self.owner, self._declared)
        found = vars(self.owner)[self._name]
        return found.__get__(instance, kind) if callable(found) else found


def _complete(made: type, declared: type) -> None:
    """Replace the placeholders. Two threads may do this at once, because the standard library changes only a copy of the class."""
    names, own = declared.__annotations__, vars(declared)
    defaults = {name: own[name] for name in (*names, "__module__") if name in own}
    # Without a docstring, the standard library builds one from the signature, which is its slowest part.
    copy = type(declared.__name__, (), {**defaults, "__annotations__": names, "__doc__": declared.__name__})
    standard: Any = dataclasses.dataclass(init=False, repr=False, eq=False)(copy)
    standard.__dataclass_params__.frozen = standard.__dataclass_params__.eq = True
    fields = dataclasses.fields(standard)
    initialiser = _initialiser(fields, has_more=hasattr(made, "__post_init__"))
    initialiser.__qualname__ = f"{made.__qualname__}.__init__"  # shown in errors about its arguments
    attributes = {**vars(standard), "__init__": initialiser, "__replace__": dataclasses.replace, **_reading(fields)}
    for name in _LATER:
        if isinstance(vars(made)[name], _Later):
            setattr(made, name, attributes[name])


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
