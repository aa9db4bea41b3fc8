"""Reproduces the `table`, `simple` and `fields` output formats of etcd's tools byte for byte.

The functions are pure and return text without a trailing newline. etcd 3.6 and earlier draw tables in ASCII, while 3.7
and later use box-drawing characters. Both styles centre the header, with any odd space on the right, and right-align
the cells. `data/etcd/*/snapshot.expect.json` contains reference tables from five releases. Scripts should use JSON
output instead.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum

lazy from backstay.cli.output.tables import Align, cell_width, pad


@dataclass(frozen=True, slots=True)
class _Lines:
    """The characters used to draw table borders. `top`, `middle` and `bottom` each consist of a left end, a junction
    and a right end.
    """

    top: str
    middle: str
    bottom: str
    horizontal: str
    vertical: str


class TableStyle(Enum):
    """The table border styles used by different etcd releases."""

    ASCII = _Lines("+++", "+++", "+++", "-", "|")
    """The style used by etcd 3.4, 3.5 and 3.6."""

    BOX = _Lines("┌┬┐", "├┼┤", "└┴┘", "─", "│")
    """The style used by etcd 3.7."""


def style_of(release: str) -> TableStyle:
    """Return the table style for an etcd release such as `3.5` or `3.7.3`."""
    major, minor = (int(part) for part in release.split(".")[:2])
    return TableStyle.BOX if (major, minor) >= (3, 7) else TableStyle.ASCII


def table(header: Sequence[str], rows: Sequence[Sequence[object]], style: TableStyle) -> str:
    """Format a table as etcd's tools do for `-w table`. `header` is not converted to upper case."""
    lines = style.value
    texts = [[str(cell) for cell in row] for row in rows]
    widths = [max(cell_width(line[index]) for line in (header, *texts)) for index in range(len(header))]

    def rule(ends: str) -> str:
        return ends[0] + ends[1].join(lines.horizontal * (width + 2) for width in widths) + ends[2]

    def row(cells: Sequence[str]) -> str:
        return lines.vertical + lines.vertical.join(f" {cell} " for cell in cells) + lines.vertical

    drawn = [rule(lines.top), row([_centred(cell, width) for cell, width in zip(header, widths, strict=True)])]
    drawn.append(rule(lines.middle))
    drawn += [
        row([pad(cell, width, Align.RIGHT) for cell, width in zip(cells, widths, strict=True)]) for cells in texts
    ]
    return "\n".join([*drawn, rule(lines.bottom)])


def simple(values: Sequence[object]) -> str:
    """Format a line as etcd's tools do for `-w simple`. If the last value is empty, the line ends with a separator."""
    return ", ".join(str(value) for value in values)


def fields(values: Sequence[tuple[str, object]]) -> str:
    """Format lines as etcd's tools do for `-w fields`, quoting the labels but not the values."""
    return "\n".join(f'"{label}" : {value}' for label, value in values)


def _centred(text: str, width: int) -> str:
    blanks = width - cell_width(text)
    left = blanks // 2
    return " " * left + text + " " * (blanks - left)
