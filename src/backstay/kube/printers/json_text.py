"""Format JSON as `kubectl get -o json` does, with sorted keys, four-space indentation, and Go's string escapes and
number formats.
"""

import math
from json.encoder import encode_basestring
from typing import Any

# Go's JSON encoder escapes the first five characters. The rest are terminal control characters, which JSON would
# otherwise leave unescaped.
_ESCAPES = {
    ord(char): f"\\u{ord(char):04x}" for char in ("<", ">", "&", "\u2028", "\u2029", *map(chr, range(0x7F, 0xA0)))
}
_INDENT = "    "


def json_of(value: Any) -> str:
    """Format a JSON value with indentation and without a trailing newline."""
    return "".join(_write(value, "\n", _INDENT, ": ", []))


def compact_json(value: Any) -> str:
    """Format `value` as compact single-line JSON, which is how JSONPath templates print maps and lists."""
    return "".join(_write(value, "", "", ":", []))


def number_text(value: float) -> str:
    """Format a number as Go's JSON encoder does, such as `1`, `0.5`, `1e-7` or `1e+21`.

    Integers outside the int64 range are converted to floats. Integers that are too large for a float are printed
    unchanged and infinity is printed as `null`, although the API server accepts neither.
    """
    value = _as_go_holds(value)
    if isinstance(value, int):
        return str(value)
    if not math.isfinite(value):
        return "null"
    if value == 0:
        return "-0" if str(value).startswith("-") else "0"
    sign, digits, exponent = _parts(value)
    if not -6 <= exponent < 21:
        return f"{sign}{digits[0]}{'.' if digits[1:] else ''}{digits[1:]}e{'-' if exponent < 0 else '+'}{abs(exponent)}"
    if exponent < 0:
        return f"{sign}0.{'0' * (-exponent - 1)}{digits}"
    whole = digits[: exponent + 1].ljust(exponent + 1, "0")
    return f"{sign}{whole}{'.' if digits[exponent + 1 :] else ''}{digits[exponent + 1 :]}"


def shortest_text(value: float) -> str:
    """Format a number as Go's `%v` does.

    Floats, and integers outside the int64 range, use exponent notation if their magnitude is below 1e-4 or at least
    1e6.
    """
    value = _as_go_holds(value)
    if isinstance(value, int):
        return str(value)
    if value == 0:
        return number_text(value)
    sign, digits, exponent = _parts(value)
    if -4 <= exponent < 6:
        return number_text(value)
    return f"{sign}{digits[0]}{'.' if digits[1:] else ''}{digits[1:]}e{'-' if exponent < 0 else '+'}{abs(exponent):02d}"


def _as_go_holds(value: float) -> float:
    """Convert integers outside int64 to floats, unless they are too large even for a float."""
    is_held = not isinstance(value, int) or -(1 << 63) <= value < 1 << 63 or value.bit_length() > 1023
    return value if is_held else float(value)


def _parts(value: float) -> tuple[str, str, int]:
    """Return the sign of `value`, its shortest round-trip digits, and the decimal exponent of the first digit."""
    mantissa, _, power = repr(abs(value)).partition("e")
    whole, _, fraction = mantissa.partition(".")
    exponent = int(power or 0) + len(whole) - 1
    digits = whole + fraction
    bare = digits.lstrip("0")
    return "-" if value < 0 else "", bare.rstrip("0") or "0", exponent - (len(digits) - len(bare))


def _write(value: Any, line: str, indent: str, colon: str, parts: list[str]) -> list[str]:
    """Append the JSON text of `value` to `parts`.

    `line` is the newline and indentation of the enclosing value, or an empty string for single-line output.
    """
    if isinstance(value, str):
        parts.append(_text(value))
    elif isinstance(value, dict) and value:
        inner, before = line + indent, "{"
        for name in sorted(value):
            parts += (before, inner, _text(name), colon)
            _write(value[name], inner, indent, colon, parts)
            before = ","
        parts += (line, "}")
    elif isinstance(value, list) and value:
        inner, before = line + indent, "["
        for element in value:
            parts += (before, inner)
            _write(element, inner, indent, colon, parts)
            before = ","
        parts += (line, "]")
    else:
        parts.append(_plain(value))
    return parts


def _plain(value: Any) -> str:
    if value is None:
        return "null"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, int | float):
        return number_text(value)
    return "{}" if isinstance(value, dict) else "[]"


def _text(text: str) -> str:
    return encode_basestring(text).translate(_ESCAPES)
