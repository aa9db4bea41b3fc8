"""Converts protobuf messages to JSON and back with protobuf's `json_format`, accepting the same requests as etcd's gateway.

    {"header":{"cluster_id":"14841639068965178418", "revision":"2"}, "kvs":[{"key":"YQ==", "version":"1"}]}

To JSON: names as in the .proto files, 64-bit integers as strings, bytes in base64, enumerations by name; zeros are omitted.
From JSON: names may also be in camel case, numbers may be strings, and enumerations may be numbers; unknown names are ignored.

`json_format` is more lenient than Go: it skips invalid characters in base64, rounds large numbers, and reads a list as an empty
message. Such a request would change the wrong key or lease, so these values are checked first.
"""

import itertools
import json
import re
from decimal import Decimal
from typing import Any, NoReturn

from google.protobuf import json_format
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from backstay.formats.size_limits import has_too_many_values

DEPTH_LIMIT = 128
"""The deepest nesting that is accepted. No useful transaction is that deep, and Python's stack is large enough for it."""
VALUES_LIMIT = 250_000
"""The most values in one message, enough for 60,000 operations in a transaction."""

_SPACE = b" \t\r\n"
_NUMBER = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]+)?")
_BASE64 = re.compile(r"([A-Za-z0-9+/]*+|[A-Za-z0-9_-]*+)(={0,2})")
_TO_URL_SAFE_BASE64 = str.maketrans("+/", "-_", "\r\n=")
"""`json_format` decodes with `urlsafe_b64decode`, which warns that it will discard `+` and `/` in a future Python."""
_FOR_WEB_PAGES = {ord(char): f"\\u{ord(char):04x}" for char in "<>&\u2028\u2029"}


class JsonError(ValueError):
    """A request that is not valid JSON, exceeds a limit, or does not match the message type."""


def encode(message: Message, separator: str = ", ") -> str:
    """Format a message as JSON on one line."""
    fields = json_format.MessageToDict(message, preserving_proto_field_name=True)
    return json.dumps(fields, ensure_ascii=False, separators=(separator, ":"))


def encode_compact(message: Message) -> str:
    """Format a message for a stream: without spaces, and with the escapes that make JSON safe in a web page."""
    return encode(message, ",").translate(_FOR_WEB_PAGES)


def quoted(text: str) -> str:
    """Format a string as JSON."""
    return json.dumps(text, ensure_ascii=False)


def decode(data: bytes, message: Message) -> None:
    """Fill `message` from the first JSON value in `data`. White space alone is an empty message. Raises `JsonError`."""
    if has_too_many_values(data, VALUES_LIMIT):
        raise JsonError(f"the request has more than {VALUES_LIMIT:,} values")
    # An object becomes a tuple of pairs, so that a duplicate field can be detected.
    decoder = json.JSONDecoder(object_pairs_hook=tuple, parse_float=Decimal, parse_constant=_reject_constant)
    try:
        value, _ = decoder.raw_decode((data.lstrip(_SPACE) or b"{}").decode())
        _check_depth_and_text(value, 0)
        json_format.ParseDict(_checked_message(value, message.DESCRIPTOR), message, ignore_unknown_fields=True)
    except RecursionError as problem:
        raise JsonError("invalid request: exceeded max depth") from problem
    except (ValueError, ArithmeticError, json_format.ParseError) as problem:
        raise JsonError(f"invalid request: {problem}") from problem


def _reject_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not valid JSON")


def _check_depth_and_text(value: Any, depth: int) -> None:
    """Check all values, including those of unknown fields."""
    if depth > DEPTH_LIMIT:
        raise RecursionError
    if isinstance(value, str):
        value.encode()  # fails for half of a surrogate pair
    elif isinstance(value, tuple | list):
        for item in itertools.chain.from_iterable(value) if isinstance(value, tuple) else value:
            _check_depth_and_text(item, depth + 1)


def _checked_message(pairs: Any, descriptor: Any) -> dict[str, Any]:
    if not isinstance(pairs, tuple):
        raise ValueError(f"{descriptor.name} must be an object")
    fields: dict[str, Any] = {}
    for name, value in pairs:
        field = descriptor.fields_by_camelcase_name.get(name) or descriptor.fields_by_name.get(name)
        if field is None:
            continue
        if field.name in fields:
            raise ValueError(f"duplicate field {name}")
        if value is None or not field.is_repeated:
            fields[field.name] = _checked_value(value, field)
        elif isinstance(value, list):
            fields[field.name] = [_checked_value(item, field) for item in value]
        else:
            raise ValueError(f"the field {field.name} must be a list")
    return fields


def _checked_value(value: Any, field: FieldDescriptor) -> Any:
    if value is None or field.type in (field.TYPE_BOOL, field.TYPE_STRING):
        return value
    if field.message_type is not None:
        return _checked_message(value, field.message_type)
    if field.type == field.TYPE_BYTES:
        if not isinstance(value, str) or not _is_base64(value):
            raise ValueError(f"the field {field.name} must be a base64-encoded string")
        return value.translate(_TO_URL_SAFE_BASE64)
    if field.enum_type is not None and isinstance(value, str):
        return value if value in field.enum_type.values_by_name else ""  # an unknown name is ignored, even "1"
    return _integer(value, field)


def _integer(value: Any, field: FieldDescriptor) -> int:
    limit = 1 << 64 if field.enum_type is None else 1 << 31
    if isinstance(value, int | str | Decimal) and _NUMBER.fullmatch(str(value)):
        number = Decimal(value)
        if -limit <= number < limit and number == int(number):
            return int(number)
    raise ValueError(f"the field {field.name} must be an integer within the range of its type")


def _is_base64(text: str) -> bool:
    """Check whether `text` is base64 in either alphabet, with or without padding. Line breaks count only for the length."""
    found = _BASE64.fullmatch(text.replace("\r", "").replace("\n", ""))
    if found is None:
        return False
    if len(text) % 4 == 0:
        return len(found[0]) % 4 == 0
    return not found[2] and len(found[0]) % 4 != 1
