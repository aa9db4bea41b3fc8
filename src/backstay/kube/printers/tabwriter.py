"""Aligns columns as `kubectl` does: a column is three characters wider than its longest cell, and has at least six characters."""

import re
from collections.abc import Sequence

_GAP = 3
_LEAST = 6
_WIDEST = 1024
"""The longest cell that widens its column. A longer cell shifts only the rest of its own row."""


class Widths:
    """The widths of columns, updated row by row."""

    def __init__(self) -> None:
        self._longest: list[int] = []

    def learn(self, row: Sequence[str]) -> None:
        """Take one more row into account; all rows have the same length."""
        pairs = zip(self._longest or [0] * len(row), map(len, row), strict=True)
        self._longest = [min(max(pair), _WIDEST) for pair in pairs]

    def line(self, row: Sequence[str]) -> str:
        """The row with its line break; the last column is not padded."""
        cells = zip(row[:-1], self._longest[:-1], strict=True)
        return "".join(cell.ljust(max(_LEAST, _GAP + longest)) for cell, longest in cells) + row[-1] + "\n"


def aligned(rows: Sequence[Sequence[str]]) -> str:
    """`rows`, all of the same length, one line each. Ends with a line break."""
    widths = Widths()
    for row in rows:
        widths.learn(row)
    return "".join(map(widths.line, rows))


# Characters that move the cursor, colour the terminal or break a line. kubectl escapes only the escape character.
_DANGEROUS = re.compile("[\x00-\x08\x0b\x0e-\x1f\x7f-\x9f\u2028\u2029\ud800-\udfff]")
# Characters that change the direction of text, up to their closing character.
_TURNING = re.compile("[\u202a-\u202e\u2066-\u2069]")
_CLOSED_BY = {**dict.fromkeys("\u202a\u202b\u202d\u202e", "\u202c"), **dict.fromkeys("\u2066\u2067\u2068", "\u2069")}


def one_line(text: str) -> str:
    """`text` up to its first line break, with `...` for the rest; control characters are escaped."""
    if text.isprintable():
        return text
    for index, character in enumerate(text):
        if character in "\f\n\r":
            text = text[:index] + "..."
            break
    return visible(text).replace("\t", "\\t")


def visible(text: str) -> str:
    """`text` with control characters escaped, except line breaks and tabs.

    Direction marks, which right-to-left text needs, are kept if each of them is closed again, as in kubectl. An open mark would
    change the order of the text after it.
    """
    text = _DANGEROUS.sub(_shown, text)
    return text if _is_turned_back(text) else _TURNING.sub(_shown, text)


def _is_turned_back(text: str) -> bool:
    """Whether every direction mark in `text` is closed, inner ones first."""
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
