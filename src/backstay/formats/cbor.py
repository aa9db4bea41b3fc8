"""Decodes CBOR (RFC 8949) stored by a Kubernetes API server into the JSON value that the server would return.

    d9 d9 f7  a1  44 6b 69 6e 64  45 4f 72 64 65 72        magic, {"kind": "Order"}

Go strings are encoded as CBOR byte strings. Actual binary data has tag 22 and is converted to base64. A float without a
fractional part is converted to an integer, because Go prints it as one.
"""

import base64
import io
import itertools
import math
from collections.abc import Callable, Iterator
from typing import Any

lazy import cbor2

from backstay.errors import FormatError
lazy from backstay.formats.size_limits import MOST_VALUES

MAX_DEPTH = 128
_BASE64_TAGS = {21: base64.urlsafe_b64encode, 22: base64.standard_b64encode}
_WHOLE_LIMIT = 1e21
"""Go prints floats of this magnitude or greater in exponent notation."""
_ONE_BYTE_FOLLOWS = frozenset(bytes([header]) for header in (*range(24, 256, 32), 0x41, 0x61))
"""The CBOR header bytes that are followed by a one-byte field. That field is a number, a length or a one-byte string."""


def decode(data: bytes) -> Any:
    """Decode `data`, which may start with the CBOR magic bytes. Raises `FormatError` if it is malformed or too large."""
    stream = _LimitedStream(data) if len(data) > MOST_VALUES else io.BytesIO(data)
    decoder = cbor2.CBORDecoder(
        stream,
        semantic_decoders=_Tags(),
        str_errors="replace",
        read_size=1,
        max_depth=MAX_DEPTH,
        allow_indefinite=False,
        strict_hashable_types=True,
    )
    try:
        value = _as_json(decoder.decode(), itertools.count())
    except (cbor2.CBORDecodeError, ValueError) as problem:
        what = "CBOR is nested too deeply" if "nesting depth" in str(problem) else "CBOR is malformed"
        raise FormatError(what, offset=stream.tell(), why=str(problem)) from problem
    if stream.tell() != len(data):
        raise FormatError("the CBOR value is followed by trailing data", offset=stream.tell())
    return value


class _LimitedStream(io.BytesIO):
    """A stream that limits the number of CBOR values read. cbor2 has no such limit and could otherwise exhaust memory."""

    def __init__(self, data: bytes) -> None:
        super().__init__(data)
        # Field names, the magic tag and the root value have CBOR headers too.
        self._headers_left = 2 * MOST_VALUES + 2
        self._last_header = b""

    def read(self, size: int | None = -1, /) -> bytes:
        data = super().read(size)
        is_header = size == 1 and self._last_header not in _ONE_BYTE_FOLLOWS
        self._last_header = data if is_header else b""
        self._headers_left -= is_header
        if self._headers_left < 0:
            raise _too_large()
        return data


class _Tags(dict[int, Callable[[Any, bool], Any]]):
    """Decoders for all CBOR tags. They override cbor2's defaults, which would create dates, sets and regular expressions."""

    def __missing__(self, tag: int) -> Callable[[Any, bool], Any]:
        return lambda value, _: _BASE64_TAGS[tag](value) if tag in _BASE64_TAGS else value


def _as_json(value: Any, counter: Iterator[int]) -> Any:
    if next(counter) > MOST_VALUES:
        raise _too_large()
    if isinstance(value, bytes):
        return _as_text(value)
    if isinstance(value, dict):
        return {_as_text(name): _as_json(item, counter) for name, item in value.items()}
    if isinstance(value, list):
        return [_as_json(item, counter) for item in value]
    if isinstance(value, float):
        if not math.isfinite(value):
            raise ValueError("a number is infinite or NaN")
        return int(value) if value.is_integer() and abs(value) < _WHOLE_LIMIT else value
    if isinstance(value, cbor2.CBORSimpleValue):
        raise ValueError(f"the CBOR simple value {value.value} is not used by Kubernetes")
    return None if value is cbor2.undefined else value


def _as_text(string: bytes | str) -> str:
    return string.decode("utf-8", "replace") if isinstance(string, bytes) else string


def _too_large() -> FormatError:
    return FormatError("CBOR is too large", offset=0, why=f"more than {MOST_VALUES:,} values")
