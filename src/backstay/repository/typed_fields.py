"""Serialise a dataclass or `NamedTuple` as document fields, based on the names and types of its attributes.

To add an optional field, add an attribute with a default. Attribute names are part of the stored format and must never
change. Journals use `text.typed_json` instead, which rejects unknown fields and does not enforce limits because
journals are not written by other hosts.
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
    """The functions that decode and encode a JSON field of one type."""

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
    """Encode the attributes of `value` as document fields, omitting attributes that are empty and equal to their default."""
    kind: type = type(value)
    fields = {}
    for name, default, codec in _attributes(kind):
        item = getattr(value, name)
        if item or item != default:
            fields[name] = codec.write(item)
    return fields


def decode_fields[T](kind: type[T], fields: Fields) -> T:
    """Decode an object written by `encode_fields` and call `fields.finish()`. Raises `ObjectDamaged` or `RepositoryNewer`."""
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
    # An optional attribute is not stored when it is None, so its default value must be None.
    if typing.get_origin(kind) in (UnionType, typing.Union):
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
