"""Stores a dataclass or a `NamedTuple` as the fields of a document, by the names and the types of its attributes.

So a new optional field is one line: an attribute with a default. The name of an attribute is stored, and must never change.
Journals use `text.typed_json` instead: they refuse what they do not know, and have no limits, because no other host writes them.
"""

import inspect
import typing
from collections.abc import Callable
from datetime import datetime, timedelta
from enum import Enum
from functools import cache
from types import NoneType, UnionType
from typing import Any, NamedTuple

from backstay.repository.document_fields import Fields, time_text


class _Codec(NamedTuple):
    """How to read a field of one type, and how to make its JSON."""

    read: Callable[[Fields, str], Any]
    write: Callable[[Any], Any]


class _Attribute(NamedTuple):
    name: str
    default: object
    codec: _Codec


_REQUIRED = inspect.Parameter.empty
_SIMPLE = {
    str: _Codec(Fields.text, str),
    int: _Codec(Fields.number, int),
    float: _Codec(Fields.real, float),
    bool: _Codec(Fields.flag, bool),
    datetime: _Codec(Fields.time, time_text),
    timedelta: _Codec(Fields.duration, lambda duration: round(duration.total_seconds())),
}


def encode_fields(value: object) -> dict[str, Any]:
    """The fields for the attributes of `value`. One that has its default is left out, if that default is empty."""
    kind: type = type(value)
    fields = {}
    for name, default, codec in _attributes(kind):
        item = getattr(value, name)
        if item or item != default:
            fields[name] = codec.write(item)
    return fields


def decode_fields[T](kind: type[T], fields: Fields) -> T:
    """The reverse of `encode_fields`. It finishes `fields`. Raises `ObjectDamaged`, `RepositoryNewer`."""
    values = {
        name: codec.read(fields, name)
        for name, default, codec in _attributes(typing.cast(type, kind))
        if default is _REQUIRED or fields.has(name)
    }
    fields.finish()
    return kind(**values)


@cache
def _attributes(kind: type) -> tuple[_Attribute, ...]:
    types = typing.get_type_hints(kind)
    parameters = inspect.signature(kind).parameters
    return tuple(_Attribute(name, parameter.default, _codec(types[name])) for name, parameter in parameters.items())


def _codec(kind: Any) -> _Codec:
    if kind in _SIMPLE:
        return _SIMPLE[kind]
    if typing.get_origin(kind) in (UnionType, typing.Union):  # None is never stored: it must be the default
        (present,) = set(typing.get_args(kind)) - {NoneType}
        return _codec(present)
    if typing.get_origin(kind) is tuple:
        return _list_codec(_codec(typing.get_args(kind)[0]))
    if issubclass(kind, Enum):
        members = {member.value: member for member in kind}
        return _Codec(lambda fields, name: fields.choice(name, members), lambda member: member.value)
    return _Codec(lambda fields, name: decode_fields(kind, fields.object(name)), encode_fields)


def _list_codec(element: _Codec) -> _Codec:
    def read(fields: Fields, name: str) -> tuple[Any, ...]:
        return tuple(element.read(fields.part({name: item}), name) for item in fields.list(name))

    return _Codec(read, lambda items: [element.write(item) for item in items])
