"""Produce YAML that matches the output of `kubectl get -o yaml` byte for byte.

Keys are sorted in natural order (`port-2` before `port-10`), lists are not indented under their key, long strings are
folded after column 80, and numbers use Go's format:

    metadata:
      finalizers:
      - kubernetes
      name: web

There are two exceptions, in which kubectl's output would change the data. This module quotes the key `<<`, and it
preserves U+0085, which kubectl replaces with a space. U+0085 occurs in text that was converted from other encodings.
"""

import functools
import re
from collections.abc import Iterable, Sequence
from itertools import batched, repeat
from typing import Any

from backstay.kube.printers.json_text import number_text, shortest_text
from backstay.kube.printers.yaml_scalars import Style, choose, escaped, is_break, is_short_key

_WIDTH = 80
_INDENT = 2
_STEP = " " * _INDENT
_AFTER_LONG_KEY = ": "
"""The text that precedes a value whose key is written on a separate line with the `?` indicator."""
_CACHED_KEYS = 64
"""The maximum size of a mapping whose sorted and formatted keys are cached. Caching is effective because objects of the
same kind have the same keys.
"""
_SINGLE_SPACE = re.compile("(?<=[^ ]) (?=[^ ])")
_FIRST_SPACE = re.compile("(?<=[^ ]) (?=.)")
_UNICODE_BREAKS = re.compile("([\u2028\u2029]+)")


def yaml_of(value: Any) -> str:
    """Format a JSON value as YAML, with a trailing newline."""
    if not isinstance(value, dict | list) or not value:
        return _leaf(value, 0, "")
    parts: list[str] = []
    _write_collection(value, "", "", parts)
    return "".join(parts)


def _write_collection(value: dict[str, Any] | list[Any], start: str, indent: str, parts: list[str]) -> None:
    """Append the lines of a non-empty mapping or list to `parts`. The first line is prefixed with `start` instead of
    `indent`.

    Each nesting level uses only one stack frame, so that deeply nested values can be written.
    """
    entries: Iterable[tuple[Any, str]]
    if isinstance(value, list):
        entries = zip(range(len(value)), repeat("- "))
    else:
        entries = _cached_labels(tuple(value)) if len(value) <= _CACHED_KEYS else _labels(tuple(value))
    for key, label in entries:
        element = value[key]  # type: ignore[index] # `key` is an index if `value` is a list
        if label == _AFTER_LONG_KEY:
            parts += (start, "? ", _string(key, len(indent) + _INDENT, indent))
            start = indent
        if not isinstance(element, (dict, list)) or not element:
            parts += (start, label, _leaf(element, len(indent) + len(label), indent))
        elif len(label) == _INDENT:  # After `- ` or `: `, a nested collection starts on the same line.
            _write_collection(element, start + label, indent + _STEP, parts)
        else:
            inner = indent if isinstance(element, list) else indent + _STEP
            _write_collection(element, f"{start}{label[:-1]}\n{inner}", inner, parts)
        start = indent


def _labels(keys: Sequence[str]) -> list[tuple[str, str]]:
    """Sort the keys and pair each with its formatted label, such as `name: `."""
    return [(key, _label(key)) for key in sorted(keys, key=_natural)]


_cached_labels = functools.lru_cache(maxsize=2048)(_labels)


@functools.lru_cache(maxsize=4096)
def _label(key: str) -> str:
    return f"{_on_one_line(key, choose(key, is_key=True))}: " if is_short_key(key) else _AFTER_LONG_KEY


def _leaf(value: Any, column: int, indent: str) -> str:
    """Format a scalar or empty collection that starts at `column`, including the trailing newline."""
    if not isinstance(value, str):
        return f"{_literal(value)}\n"
    if len(value) <= _WIDTH and " " not in value and value.isprintable():
        return _word(value)
    return _string(value, column, indent)


@functools.lru_cache(maxsize=4096)
def _word(text: str) -> str:
    """Format a string that cannot be folded. The result can be cached because it does not depend on the position."""
    return _string(text, 0, "")


def _string(text: str, column: int, indent: str) -> str:
    """Format a string that starts at `column` in a collection indented by `indent`, including the trailing newline."""
    style = choose(text, is_key=False)
    indent += _STEP
    if style is Style.LITERAL:
        lines = [
            indent + line if len(line) > 1 or not is_break(line) else line for line in text.splitlines(keepends=True)
        ]
        return f"|{_hints(text)}\n{''.join(lines)}{'' if is_break(text[-1]) else '\n'}"
    if style is Style.DOUBLE:
        return f'"{_folded(escaped(text), column + 1, indent, _FIRST_SPACE)}"\n'
    if style is Style.PLAIN:
        return f"{_folded(text, column, indent, _SINGLE_SPACE)}\n"
    first, *rest = _UNICODE_BREAKS.split(text.replace("'", "''"))
    parts = [_folded(first, column + 1, indent, _SINGLE_SPACE)]
    for breaks, line in batched(rest, 2, strict=True):
        parts += (breaks, indent if line else "", _folded(line, len(indent), indent, _SINGLE_SPACE))
    return f"'{''.join(parts)}'\n"


def _on_one_line(text: str, style: Style) -> str:
    if style is Style.DOUBLE:
        return f'"{escaped(text)}"'
    return text if style is Style.PLAIN else "'" + text.replace("'", "''") + "'"


def _folded(text: str, column: int, indent: str, foldable: re.Pattern[str]) -> str:
    """Wrap `text`, which starts at `column`, by breaking each line at the first `foldable` space past the maximum width."""
    parts: list[str] = []
    start = 0
    while True:
        space = foldable.search(text, start + max(0, _WIDTH + 1 - column))
        if space is None:
            return "".join(parts) + text[start:]
        # Escape a leading space on the continuation line with a backslash so that it is preserved.
        margin = indent + "\\" if text[space.end()] == " " else indent
        parts += (text[start : space.start()], "\n", margin)
        start = space.end()
        column = len(margin)


def _hints(text: str) -> str:
    """Return the indentation and chomping indicators that follow `|` in a literal block scalar."""
    indent = str(_INDENT) if text[0] == " " or is_break(text[0]) else ""
    if not is_break(text[-1]):
        return indent + "-"
    return indent + ("+" if len(text) == 1 or is_break(text[-2]) else "")


def _literal(value: Any) -> str:
    if isinstance(value, (dict, list)):
        return "{}" if isinstance(value, dict) else "[]"
    if value is None:
        return "null"
    if isinstance(value, bool):
        return "true" if value else "false"
    text = number_text(value)
    if text == "null" or (isinstance(value, int) and value.bit_length() > 1023):
        return text
    if "." not in text and "e" not in text and -(1 << 63) <= int(text) < 1 << 64:
        return "0" if text == "-0" else text
    return shortest_text(float(text))


def _compare(left: str, right: str) -> int:
    """Compare two keys in natural order. Digit sequences are compared numerically, and letters sort after other characters."""
    for index, (one, other) in enumerate(zip(left, right, strict=False)):
        if one == other:
            continue
        if one.isalpha() or other.isalpha():
            if one.isalpha() and other.isalpha():
                return -1 if one < other else 1
            return -1 if other.isalpha() else 1
        first, first_end = _number(left, index)
        second, second_end = _number(right, index)
        if "0" in (one, other) and _follows_digit(left, index):
            # These digits continue a number that began earlier, so their leading zeros are significant and the longer
            # run of digits is the greater number.
            first += 10 ** (first_end - index)
            second += 10 ** (second_end - index)
        for this, that in ((first, second), (first_end, second_end)):
            if this != that:
                return -1 if this < that else 1
        return -1 if one < other else 1
    return len(left) - len(right)


def _number(text: str, start: int) -> tuple[int, int]:
    end = start
    # Limit the number of digits to bound the cost. Real keys do not contain numbers this long.
    while end < len(text) and text[end].isdecimal() and end - start < 400:
        end += 1
    return (int(text[start:end]) if end > start else 0), end


def _follows_digit(text: str, index: int) -> bool:
    index -= 1
    while index >= 0 and text[index].isdecimal():
        if text[index] != "0":
            return True
        index -= 1
    return False


_natural = functools.cmp_to_key(_compare)
