"""Messages as tables: one frozen class per message with a list of its fields, and one encoder and one decoder for all.

The encoder writes what etcd's generated code writes: fields in ascending order, zero scalars omitted (proto3). A message, or
a member of a oneof, is written whenever it is set, even if it is empty.
"""

from enum import Enum, auto
from typing import Any, ClassVar, NamedTuple

from backstay.errors import FormatError
from backstay.formats import protowire

MAX_DEPTH = 260
"""The limit for nested transactions; with the default limit of 128 operations, every etcd stays below it."""


class FieldType(Enum):
    """How a field's value is written."""

    BYTES = auto()
    TEXT = auto()
    SIGNED = auto()
    UNSIGNED = auto()
    FLAG = auto()
    MESSAGE = auto()


class Field(NamedTuple):
    """One field of a message. An `optional` field is None if it is not set, and is written whenever it is set."""

    number: int
    name: str
    kind: FieldType
    message: type[Message] | None = None
    repeated: bool = False
    optional: bool = False


class Message:
    """The base of every message; subclasses are frozen dataclasses."""

    __slots__ = ()
    FIELDS: ClassVar[tuple[Field, ...]] = ()
    """The fields, in ascending order of their numbers."""


_BY_NUMBER: dict[type[Message], dict[int, Field]] = {}
"""The fields of each kind of message that was decoded."""


def encode(message: Message) -> bytes:
    """`message` as etcd writes it."""
    parts: list[bytes] = []
    for field in message.FIELDS:
        value = getattr(message, field.name)
        if field.repeated:
            for element in value:
                parts.append(_encode_value(field, element))  # no generator: it would add a frame at each depth
        elif value is not None and (value or field.optional):
            parts.append(_encode_value(field, value))
    return b"".join(parts)


def _encode_value(field: Field, value: Any) -> bytes:
    if field.kind is FieldType.BYTES:
        return protowire.bytes_field(field.number, value)
    if field.kind is FieldType.TEXT:
        return protowire.bytes_field(field.number, value.encode())
    if field.kind is FieldType.MESSAGE:
        return protowire.bytes_field(field.number, encode(value))
    return protowire.int_field(field.number, int(value))


def decode[AnyMessage: Message](kind: type[AnyMessage], data: bytes, depth: int = 0) -> AnyMessage:
    """The message of class `kind` in `data`; unknown fields are ignored, as in etcd. Raises `FormatError`."""
    if depth > MAX_DEPTH:
        raise FormatError(f"messages are nested more than {MAX_DEPTH} levels deep", offset=0)
    known = _BY_NUMBER.get(kind) or _BY_NUMBER.setdefault(kind, {field.number: field for field in kind.FIELDS})
    values: dict[str, Any] = {}
    repeated: dict[str, list[Any]] = {}
    for number, wire_type, content in protowire.read_fields(data):
        field = known.get(number)
        if field is None:
            continue
        value = _decode_value(kind, field, wire_type, content, depth)
        if field.repeated:
            repeated.setdefault(field.name, []).append(value)
        else:
            values[field.name] = value
    for name, elements in repeated.items():
        values[name] = tuple(elements)
    return kind(**values)


def _decode_value(kind: type[Message], field: Field, wire_type: int, content: int | bytes, depth: int) -> Any:
    is_number = field.kind in (FieldType.SIGNED, FieldType.UNSIGNED, FieldType.FLAG)
    if wire_type != (protowire.VARINT if is_number else protowire.BYTES):
        raise FormatError(f"the field {kind.__name__}.{field.name} has the wrong type ({wire_type})", offset=0)
    if isinstance(content, int):
        if field.kind is FieldType.FLAG:
            return bool(content)
        return protowire.signed64(content) if field.kind is FieldType.SIGNED else content
    if field.kind is FieldType.TEXT:
        try:
            return content.decode()
        except UnicodeDecodeError:
            raise FormatError(f"{kind.__name__}.{field.name} is not valid UTF-8", offset=0) from None
    if field.message is not None:
        return decode(field.message, content, depth + 1)
    return content
