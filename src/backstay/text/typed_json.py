"""Converts dataclasses to JSON values and back, by the types of their fields. The journals store their plans in this way.

A field that a later release adds needs a default, so that older journals stay readable. An unknown field is refused, because it
comes from a later release, whose plan this release might carry out wrongly. What a host merely remembers is read with
`ignores_unknown`, so that a later release can add facts to it.
"""

from __future__ import annotations

import base64
import dataclasses
import typing
from array import array
from collections.abc import Callable, Mapping
from datetime import datetime
from enum import Enum
from pathlib import Path
from types import NoneType, UnionType
from typing import Any

_FROM_TEXT: Mapping[type, Callable[[str], object]] = {Path: Path, datetime: datetime.fromisoformat}


def to_json(value: object) -> Any:
    """`value` as dictionaries, lists, strings and numbers."""
    if dataclasses.is_dataclass(value):
        return {field.name: to_json(getattr(value, field.name)) for field in dataclasses.fields(value) if field.init}
    if isinstance(value, Mapping):
        return {name: to_json(item) for name, item in value.items()}
    if isinstance(value, list | tuple):
        return [to_json(item) for item in value]
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, bytes | bytearray | array):
        return base64.b64encode(value).decode()
    if isinstance(value, Path):
        return str(value)
    if isinstance(value, datetime):
        return value.isoformat()
    return value


def from_json[T](kind: type[T], value: object, *, ignores_unknown: bool = False) -> T:
    """The reverse of `to_json`. Raises `ValueError`, with the name of the field, if `value` does not fit `kind`."""
    result: T = _decode(kind, value, getattr(kind, "__name__", "the value"), ignores_unknown)
    return result


def _decode(kind: Any, value: Any, where: str, ignores_unknown: bool) -> Any:
    origin = typing.get_origin(kind)
    arguments = typing.get_args(kind)
    if isinstance(kind, typing.NewType):
        return _decode(kind.__supertype__, value, where, ignores_unknown)
    if origin in (UnionType, typing.Union):
        (present,) = set(arguments) - {NoneType}
        return None if value is None else _decode(present, value, where, ignores_unknown)
    if origin is array:  # of 64-bit numbers; all supported machines are little-endian
        return array("Q", _decode(bytes, value, where, ignores_unknown))
    if origin is tuple:
        return _decode_tuple(arguments, value, where, ignores_unknown)
    if origin is list:
        return [_decode(arguments[0], item, where, ignores_unknown) for item in _expect(list, value, where)]
    if origin in (dict, Mapping):
        return {
            name: _decode(arguments[1], item, where, ignores_unknown)
            for name, item in _expect(dict, value, where).items()
        }
    if hasattr(kind, "__dataclass_fields__"):
        return _decode_dataclass(kind, _expect(dict, value, where), where, ignores_unknown)
    if issubclass(kind, tuple):  # a NamedTuple
        return kind(*_decode_tuple(tuple(typing.get_type_hints(kind).values()), value, where, ignores_unknown))
    if issubclass(kind, Enum):
        return kind(value)
    if kind in (bytes, bytearray):
        return kind(base64.b64decode(_expect(str, value, where)))
    if kind in _FROM_TEXT:
        return _FROM_TEXT[kind](_expect(str, value, where))
    if kind is float and isinstance(value, int):
        return float(value)
    return _expect(kind, value, where)


def _decode_tuple(kinds: tuple[Any, ...], value: Any, where: str, ignores_unknown: bool) -> tuple[Any, ...]:
    items = _expect(list, value, where)
    if kinds[-1] is Ellipsis:
        return tuple(_decode(kinds[0], item, where, ignores_unknown) for item in items)
    if len(items) != len(kinds):
        raise ValueError(f"{where} must have {len(kinds)} items")
    return tuple(_decode(kind, item, where, ignores_unknown) for kind, item in zip(kinds, items, strict=True))


def _decode_dataclass(kind: Any, values: dict[str, Any], where: str, ignores_unknown: bool) -> Any:
    unknown = values.keys() - {field.name for field in dataclasses.fields(kind)}
    if unknown and not ignores_unknown:
        raise ValueError(f"{where} has the unknown field {min(unknown)}")
    kinds = typing.get_type_hints(kind)
    fields = {
        name: _decode(kinds[name], value, f"{where}.{name}", ignores_unknown)
        for name, value in values.items()
        if name not in unknown
    }
    try:
        return kind(**fields)
    except TypeError as problem:
        raise ValueError(f"{where} lacks a field: {problem}") from problem


def _expect[T](kind: type[T], value: object, where: str) -> T:
    if not isinstance(value, kind):
        raise ValueError(f"{where} must be of type {kind.__name__}, not {type(value).__name__}")
    return value
