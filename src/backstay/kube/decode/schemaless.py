"""Decodes protobuf without a schema. Fields are keyed by number, and the type of each value is guessed from its bytes.

    {"1": {"1": "web", "3": "default"}, "2": "text", "3": 5, "7": ["a", "b"], "9": {"base64": "AAEC"}}

Printable UTF-8 is shown as text unless it looks like a message. Other bytes are shown as a nested message if they parse
as one, or otherwise as base64. Because this is a heuristic, objects decoded this way are labelled accordingly.
"""

import base64
from typing import Any

from backstay.errors import FormatError
from backstay.formats import protowire

MAX_DEPTH = 24
FIELD_LIMIT = 50_000
"""The maximum number of fields shown for one value. Any further fields are replaced by a `truncated` entry."""


def fields_by_number(data: bytes, start: int = 0, end: int | None = None) -> dict[str, Any]:
    """Decode the fields in `data[start:end]`, keyed by field number, with repeated fields as lists.

    If the input is corrupt, the remaining bytes are replaced by a `damaged` entry.
    """
    return _Reader().message(data[start:end], 0)


class _Reader:
    def __init__(self) -> None:
        self._left = FIELD_LIMIT

    def message(self, data: bytes, depth: int) -> dict[str, Any]:
        found: dict[str, Any] = {}
        repeated: set[str] = set()
        try:
            for number, _, value in protowire.read_fields(data):
                self._left -= 1
                if self._left < 0:
                    found["truncated"] = f"more than {FIELD_LIMIT} fields"
                    break
                name, shown = str(number), self._value(value, depth)
                if name not in found:
                    found[name] = shown
                elif name in repeated:
                    found[name].append(shown)
                else:
                    repeated.add(name)
                    found[name] = [found[name], shown]
        except FormatError as problem:
            found["damaged"] = f"{problem.what} at offset {problem.offset}"
        return found

    def _value(self, value: int | bytes, depth: int) -> Any:
        if isinstance(value, int):
            return protowire.signed64(value)
        if not value:
            return ""
        text = _text(value)
        if text is not None and not _begins_like_a_message(value):
            return text
        if depth < MAX_DEPTH and self._left > 0 and _parses(value):
            return self.message(value, depth + 1)
        return text if text is not None else {"base64": base64.standard_b64encode(value).decode("ascii")}


def _text(value: bytes) -> str | None:
    try:
        text = value.decode("utf-8")
    except UnicodeDecodeError:
        return None
    return text if all(char.isprintable() or char in "\n\r\t" for char in text) else None


def _begins_like_a_message(value: bytes) -> bool:
    """Check whether printable bytes could also be a protobuf message. The two can be confused because the tag of field
    1 is the same byte as a newline.
    """
    return value[0] == 0x0A and len(value) > 1 and value[1] < 0x20


def _parses(value: bytes) -> bool:
    """Check whether `value` is a plausible protobuf message. Nested messages are not checked."""
    try:
        for number, _, _ in protowire.read_fields(value):
            if number > 0xFFFF:
                return False
    except FormatError:
        return False
    return True
