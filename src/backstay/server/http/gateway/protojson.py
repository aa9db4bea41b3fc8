"""Convert between protobuf messages and JSON using protobuf's `json_format`, accepting the same requests as etcd's
gateway.

    {"header":{"cluster_id":"14841639068965178418", "revision":"2"}, "kvs":[{"key":"YQ==", "version":"1"}]}

Output uses the field names from the .proto files, strings for 64-bit integers, base64 for bytes and names for enum
values, and omits zero values. Input may also use camel-case names, quoted numbers and numeric enum values. Unknown
names are ignored.

`json_format` is more lenient than the Go implementation: it skips invalid base64 characters, rounds large numbers and
reads a list as an empty message. These values are validated first, because such a request could otherwise modify the
wrong key or lease.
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
"""The maximum JSON nesting depth. It exceeds the depth of any realistic transaction and stays within Python's stack limit."""
VALUES_LIMIT = 250_000
"""The maximum number of JSON values in a message, which is enough for a transaction with 60,000 operations."""

_SPACE = b" \t\r\n"
_NUMBER = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]+)?")
_BASE64 = re.compile(r"([A-Za-z0-9+/]*+|[A-Za-z0-9_-]*+)(={0,2})")
_TO_URL_SAFE_BASE64 = str.maketrans("+/", "-_", "\r\n=")
"""A translation table to URL-safe base64. It is needed because `json_format` uses `urlsafe_b64decode`, which warns that
a future Python version will discard `+` and `/`.
"""
_FOR_WEB_PAGES = {ord(char): f"\\u{ord(char):04x}" for char in "<>&\u2028\u2029"}


class JsonError(ValueError):
    """A request that is not valid JSON, exceeds a limit, or does not match the message type."""


def encode(message: Message, separator: str = ", ") -> str:
    """Format a message as JSON on one line."""
    fields = json_format.MessageToDict(message, preserving_proto_field_name=True)
    return json.dumps(fields, ensure_ascii=False, separators=(separator, ":"))


def encode_compact(message: Message) -> str:
    """Format a message as compact JSON for a streaming response, escaping characters that are unsafe in HTML."""
    return encode(message, ",").translate(_FOR_WEB_PAGES)


def quoted(text: str) -> str:
    """Encode a string as a JSON string literal."""
    return json.dumps(text, ensure_ascii=False)


def decode(data: bytes, message: Message) -> None:
    """Populate `message` from the first JSON value in `data`. Blank input is treated as an empty message. Raises
    `JsonError` if the input is invalid.
    """
    if has_too_many_values(data, VALUES_LIMIT):
        raise JsonError(f"the request has more than {VALUES_LIMIT:,} values")
    # Decode objects as tuples of pairs so that duplicate fields can be detected.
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
    """Check the nesting depth and string encoding of all values, including those in unknown fields."""
    if depth > DEPTH_LIMIT:
        raise RecursionError
    if isinstance(value, str):
        value.encode()  # Raises an error for an unpaired surrogate.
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
        # Unknown enum names are ignored, even numeric strings such as "1".
        return value if value in field.enum_type.values_by_name else ""
    return _integer(value, field)


def _integer(value: Any, field: FieldDescriptor) -> int:
    limit = 1 << 64 if field.enum_type is None else 1 << 31
    if isinstance(value, int | str | Decimal) and _NUMBER.fullmatch(str(value)):
        number = Decimal(value)
        if -limit <= number < limit and number == int(number):
            return int(number)
    raise ValueError(f"the field {field.name} must be an integer within the range of its type")


def _is_base64(text: str) -> bool:
    """Check whether `text` is standard or URL-safe base64. Line breaks are allowed. The text is expected to be padded
    if its length, including line breaks, is a multiple of four, and unpadded otherwise.
    """
    found = _BASE64.fullmatch(text.replace("\r", "").replace("\n", ""))
    if found is None:
        return False
    if len(text) % 4 == 0:
        return len(found[0]) % 4 == 0
    return not found[2] and len(found[0]) % 4 != 1
