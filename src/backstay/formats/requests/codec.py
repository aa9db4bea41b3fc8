"""A table-driven protobuf codec. Each message is a frozen class that lists its fields, and all messages share one
encoder and decoder.

The output matches etcd's generated code: fields are in ascending order and zero scalars are omitted (proto3). A nested
message or oneof member is written whenever it is set, even if it is empty.
"""

from enum import Enum, auto
from typing import Any, ClassVar, NamedTuple

from backstay.errors import FormatError
from backstay.formats import protowire

MAX_DEPTH = 260
"""The maximum nesting depth of messages. With etcd's default limit of 128 operations, nested transactions stay below it."""


class FieldType(Enum):
    """The encoding of a protobuf field's value."""

    BYTES = auto()
    TEXT = auto()
    SIGNED = auto()
    UNSIGNED = auto()
    FLAG = auto()
    MESSAGE = auto()


class Field(NamedTuple):
    """The definition of a protobuf field. An `optional` field is None when unset, and is always encoded when set."""

    number: int
    name: str
    kind: FieldType
    message: type[Message] | None = None
    repeated: bool = False
    optional: bool = False


class Message:
    """The base class for protobuf messages. Subclasses are frozen dataclasses."""

    __slots__ = ()
    FIELDS: ClassVar[tuple[Field, ...]] = ()
    """The message's fields, sorted by field number."""


_BY_NUMBER: dict[type[Message], dict[int, Field]] = {}
"""A cache of the fields of each decoded message type, indexed by field number."""


def encode(message: Message) -> bytes:
    """Serialise `message` exactly as etcd does."""
    parts: list[bytes] = []
    for field in message.FIELDS:
        value = getattr(message, field.name)
        if field.repeated:
            for element in value:
                # Avoid a generator, which would add a stack frame for each nesting level.
                parts.append(_encode_value(field, element))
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
    """Decode `data` as a message of class `kind`, ignoring unknown fields as etcd does. Raises `FormatError` if it is
    malformed.
    """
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
