"""Align table columns as kubectl does, with three spaces of padding and a minimum width of six characters."""

import re
from collections.abc import Sequence

_GAP = 3
_LEAST = 6
_WIDEST = 1024
"""The maximum cell length that affects a column's width. A longer cell shifts only the rest of its own row."""


class Widths:
    """The column widths of a table, computed incrementally from its rows."""

    def __init__(self) -> None:
        self._longest: list[int] = []

    def learn(self, row: Sequence[str]) -> None:
        """Widen the columns to fit `row`. All rows must have the same number of cells."""
        pairs = zip(self._longest or [0] * len(row), map(len, row), strict=True)
        self._longest = [min(max(pair), _WIDEST) for pair in pairs]

    def line(self, row: Sequence[str]) -> str:
        """Format a row as a padded line with a trailing newline. The last column is not padded."""
        cells = zip(row[:-1], self._longest[:-1], strict=True)
        return "".join(cell.ljust(max(_LEAST, _GAP + longest)) for cell, longest in cells) + row[-1] + "\n"


def aligned(rows: Sequence[Sequence[str]]) -> str:
    """Format rows as aligned columns, ending with a newline. All rows must have the same number of cells."""
    widths = Widths()
    for row in rows:
        widths.learn(row)
    return "".join(map(widths.line, rows))


# Characters that can move the cursor, change terminal colours or break a line. kubectl itself escapes only ESC.
_DANGEROUS = re.compile("[\x00-\x08\x0b\x0e-\x1f\x7f-\x9f\u2028\u2029\ud800-\udfff]")
# Unicode bidirectional control characters, which change the text direction until they are closed.
_TURNING = re.compile("[\u202a-\u202e\u2066-\u2069]")
_CLOSED_BY = {**dict.fromkeys("\u202a\u202b\u202d\u202e", "\u202c"), **dict.fromkeys("\u2066\u2067\u2068", "\u2069")}


def one_line(text: str) -> str:
    """Truncate `text` at its first line break, adding `...`, and escape control characters."""
    if text.isprintable():
        return text
    for index, character in enumerate(text):
        if character in "\f\n\r":
            text = text[:index] + "..."
            break
    return visible(text).replace("\t", "\\t")


def visible(text: str) -> str:
    """Escape the control characters in `text`, except for line breaks and tabs.

    As in kubectl, bidirectional control characters are kept if they are balanced, because right-to-left text needs
    them. Otherwise they are escaped so that they cannot reorder the text that follows.
    """
    text = _DANGEROUS.sub(_shown, text)
    return text if _is_turned_back(text) else _TURNING.sub(_shown, text)


def _is_turned_back(text: str) -> bool:
    """Check whether the bidirectional control characters in `text` are balanced and properly nested."""
    open_ones: list[str] = []
    for mark in _TURNING.findall(text):
        closed_by = _CLOSED_BY.get(mark)
        if closed_by is not None:
            open_ones.append(closed_by)
        elif not open_ones or open_ones.pop() != mark:
            return False
    return not open_ones


def _shown(found: re.Match[str]) -> str:
    return "^[" if found[0] == "\x1b" else found[0].encode("unicode_escape", "backslashreplace").decode("ascii")
