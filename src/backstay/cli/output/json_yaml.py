"""Converts results to plain data and serialises it as JSON or YAML, preserving the order of fields.

Bytes are rejected because the caller must choose whether to encode them as text, base64 or hex.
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
        return str(value)  # The YAML serialiser rejects subclasses of `str`.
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
# Go's JSON encoder escapes these characters for safe use in HTML. backstay does the same for scripts that compare
# output byte for byte.
_GO_ESCAPES = str.maketrans({char: f"\\u{ord(char):04x}" for char in "<>&\u2028\u2029"})


def json_text(value: object, *, pretty: bool) -> str:
    """Serialise `value` as JSON for backstay's own commands, escaping control characters. `pretty` indents the output
    for a terminal.
    """
    if pretty:
        return escape(json.dumps(plain(value), ensure_ascii=False, indent=2))
    return escape(json.dumps(plain(value), ensure_ascii=False, separators=_COMPACT))


def etcd_json(value: object) -> str:
    """Serialise `value` as single-line JSON, as etcd's tools do."""
    return json.dumps(plain(value), ensure_ascii=False, separators=_COMPACT).translate(_GO_ESCAPES)


def yaml_text(value: object) -> str:
    """Serialise `value` as block-style YAML without a trailing newline."""
    text: str = yaml.safe_dump(plain(value), sort_keys=False, allow_unicode=True, width=120)
    # Disable Unicode output so that YAML escapes the control characters in double-quoted strings.
    if escape(text) != text:
        text = yaml.safe_dump(plain(value), sort_keys=False, allow_unicode=False, width=120)
    return text.removesuffix("\n").removesuffix("\n...")
