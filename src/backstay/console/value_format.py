"""Values of keys as the pages show them: JSON with line breaks, text, or bytes in hexadecimal."""

from __future__ import annotations

import base64
import json
from contextlib import suppress
from typing import NamedTuple

from backstay.formats.mvcc import KeyValue
from backstay.kube.objects import Objects
from backstay.kube.redaction import redact
from backstay.kube.safe_access import mapping
from backstay.kube.values import JsonObject
from backstay.sources.key_text import hex_lines

HIDDEN = "(a Secret: its value is hidden)"
_PREVIEW = 80
_MOST_BYTES = 1 << 20
"""A page shows only this many bytes of a value; the download has the whole value."""


class Value(NamedTuple):
    """A value as lines. `form` is `JSON`, `text`, `binary` or `hidden`."""

    form: str
    lines: list[str]
    is_cut: bool = False


def value_of(item: KeyValue, objects: Objects, *, show_secrets: bool, form: str = "") -> Value:
    """The value of a key. `form` is `text`, `hex`, or empty for the most readable form. The value of a Secret is hidden."""
    obj = objects.decode(item)
    if not show_secrets and redact(obj) is not obj:
        return Value("hidden", [HIDDEN])
    data, is_cut = item.value[:_MOST_BYTES], len(item.value) > _MOST_BYTES
    if form == "hex":
        return Value("binary", hex_lines(data), is_cut)
    if form != "text" and obj.json is not None:  # objects of Kubernetes, which are often stored as protobuf
        return Value("JSON", _indented(obj.json))
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return Value("binary", hex_lines(data), is_cut)
    if form != "text" and text[:1] in "{[" and not is_cut:
        try:
            return Value("JSON", _indented(json.loads(text, parse_float=_exact)))
        except ValueError, RecursionError:
            pass
    return Value("text", text.split("\n"), is_cut)


def preview(item: KeyValue, objects: Objects, *, show_secrets: bool) -> str:
    """The beginning of a value on one line; for an object of Kubernetes, its kind and version."""
    obj = objects.decode(item)
    if not show_secrets and redact(obj) is not obj:
        return HIDDEN
    if obj.identity.resource and obj.json is not None:
        return f"{obj.json.get('kind', '')} ({obj.json.get('apiVersion', '')})"
    text = " ".join(item.value[: 4 * _PREVIEW].decode("utf-8", "backslashreplace").split())
    return text if len(text) <= _PREVIEW else f"{text[:_PREVIEW]}…"


def is_secret(item: KeyValue, objects: Objects) -> bool:
    """Whether the value of a key is hidden."""
    obj = objects.decode(item)
    return redact(obj) is not obj


def decoded_data(item: JsonObject) -> list[tuple[str, list[str]]]:
    """The name and the lines of each value in a Secret, decoded from base64. Values that are not text are left out."""
    found = []
    for name, value in mapping(item, "data").items():
        with suppress(ValueError):
            found.append((name, base64.b64decode(str(value), validate=True).decode().split("\n")))
    return found


def _exact(text: str) -> float:
    """The number in `text`. Raises `ValueError` if the page would write it in another way, such as 1.1 for 1.10."""
    value = float(text)
    if repr(value) != text:
        raise ValueError(text)
    return value


def _indented(value: object) -> list[str]:
    return json.dumps(value, indent=2, ensure_ascii=False).split("\n")
