"""Evaluate a JSONPath template against an object and format the results."""

import operator
from collections.abc import Callable, Iterator
from typing import Any

from backstay.errors import FormatError
from backstay.kube.printers.json_text import compact_json, json_of, shortest_text
from backstay.kube.printers.jsonpath.nodes import (
    Constant,
    Field,
    Filter,
    Node,
    Part,
    Path,
    Range,
    Recursive,
    Slice,
    Union,
    Wildcard,
)

_COMPARE: dict[str, Callable[[Any, Any], bool]] = {
    "==": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}


class Template:
    """A parsed JSONPath template, as returned by `read_template`."""

    def __init__(self, parts: tuple[Part, ...]) -> None:
        self.parts = parts

    def find(self, value: Any) -> list[list[Any]]:
        """Return the matches in `value` for each part of the template, in order. Raise `FormatError` if evaluation fails."""
        return list(_found(self.parts, value))

    def print(self, value: Any) -> str:
        """Return the output of `kubectl -o jsonpath` for `value`, without a trailing newline."""
        return "".join(" ".join(value_text(result) for result in found) for found in self.find(value))

    def print_json(self, value: Any) -> str:
        """Return the output of `kubectl -o jsonpath-as-json`, which is one JSON list of results for each part of the template."""
        return "".join(json_of(found) + "\n" for found in self.find(value))


def value_text(value: Any) -> str:
    """Format a value for JSONPath output. Strings are unquoted, and maps and lists are printed as JSON."""
    if isinstance(value, str):
        return value
    if value is None:
        return "null"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, int | float):
        return shortest_text(value)
    return compact_json(value)


def go_text(value: Any) -> str:
    """Format a value for a table cell in Go's default format, such as `map[a:1]`, `[x y]` or `<nil>`."""
    if value is None:
        return "<nil>"
    if isinstance(value, dict):
        return "map[" + " ".join(f"{name}:{go_text(value[name])}" for name in sorted(value)) + "]"
    if isinstance(value, list):
        return "[" + " ".join(go_text(element) for element in value) + "]"
    return value_text(value)


def _found(parts: tuple[Part, ...], value: Any) -> Iterator[list[Any]]:
    for part in parts:
        if isinstance(part, Range):
            for result in walk(part.path, [value]):
                yield from _found(part.body, result)
        else:
            yield walk(part, [value])


def walk(path: Path, values: list[Any]) -> list[Any]:
    """Evaluate `path` against each of `values` and return the matches. Raise `FormatError` if evaluation fails."""
    for node in path.nodes:
        values = _apply(node, values)
    return values


def _apply(node: Node, values: list[Any]) -> list[Any]:
    if isinstance(node, Field):
        return [value[node.name] for value in values if isinstance(value, dict) and node.name in value]
    if isinstance(node, Constant):
        # A string constant is printed once. A number or boolean is printed once for each value that the path has
        # matched so far.
        return [node.value] if isinstance(node.value, str) else [node.value] * len(values)
    if isinstance(node, Wildcard):
        return [child for value in values for child in _children(value)]
    if isinstance(node, Recursive):
        return list(_descendants(values))
    if isinstance(node, Slice):
        return [child for value in values if value is not None for child in _sliced(node, value)]
    if isinstance(node, Union):
        return [child for path in node.paths for child in walk(path, values)]
    return [child for value in values for child in _fitting(node, value)]


def _children(value: Any) -> list[Any]:
    if isinstance(value, dict):
        return [value[name] for name in sorted(value)]
    return value if isinstance(value, list) else []


def _descendants(values: list[Any]) -> Iterator[Any]:
    waiting = list(reversed(values))
    while waiting:
        value = waiting.pop()
        children = _children(value)
        # Recursive descent (`..`) does not match numbers, booleans or empty values.
        if children or (isinstance(value, str) and value):
            yield value
        waiting += reversed(children)


def _sliced(node: Slice, value: Any) -> list[Any]:
    if not isinstance(value, list):
        raise FormatError(f"JSONPath: {_kind(value)} is not a list", offset=0)
    length = len(value)
    start = node.start or 0
    start += length if start < 0 else 0
    stop = start + 1 if node.is_one else node.stop
    stop = length if stop is None else stop + (length if stop < 0 else 0)
    if start == stop:
        return []
    if not 0 <= start < length:
        raise FormatError(f"JSONPath: array index out of bounds: index {start}, length {length}", offset=0)
    if not 0 <= stop <= length:
        raise FormatError(f"JSONPath: array index out of bounds: index {stop - 1}, length {length}", offset=0)
    if start > stop:
        raise FormatError(f"JSONPath: starting index {start} is greater than ending index {stop}", offset=0)
    if node.step is not None and node.step <= 0:
        raise FormatError("JSONPath: step must be > 0", offset=0)
    return value[start : stop : node.step or 1]


def _fitting(node: Filter, value: Any) -> Iterator[Any]:
    if not isinstance(value, list):
        raise FormatError(f"JSONPath: {_kind(value)} is not a list and cannot be filtered", offset=0)
    for element in value:
        if not node.operator:
            if _has(node.left, element):
                yield element
            continue
        lefts, rights = walk(node.left, [element]), walk(node.right, [element])
        if len(lefts) > 1 or len(rights) > 1:
            raise FormatError("JSONPath: can only compare one element at a time", offset=0)
        if lefts and rights and _compares(node.operator, lefts[0], rights[0]):
            yield element


def _has(path: Path, value: Any) -> bool:
    try:
        return bool(walk(path, [value]))
    except FormatError:
        return False


def _compares(sign: str, left: Any, right: Any) -> bool:
    if type(left) is not type(right) or isinstance(left, dict | list) or left is None:
        raise FormatError(f"JSONPath: {_kind(left)} and {_kind(right)} cannot be compared", offset=0)
    if isinstance(left, bool) and sign not in ("==", "!="):
        raise FormatError("JSONPath: booleans can only be compared with == and !=", offset=0)
    return _COMPARE[sign](left, right)


def _kind(value: Any) -> str:
    names = {dict: "a map", list: "a list", str: "text", bool: "a boolean", int: "an integer", float: "a number"}
    return names.get(type(value), "null")
