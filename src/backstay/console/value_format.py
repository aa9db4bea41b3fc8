"""Formats etcd values for display as indented JSON, plain text or a hex dump."""

import base64
import json
import re
from contextlib import suppress
from typing import NamedTuple

from backstay.formats.mvcc import KeyValue
from backstay.kube.objects import Objects
from backstay.kube.redaction import redact
from backstay.kube.safe_access import mapping
from backstay.kube.values import JsonObject
from backstay.sources.key_text import hex_lines

HIDDEN = "(Secret value hidden)"
_PREVIEW = 80
MOST_LINES = 5000
_MOST_CHARACTERS = 1 << 20
"""The maximum number of characters displayed. Longer values are truncated because browsers render them slowly, but
downloads contain the whole value.
"""
_DEEPEST_INDENT = 40
_JSON_TOKEN = re.compile(r'"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}\[\],:]|[^\s{}\[\],:"]+')


class Value(NamedTuple):
    """A value split into lines for display. `form` is `JSON`, `text`, `binary` or `hidden`."""

    form: str
    lines: list[str]
    is_cut: bool = False


def value_of(item: KeyValue, objects: Objects, *, show_secrets: bool, form: str = "") -> Value:
    """Format a key's value for display. `form` is `text`, `hex`, or empty to select the most readable format. Secret
    values are hidden unless `show_secrets` is true.
    """
    obj = objects.decode(item)
    if not show_secrets and redact(obj) is not obj:
        return Value("hidden", [HIDDEN])
    if form == "hex":
        return Value("binary", hex_lines(item.value))
    try:
        text = item.value.decode()
    except UnicodeDecodeError:
        text = None
    if form != "text" and text is not None and _is_json(text):
        return Value("JSON", _indented(text))
    # The value is a Kubernetes object that is stored as protobuf or encrypted.
    if form != "text" and obj.json is not None:
        return Value("JSON", json.dumps(obj.json, indent=2, ensure_ascii=False).split("\n"))
    return Value("binary", hex_lines(item.value)) if text is None else Value("text", text.split("\n"))


def shortened(value: Value) -> Value:
    """Truncate `value` to the number of lines and characters that a page displays."""
    lines: list[str] = []
    room = _MOST_CHARACTERS
    for line in value.lines[:MOST_LINES]:
        lines.append(line[:room])
        room -= len(line)
        if room < 0:
            break
    return Value(value.form, lines, is_cut=lines != value.lines)


def preview(item: KeyValue, objects: Objects, *, show_secrets: bool) -> str:
    """Return a one-line preview of a value. For a Kubernetes object that is not redacted, the preview is its kind and
    API version.
    """
    obj = objects.decode(item)
    if not show_secrets and redact(obj) is not obj:
        return HIDDEN
    if obj.identity.resource and obj.json is not None:
        return f"{obj.json.get('kind', '')} ({obj.json.get('apiVersion', '')})"
    text = " ".join(item.value[: 4 * _PREVIEW].decode("utf-8", "backslashreplace").split())
    return text if len(text) <= _PREVIEW else f"{text[:_PREVIEW]}…"


def is_secret(item: KeyValue, objects: Objects) -> bool:
    """Check whether a key's value contains secret data that must be redacted."""
    obj = objects.decode(item)
    return redact(obj) is not obj


def decoded_data(item: JsonObject) -> list[tuple[str, list[str]]]:
    """Return the name and base64-decoded lines of each value in a Secret, skipping values that are not text."""
    found = []
    for name, value in mapping(item, "data").items():
        with suppress(ValueError):
            found.append((name, base64.b64decode(str(value), validate=True).decode().split("\n")))
    return found


def _is_json(text: str) -> bool:
    if len(text) > _MOST_CHARACTERS or not text.lstrip().startswith(("{", "[")):
        return False
    try:
        json.loads(text, parse_int=str)
    except ValueError, RecursionError:
        return False
    return True


def _indented(text: str) -> list[str]:
    """Indent valid JSON by changing only the whitespace between tokens, so that numbers, escapes and duplicate keys are
    preserved.
    """
    lines, depth = [""], 0
    for token in _JSON_TOKEN.findall(text):
        if token in ("}", "]"):
            depth -= 1
            lines.append("  " * min(depth, _DEEPEST_INDENT))
        lines[-1] += ": " if token == ":" else token if token[0] == '"' else "".join(token.split())
        if token in ("{", "["):
            depth += 1
        if token in ("{", "[", ","):
            lines.append("  " * min(depth, _DEEPEST_INDENT))
    return lines
