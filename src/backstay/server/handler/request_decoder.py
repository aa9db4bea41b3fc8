"""Convert client requests from protobuf to the engine's types, and validate transactions that the protobuf library
cannot parse.
"""

from collections.abc import Callable
from operator import attrgetter
from typing import Any

from google.protobuf.message import Message

from backstay.errors import FormatError
from backstay.formats.protowire import BYTES, read_varint
from backstay.formats.requests.codec import MAX_DEPTH
from backstay.formats.requests.codec import Message as Request

MOST_DEEP_FIELDS = 20_000
"""The maximum number of fields in a transaction that is too deeply nested for the protobuf library."""


_readers: dict[type[Request], Callable[[Any], Any]] = {}
"""A cache of protobuf conversion functions, keyed by request class."""


def request_of[AnyMessage: Request](kind: type[AnyMessage], message: Message) -> AnyMessage:
    """Convert a protobuf message, including any nested requests, to an instance of `kind`."""
    reader = _readers.get(kind)
    if reader is None:
        reader = _readers[kind] = _reader(kind, type(message))
    request: AnyMessage = reader(message)
    return request


def _reader[AnyMessage: Request](kind: type[AnyMessage], message_class: type[Message]) -> Callable[[Any], AnyMessage]:
    fields = {field.number: field for field in kind.FIELDS}
    if len(fields) > 1 and not any(field.message or field.repeated or field.optional for field in kind.FIELDS):
        described = message_class.DESCRIPTOR.fields_by_number
        values_of = attrgetter(*(described[number].name for number in fields))
        return lambda message: kind(*values_of(message))

    def read(message: Message) -> AnyMessage:
        values: dict[str, Any] = {}
        for given, value in message.ListFields():  # Fields that are not listed keep their default values.
            _, name, _, inner, is_repeated, _ = fields[given.number]
            if is_repeated:
                values[name] = tuple(value if inner is None else [request_of(inner, element) for element in value])
            else:
                values[name] = value if inner is None else request_of(inner, value)
        return kind(**values)

    return read


def check_nesting(body: bytes) -> None:
    """Raise `FormatError` if a transaction is so deeply nested or has so many fields that decoding it would block the
    event loop.

    The check reads each field once and does not copy any data.
    """
    waiting = [(0, len(body), 0)]
    fields = 0
    while waiting:
        position, end, depth = waiting.pop()
        if depth > MAX_DEPTH:
            raise FormatError(f"messages are nested more than {MAX_DEPTH} levels deep", offset=position)
        while position < end:
            fields += 1
            if fields > MOST_DEEP_FIELDS:
                raise FormatError(
                    f"a deeply nested transaction has more than {MOST_DEEP_FIELDS} fields", offset=position
                )
            tag, position = read_varint(body, position, end)
            length, position = read_varint(body, position, end)
            if tag & 7 != BYTES or length > end - position:
                raise FormatError("not a transaction", offset=position)
            # Fields 2 and 3 of a transaction hold its operations, and field 4 of an operation holds a nested
            # transaction.
            if tag >> 3 in ((4,) if depth % 2 else (2, 3)):
                waiting.append((position, position + length, depth + 1))
            position += length
