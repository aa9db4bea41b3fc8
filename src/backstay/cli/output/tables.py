"""Formats tables, label-value pairs, lists and trees as text without a trailing newline.

Files and pipes receive the complete table. On a terminal (see `line_wrap.fitted`), cells use their short forms and
columns are dropped if the table is too wide. Widths are measured in terminal cells so that East Asian characters stay
aligned. etcd-compatible tables are in `etcd_tables.py`.

`rich.table` is not used because it adds a third to the CPU time of a short `list`, is about 40 times slower per row,
and truncates or wraps long cells.
"""

from collections.abc import Iterable, Iterator, Sequence
from enum import Enum
from itertools import zip_longest
from typing import NamedTuple

lazy from rich.cells import cell_len

from backstay.text.escapes import escaped
lazy from backstay.cli.output import line_wrap

GAP = "  "
_WIDEST = 1024
"""The maximum width of a column. A longer cell shifts the rest of its own row instead of widening the column."""
_SENTENCE_WORDS = 6
_SENTENCE_WIDTH = 20
"""The minimum width of a column that contains prose. If less space is available, the text is moved below the row."""


class Align(Enum):
    """The alignment of a column."""

    LEFT = "left"
    RIGHT = "right"


class Cell(NamedTuple):
    """A table cell or heading with two forms: `whole` for files and pipes, and `short` for terminals."""

    whole: object
    short: object


class _Column(NamedTuple):
    heading: str
    cells: list[str]
    align: Align
    width: int


def columns(
    header: Sequence[str | Cell],
    rows: Sequence[Sequence[object]],
    *,
    aligns: Sequence[Align] | None = None,
    optional: Sequence[str] = (),
) -> str:
    """Format rows as a table without trailing spaces. Numeric columns are right-aligned unless `aligns` is given.

    `optional` lists the headings of columns that may be dropped on a narrow terminal, least important first.
    """
    table = []
    for index, heading in enumerate(header):
        values = [_form(row[index]) for row in rows]
        title, cells = printable(_form(heading)), [printable(value) for value in values]
        width = min(max(map(cell_width, (title, *cells))), _WIDEST)
        table.append(_Column(title, cells, _natural(values) if aligns is None else aligns[index], width))
    limit = line_wrap.width()
    return "\n".join(_lines(table) if limit is None else _lines_within(table, limit, optional))


def _form(value: object) -> object:
    if isinstance(value, Cell):
        return value.short if line_wrap.is_screen() else value.whole
    return value


def _lines(table: Sequence[_Column], limit: int | None = None) -> Iterator[str]:
    """Yield the lines of a table. Rows wider than `limit` are wrapped between cells so that the terminal does not break
    them mid-cell.
    """
    for row in zip(*([column.heading, *column.cells] for column in table), strict=True):
        for cells in zip_longest(*(cell.split("\n") for cell in row), fillvalue=""):
            line, start = "", 0
            for cell, column in zip(cells, table, strict=True):
                padded = pad(cell, column.width, column.align)
                if limit is not None and cell and line and cell_width(line + padded) > limit:
                    yield from [line.rstrip()] if line.strip() else []
                    line = " " * start if start + cell_width(padded) <= limit else GAP
                line += padded + GAP
                start += column.width + len(GAP)
            yield line.rstrip()


def _lines_within(table: Sequence[_Column], limit: int, optional: Sequence[str]) -> list[str]:
    """Render a table within the width `limit` by dropping columns in this order: empty columns, columns with the same
    value in every row, and optional columns.

    When a required column is dropped because all rows have the same value, that value is printed below the table.
    """
    kept, common = list(table), []

    def excess() -> int:
        return sum(column.width for column in kept) + len(GAP) * (len(kept) - 1) - limit

    if excess() > 0:
        kept[1:] = [column for column in kept[1:] if any(column.cells)]
    spare = [column for heading in optional for column in kept if column.heading == heading]
    needed = [column for column in reversed(kept[1:]) if column.heading and column not in spare]
    for column in (*filter(_is_uniform, spare), *filter(_is_uniform, needed), *spare):
        if excess() > 0 and column in kept:
            kept.remove(column)
            if column in needed:
                common.append(line_wrap.paragraph(f"{column.heading} in all rows: {column.cells[0]}"))
    if excess() > 0:
        widest = max([column for column in kept if _has_sentences(column)] or kept, key=lambda column: column.width)
        kept[kept.index(widest)] = _narrowed(widest, widest.width - excess(), limit)
    return [*_lines(kept, limit), *reversed(common)]


def _is_uniform(column: _Column) -> bool:
    return len(column.cells) > 1 and len(set(column.cells)) == 1


def _has_sentences(column: _Column) -> bool:
    """Check whether a column contains prose. Options and commands do not count, because users copy them."""
    is_typed = any(cell.startswith(("-", "backstay ", "sudo ")) and " " in cell for cell in column.cells)
    return not is_typed and any(len(cell.split()) >= _SENTENCE_WORDS for cell in column.cells)


def _narrowed(column: _Column, width: int, limit: int) -> _Column:
    """Narrow a column without truncating its content, as a last resort. A column of prose is word-wrapped. In other
    columns, a cell that is too long overflows without affecting the other rows.
    """
    if _has_sentences(column):
        width = width if width >= _SENTENCE_WIDTH else min(column.width, limit - len(GAP))
        return column._replace(cells=["\n".join(line_wrap.wrapped(cell, width)) for cell in column.cells], width=width)
    fitting = [length for length in map(cell_width, column.cells) if length <= width]
    return column._replace(width=max(cell_width(column.heading), *fitting)) if fitting else column


def pairs(rows: Sequence[tuple[str, object]], *, indent: str = "") -> str:
    """Format label-value pairs one per line, with the values aligned."""
    width = max((cell_width(label) for label, _ in rows), default=0) + 1
    lines = []
    for label, value in rows:
        first, *more = _fitting(printable(_form(value)), len(indent) + width + 1)
        lines.append(f"{indent}{pad(label + ':', width, Align.LEFT)} {first}".rstrip())
        lines += [f"{indent}{'':{width}} {line}" for line in more]
    return "\n".join(lines)


def bullets(texts: Iterable[object]) -> str:
    """Format `texts` as a bulleted list."""
    return "\n".join(line_wrap.paragraph(f"  - {printable(text)}", indent="    ") for text in texts)


def printable(value: object) -> str:
    """Convert `value` to a single line of text with control characters escaped."""
    return "" if value is None else escaped(line_wrap.from_here(str(value)))


def cell_width(text: str) -> int:
    """Return the display width of `text` in terminal cells."""
    return len(text) if text.isascii() else cell_len(text)


def pad(text: str, width: int, align: Align) -> str:
    """Pad `text` with spaces to `width` terminal cells."""
    blanks = " " * (width - cell_width(text))
    return blanks + text if align is Align.RIGHT else text + blanks


def _fitting(text: str, before: int) -> list[str]:
    limit = line_wrap.width()
    if limit is None or before + cell_width(text) <= limit:
        return [text]
    return line_wrap.wrapped(text, limit - before)


def _natural(cells: Sequence[object]) -> Align:
    numbers = bool(cells) and all(isinstance(cell, int | float) and not isinstance(cell, bool) for cell in cells)
    return Align.RIGHT if numbers else Align.LEFT


class TreeRow(NamedTuple):
    """A tree node with a label, table cells and child nodes."""

    label: str
    cells: tuple[object, ...]
    below: tuple[TreeRow, ...] = ()


def tree_text(header: Sequence[str], roots: Iterable[TreeRow]) -> str:
    """Format trees as a table in which all columns except the first are right-aligned."""
    rows = [(label, *cells) for root in roots for label, cells in _tree_lines(root, "", "")]
    aligns = (Align.LEFT, *(Align.RIGHT,) * (len(header) - 1))
    return columns(header, rows, aligns=aligns)


def _tree_lines(row: TreeRow, first: str, others: str) -> Iterator[tuple[str, tuple[object, ...]]]:
    yield first + row.label, row.cells
    for index, child in enumerate(row.below):
        is_last = index == len(row.below) - 1
        yield from _tree_lines(child, others + ("└─ " if is_last else "├─ "), others + ("   " if is_last else "│  "))
