"""Tables, pairs, lists and trees for people: values in, text out, without the last line break.

Widths count terminal cells, so East Asian names stay aligned. On a terminal (`line_wrap.fitted`) long cells break between words.
`etcd_tables.py` draws etcd's own tables.
"""

from __future__ import annotations

import unicodedata
from collections.abc import Iterable, Iterator, Sequence
from enum import Enum
from itertools import zip_longest
from typing import NamedTuple

from backstay.cli.output import line_wrap

GAP = "  "
_WIDEST = 1024
"""The largest width of a column. A longer cell does not widen the column: it only shifts the rest of its own row."""
_SHORTEST = 20
"""Words up to this width are never broken."""


class Align(Enum):
    """The alignment of a column."""

    LEFT = "left"
    RIGHT = "right"


def columns(header: Sequence[str], rows: Sequence[Sequence[object]], *, aligns: Sequence[Align] | None = None) -> str:
    """Rows under a header. Numbers are right-aligned, unless `aligns` is given. No line ends with spaces."""
    texts = [[printable(cell) for cell in row] for row in rows]
    if aligns is None:
        aligns = [_natural(rows, index) for index in range(len(header))]
    lines = [[printable(cell) for cell in header], *texts]
    widths = [min(max(cell_width(line[index]) for line in lines), _WIDEST) for index in range(len(header))]
    limit = line_wrap.width()
    if limit is not None and (room := limit - len(GAP) * (len(header) - 1)) < sum(widths):
        least = [max(_longest_word(line[index]) for line in lines) for index in range(len(header))]
        if sum(least) > room:
            least = [min(width, _SHORTEST) for width in least]
        widths = line_wrap.column_widths(widths, least, room)
        lines = [part for line in lines for part in _broken(line, widths)]
    return "\n".join(
        GAP.join(pad(cell, width, align) for cell, width, align in zip(line, widths, aligns, strict=True)).rstrip()
        for line in lines
    )


def pairs(rows: Sequence[tuple[str, object]], *, indent: str = "") -> str:
    """Labels and values below each other, the values aligned."""
    width = max((cell_width(label) for label, _ in rows), default=0) + 1
    lines = []
    for label, value in rows:
        first, *more = _fitting(printable(value), len(indent) + width + 1)
        lines.append(f"{indent}{pad(label + ':', width, Align.LEFT)} {first}".rstrip())
        lines += [f"{indent}{'':{width}} {line}" for line in more]
    return "\n".join(lines)


def bullets(texts: Iterable[object]) -> str:
    """A list with dashes."""
    return "\n".join(line_wrap.paragraph(f"  - {printable(text)}", indent="    ") for text in texts)


def printable(value: object) -> str:
    """`value` as one line of text, with control characters escaped."""
    text = "" if value is None else line_wrap.from_here(str(value))
    if text.isprintable():
        return text
    return "".join(character if character.isprintable() else _escaped(character) for character in text)


def cell_width(text: str) -> int:
    """The width of `text` in terminal cells."""
    if text.isascii():
        return len(text)
    return sum(
        0 if unicodedata.combining(character) else 1 + (unicodedata.east_asian_width(character) in "WF")
        for character in text
    )


def pad(text: str, width: int, align: Align) -> str:
    """`text`, filled with spaces to a width of `width` cells."""
    blanks = " " * (width - cell_width(text))
    return blanks + text if align is Align.RIGHT else text + blanks


def _fitting(text: str, before: int) -> list[str]:
    limit = line_wrap.width()
    if limit is None or before + cell_width(text) <= limit:
        return [text]
    return line_wrap.wrapped(text, limit - before)


def _broken(line: Sequence[str], widths: Sequence[int]) -> list[list[str]]:
    """One row as several lines, if a cell is long."""
    cells = (
        [text]
        if cell_width(text) <= width
        else [part for segment in line_wrap.wrapped(text, width) for part in line_wrap.chopped(segment, width)]
        for text, width in zip(line, widths, strict=True)
    )
    return [list(part) for part in zip_longest(*cells, fillvalue="")]


def _longest_word(text: str) -> int:
    return max(map(cell_width, text.split()), default=0)


def _natural(rows: Sequence[Sequence[object]], index: int) -> Align:
    cells = [row[index] for row in rows]
    numbers = bool(cells) and all(isinstance(cell, int | float) and not isinstance(cell, bool) for cell in cells)
    return Align.RIGHT if numbers else Align.LEFT


def _escaped(character: str) -> str:
    return character.encode("unicode_escape", "backslashreplace").decode("ascii")


class Twig(NamedTuple):
    """A node: its label, its cells, and its children."""

    label: str
    cells: tuple[object, ...]
    below: tuple[Twig, ...] = ()


def tree_text(header: Sequence[str], roots: Iterable[Twig]) -> str:
    """Trees under a header. All columns but the first are right-aligned."""
    rows = [(label, *cells) for root in roots for label, cells in _tree_lines(root, "", "")]
    aligns = (Align.LEFT, *(Align.RIGHT,) * (len(header) - 1))
    return columns(header, rows, aligns=aligns)


def _tree_lines(twig: Twig, first: str, others: str) -> Iterator[tuple[str, tuple[object, ...]]]:
    yield first + twig.label, twig.cells
    for index, child in enumerate(twig.below):
        is_last = index == len(twig.below) - 1
        yield from _tree_lines(child, others + ("└─ " if is_last else "├─ "), others + ("   " if is_last else "│  "))
