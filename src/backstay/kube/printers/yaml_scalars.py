r"""Choose the YAML scalar style for a string: plain, quoted or literal block.

Most rules match the Go library that kubectl uses, which follows YAML 1.1 with some deviations. A string is left
unquoted only if it would be parsed back as the same string, so strings that look like a number, time, boolean or null
are quoted:

    nginx    "true"    "1e3"    "12:30:45"    'a: '    "tab\t"    |-
                                                                    two
                                                                    lines

`preferred` picks a style based on how the string would be parsed, and `Possible` lists the styles its characters allow.
"""

import calendar
import re
from enum import Enum
from typing import NamedTuple

_WORDS = frozenset(
    [
        "y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON", "n", "N", "no", "No", "NO", "false",
        "False", "FALSE", "off", "Off", "OFF", "~", "null", "Null", "NULL", ".nan", ".NaN", ".NAN", ".inf", ".Inf",
        ".INF", "+.inf", "+.Inf", "+.INF", "-.inf", "-.Inf", "-.INF",
    ]
)  # fmt: skip
_INTEGER = re.compile(r"[-+]?(0[xX][0-9a-fA-F]+|0[bB][01]+|0[oO]?[0-7]+|0|[1-9][0-9]*)")
_FLOAT = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?")
_DOT_FLOAT = re.compile(r"\.[0-9]+([eE][-+]?[0-9]+)?")
_BASE_60 = re.compile(r"[-+]?[0-9][0-9_]*(?::[0-5]?[0-9])+(?:\.[0-9_]*)?")
_TIME = re.compile(
    r"(\d{4})-(\d{1,2})-(\d{1,2})"
    r"(?:(?:([Tt])|( ))(\d{1,2}):(\d{1,2}):(\d{1,2})(?:[.,]\d+)?(Z|[-+](\d\d):(\d\d))?)?"
)
_NEXT_LINE, _MERGE = "\x85", "<<"
_BREAKS = "\r\n\x85\u2028\u2029"
_PRINTABLE = "\n\x20-\x7e\xa0-\ud7ff\ue000-\ufefe\uff00-\ufffd"
_UNPRINTABLE = re.compile(f"[^{_PRINTABLE}]")
_PRINTABLE_ASCII = bytes(code for code in range(128) if not _UNPRINTABLE.match(chr(code)))
_NEEDS_ESCAPE = re.compile(f'[^{_PRINTABLE}]|[{_BREAKS}"\\\\]')
_STARTS = frozenset(" #,[]{}&*!|>'\"%@`")
_BYTE_ORDER_MARK = "\ufeff"
_ESCAPES = {
    "\0": "0", "\a": "a", "\b": "b", "\t": "t", "\n": "n", "\v": "v", "\f": "f", "\r": "r", "\x1b": "e",
    '"': '"', "\\": "\\", "\x85": "N", "\xa0": "_", "\u2028": "L", "\u2029": "P",
}  # fmt: skip


class Style(Enum):
    """A YAML scalar style."""

    PLAIN = "plain"
    SINGLE = "single"
    DOUBLE = "double"
    LITERAL = "literal"


class Possible(NamedTuple):
    """The YAML scalar styles that can represent a given string."""

    plain: bool
    single: bool
    block: bool
    multiline: bool


def is_break(character: str) -> bool:
    """Check whether the character is a line break in YAML 1.1."""
    return character in _BREAKS


def choose(text: str, *, is_key: bool) -> Style:
    """Choose the scalar style for `text`. Set `is_key` if `text` is a mapping key on the same line as its value."""
    if _NEXT_LINE in text or (is_key and text == _MERGE):
        return Style.DOUBLE  # kubectl leaves these strings unquoted, which changes their meaning.
    possible = _possible(text)
    style = preferred(text)
    if is_key and possible.multiline:
        return Style.DOUBLE
    if style is Style.PLAIN and (not possible.plain or (not text and is_key)):
        style = Style.SINGLE
    if style is Style.SINGLE and not possible.single:
        style = Style.DOUBLE
    if style is Style.LITERAL and (not possible.block or is_key):
        style = Style.DOUBLE
    return style


def is_short_key(text: str) -> bool:
    """Check whether `text` can be written as a simple `key:`. Long and multi-line keys require the explicit `?` indicator."""
    return len(text.encode("utf-8", "replace")) <= 128 and not _possible(text).multiline


def preferred(text: str) -> Style:
    """Return the preferred style for `text`, without checking whether its characters allow that style."""
    if "\n" in text:
        return Style.LITERAL
    return Style.DOUBLE if _has_other_meaning(text) else Style.PLAIN


def escaped(text: str) -> str:
    """Escape `text` for use in a double-quoted YAML string."""
    # Match the Go YAML library, which escapes every character if the string starts with a byte order mark.
    if text.startswith(_BYTE_ORDER_MARK):
        return "".join(map(_escape, text))
    return _NEEDS_ESCAPE.sub(lambda found: _escape(found[0]), text)


def _escape(character: str) -> str:
    short = _ESCAPES.get(character)
    if short is not None:
        return f"\\{short}"
    code = ord(character)
    if code <= 0xFF:
        return f"\\x{code:02X}"
    return f"\\u{code:04X}" if code <= 0xFFFF else f"\\U{code:08X}"


def _has_other_meaning(text: str) -> bool:
    """Check whether `text` would be parsed as a type other than a string if it were unquoted."""
    if not text or text in _WORDS:
        return True
    first = text[0]
    if first == ".":
        return _DOT_FLOAT.fullmatch(text) is not None
    if not ("0" <= first <= "9" or first in "+-"):
        return False
    if _is_time(text) or _BASE_60.fullmatch(text):
        return True
    bare = text.replace("_", "")
    return _INTEGER.fullmatch(bare) is not None or _FLOAT.fullmatch(bare) is not None


def _is_time(text: str) -> bool:
    found = _TIME.fullmatch(text)
    if found is None or not text.isascii():
        return False
    year, month, day, letter, blank, hour, minute, second, zone, zone_hour, zone_minute = found.groups()
    if not 1 <= int(month) <= 12 or not 1 <= int(day) <= _days(int(year), int(month)):
        return False
    if hour is None:
        return True
    if int(hour) > 23 or int(minute) > 59 or int(second) > 59 or (letter is None) != (zone is None):
        return False
    return blank is not None or zone == "Z" or (int(zone_hour) <= 24 and int(zone_minute) < 60)


def _days(year: int, month: int) -> int:
    return calendar.monthrange(year or 2000, month)[1]


def _possible(text: str) -> Possible:
    """Return the styles that libyaml allows for `text` in a block context."""
    if not text:
        return Possible(plain=True, single=True, block=False, multiline=False)
    breaks = [character for character in _BREAKS if character in text]
    if not _is_printable(text):
        return Possible(plain=False, single=False, block=False, multiline=bool(breaks))
    if not breaks:
        return Possible(plain=not _has_indicator(text), single=True, block=text[-1] != " ", multiline=False)
    space_before_break = any(f" {character}" in text for character in breaks)
    space_after_break = any(f"{character} " in text for character in breaks)
    return Possible(
        plain=False,
        single=not space_before_break and not space_after_break,
        block=not space_before_break and text[-1] != " ",
        multiline=True,
    )


def _is_printable(text: str) -> bool:
    if text.isascii():  # This ASCII fast path is ten times faster than the regular expression.
        return not text.encode().translate(None, _PRINTABLE_ASCII)
    return _UNPRINTABLE.search(text) is None


def _has_indicator(line: str) -> bool:
    """Check whether YAML would read a part of `line` as syntax, or strip spaces from it, if it were written without quotes."""
    return (
        line[0] in _STARTS
        or line[-1] in " :"
        or line in ("?", "-")
        or line.startswith(("---", "...", "? ", "- "))
        or ": " in line
        or " #" in line
    )
