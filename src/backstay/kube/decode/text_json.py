"""Parses JSON as stored by the API server, treating the input as untrusted. Integers stay exact, and Python's
non-standard extensions are rejected.

Three cases need special handling. Python's parser accepts NaN, accepts lone surrogates, and raises a plain `ValueError`
for numbers with thousands of digits.
"""

import json
import re
from typing import Any, NoReturn

from backstay.errors import FormatError
lazy from backstay.formats.size_limits import MAX_DEPTH, MOST_VALUES, has_too_many_values

_SURROGATE = re.compile("[\ud800-\udfff]")
_SURROGATE_ESCAPE = re.compile(r"\\u[dD][89a-fA-F]")


def decode(data: bytes) -> Any:
    """Parse `data` as JSON, replacing invalid UTF-8 with U+FFFD. Raises `FormatError`."""
    if has_too_many_values(data, MOST_VALUES):
        raise FormatError("JSON is too large", offset=0, why=f"more than {MOST_VALUES:,} values")
    try:
        text = data.decode("utf-8")
    except UnicodeDecodeError:
        text = data.decode("utf-8", "replace")
    try:
        value = json.loads(text, parse_constant=_refuse)
    except json.JSONDecodeError as problem:
        raise FormatError("JSON is malformed", offset=problem.pos, why=problem.msg) from problem
    except RecursionError as problem:
        raise FormatError("JSON is nested too deeply", offset=0) from problem
    except ValueError as problem:
        raise FormatError("the JSON contains an invalid number", offset=0, why=str(problem)) from problem
    if text.count("{") + text.count("[") > MAX_DEPTH and _is_too_deep(value):
        raise FormatError("JSON is nested too deeply", offset=0, why=f"more than {MAX_DEPTH} levels")
    # In valid UTF-8, a lone surrogate can only appear as an escape sequence.
    return _without_surrogates(value) if _SURROGATE_ESCAPE.search(text) else value


def _is_too_deep(value: Any) -> bool:
    level = [value]
    for _ in range(MAX_DEPTH):
        below: list[Any] = []
        for node in level:
            if isinstance(node, dict):
                below += (inner for inner in node.values() if isinstance(inner, dict | list))
            elif isinstance(node, list):
                below += (inner for inner in node if isinstance(inner, dict | list))
        if not below:
            return False
        level = below
    return True


def _refuse(name: str) -> NoReturn:
    raise ValueError(name)


def _without_surrogates(value: Any) -> Any:
    """Replace each lone surrogate in `value` with U+FFFD, because surrogates cannot be encoded as UTF-8."""
    try:
        return _replaced(value)
    except RecursionError as problem:
        raise FormatError("JSON is nested too deeply", offset=0) from problem


def _replaced(value: Any) -> Any:
    if isinstance(value, str):
        return _SURROGATE.sub("\ufffd", value)
    if isinstance(value, list):
        return [_replaced(element) for element in value]
    if isinstance(value, dict):
        return {_replaced(name): _replaced(element) for name, element in value.items()}
    return value
