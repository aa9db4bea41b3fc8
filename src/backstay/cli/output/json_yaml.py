"""Converts results to plain data, and plain data to JSON and YAML. The keys have the order of the fields.

Bytes are refused: the caller must decide whether they are text, base64 or hex.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import fields, is_dataclass
from datetime import datetime
from enum import Enum
from pathlib import PurePath

lazy import yaml

from backstay.cli.output.terminal import escape

Plain = None | bool | int | float | str | list["Plain"] | dict[str, "Plain"]


def plain(value: object) -> Plain:
    """Convert `value` to dictionaries, lists, text, numbers, booleans and None."""
    if isinstance(value, Enum):
        return str(value) if not isinstance(value.value, str) else value.value
    if isinstance(value, str):
        return str(value)  # YAML refuses a subclass of str
    if value is None or isinstance(value, bool | int | float):
        return value
    if is_dataclass(value) and not isinstance(value, type):
        return {field.name: plain(getattr(value, field.name)) for field in fields(value)}
    if isinstance(value, Mapping):
        return {str(key): plain(element) for key, element in value.items()}
    if isinstance(value, datetime):
        return value.isoformat().replace("+00:00", "Z")
    if isinstance(value, PurePath):
        return str(value)
    if isinstance(value, Iterable) and not isinstance(value, bytes | bytearray | memoryview):
        return [plain(element) for element in value]
    raise TypeError(f"{type(value).__name__} cannot be printed as JSON or YAML")


_COMPACT = (",", ":")
# Go escapes these characters for use in HTML. backstay does the same, for scripts that compare the output byte for byte.
_GO_ESCAPES = str.maketrans({char: f"\\u{ord(char):04x}" for char in "<>&\u2028\u2029"})


def json_text(value: object, *, pretty: bool) -> str:
    """`value` as JSON for our own commands: `pretty` for a terminal, with control characters escaped."""
    if pretty:
        return escape(json.dumps(plain(value), ensure_ascii=False, indent=2))
    return escape(json.dumps(plain(value), ensure_ascii=False, separators=_COMPACT))


def etcd_json(value: object) -> str:
    """`value` as JSON like etcd's tools print it, on one line."""
    return json.dumps(plain(value), ensure_ascii=False, separators=_COMPACT).translate(_GO_ESCAPES)


def yaml_text(value: object) -> str:
    """`value` as block-style YAML, without the last line break."""
    text: str = yaml.safe_dump(plain(value), sort_keys=False, allow_unicode=True, width=120)
    if escape(text) != text:  # escape control characters, which YAML does in double quotes
        text = yaml.safe_dump(plain(value), sort_keys=False, allow_unicode=False, width=120)
    return text.removesuffix("\n").removesuffix("\n...")
