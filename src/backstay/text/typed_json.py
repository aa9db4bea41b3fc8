"""Converts dataclasses to and from JSON values using msgspec, for journals, host state and remote calls.

New fields must have defaults so that older journals remain readable. Unknown fields are rejected, because they indicate
a plan from a later release that this release might execute incorrectly. Most host state is read with `ignores_unknown`
so that later releases can add fields.

Callers serialise the values with the standard `json` module, because `msgspec.json` rejects the lone surrogates that
represent non-UTF-8 file names and file contents.
"""

import base64
from array import array
from collections.abc import Mapping
from pathlib import Path
from typing import Any, get_origin

lazy import msgspec


def to_json(value: object) -> Any:
    """Convert `value` to dictionaries, sequences, strings and numbers."""
    return msgspec.to_builtins(value, enc_hook=_encode_other)


def from_json[T](kind: type[T], value: object, *, ignores_unknown: bool = False) -> T:
    """Convert a JSON value to `kind`. Raises `ValueError`, with the path of the field, if `value` does not match `kind`."""
    result = msgspec.convert(value, kind, dec_hook=_decode_other)
    if not ignores_unknown:
        _check_shape(value, to_json(result), "$")
    return result


def _encode_other(value: object) -> object:
    match value:
        case Path() | str():  # msgspec does not encode subclasses of `str`
            return str(value)
        case array():
            return value.tobytes()
        case Mapping():
            return dict(value)
    raise TypeError(f"{type(value).__name__} cannot be stored as JSON")


def _decode_other(kind: Any, value: Any) -> object:
    if kind is Path:
        return Path(value)
    # Arrays contain 64-bit integers in native byte order, which is little-endian on all supported platforms.
    if get_origin(kind) is array:
        return array("Q", base64.b64decode(value))
    raise NotImplementedError(f"{kind} cannot be read from JSON")


def _check_shape(stored: Any, understood: Any, where: str) -> None:
    """Reject unknown fields and incomplete named tuples, both of which msgspec accepts outside its own `Struct` types."""
    if isinstance(stored, dict):
        for name, item in stored.items():
            if name not in understood:
                raise ValueError(f"`{where}` contains an unknown field: `{name}`")
            _check_shape(item, understood[name], f"{where}.{name}")
    elif isinstance(stored, list):
        if len(stored) != len(understood):
            raise ValueError(f"`{where}` must have {len(understood)} items")
        for item, counterpart in zip(stored, understood, strict=True):
            _check_shape(item, counterpart, where)
