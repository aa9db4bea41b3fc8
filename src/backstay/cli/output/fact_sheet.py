"""Renders the fact sheet of `doctor` as text and as structured data."""

import textwrap
from collections.abc import Iterator, Sequence
from itertools import groupby, zip_longest
from typing import NamedTuple

from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.line_wrap import from_here
from backstay.cli.output.tables import printable
from backstay.doctor.sheet.cells import Cell, FactSheet, Row

NOT_READ = "not read"

_MARK = "! "
_LABEL = max(map(len, Row)) + 1
_NARROWEST_COLUMN = 16
_CUT = " ..."


class _Detail(NamedTuple):
    """A level of detail for `doctor`'s table of readings. It limits the number of lines in a cell, with separate limits
    for quoted messages, highlighted values and normal values.

    If `has_usual` is False, normal values are omitted from rows whose cells are stacked vertically. Each row keeps at
    least one cell.
    """

    message: int
    marked: int
    usual: int
    has_usual: bool = True

    def lines_for(self, cell: Cell) -> int:
        if _has_message(cell):
            return self.message
        return self.marked if cell.is_marked else self.usual


_UNLIMITED = 99
_DETAILS = (
    _Detail(message=_UNLIMITED, marked=4, usual=2),
    _Detail(message=_UNLIMITED, marked=3, usual=1),
    _Detail(message=_UNLIMITED, marked=2, usual=1),
    *(_Detail(message=_UNLIMITED, marked=lines, usual=1, has_usual=False) for lines in (3, 2, 1)),
    *(_Detail(message=lines, marked=1, usual=1, has_usual=False) for lines in (4, 3, 2)),
)
"""The levels of detail to try, from most to least detailed. Quoted messages are the last to be truncated, because the
actual error is at the end of a message.
"""
_LEAST = _Detail(message=1, marked=1, usual=1, has_usual=False)
_ALL = _Detail(message=_UNLIMITED, marked=_UNLIMITED, usual=_UNLIMITED)


def sheet_lines(sheet: FactSheet, columns: int, most_lines: int | None) -> list[str]:
    """Render `doctor`'s table of readings in as much detail as fits in `most_lines` lines, or in full if `most_lines` is None."""
    if most_lines is None:
        return list(_lines(sheet, columns, _ALL))
    for detail in _DETAILS:
        if len(lines := list(_lines(sheet, columns, detail))) <= most_lines:
            return lines
    return list(_lines(sheet, columns, _LEAST))


def sheet_data(sheet: FactSheet) -> list[Plain]:
    """Return one entry per row and member for JSON and YAML output. `text` is None if the value could not be read."""
    cells = {(one.row, one.member): one for one in sheet.cells}
    data: list[Plain] = []
    for row in Row:
        for member in sheet.members:
            cell = cells.get((row, member))
            text, is_marked = (None, False) if cell is None else (cell.text, cell.is_marked)
            data.append({"row": str(row), "member": member, "text": text, "marked": is_marked})
    return data


def _lines(sheet: FactSheet, columns: int, detail: _Detail) -> Iterator[str]:
    members = sheet.members
    column = (columns - _LABEL) // max(1, len(members))
    is_table = len(members) > 1 and column >= _NARROWEST_COLUMN and all(len(name) < column - 2 for name in members)
    if is_table:
        yield _line("", "".join(f"  {name}".ljust(column) for name in members))
    unread = [row for row in Row if not sheet.cells_in(row)]
    for row in Row:
        cells = sheet.cells_in(row)
        if not cells:
            continue
        lines = _side_by_side(cells, members, column, detail) if is_table else []
        lines = lines or _one_below_another(cells, members, columns - _LABEL, detail)
        for number, line in enumerate(lines):
            yield _line(row if number == 0 else "", line)
    if unread:
        for number, line in enumerate(_wrapped(", ".join(unread), columns - _LABEL, _ALL.usual, is_marked=False)):
            yield _line(NOT_READ if number == 0 else "", line)


def _is_important(cell: Cell) -> bool:
    return cell.is_marked or _has_message(cell)


def _has_message(cell: Cell) -> bool:
    """Check whether `cell` quotes an error message or a log line."""
    return '"' in cell.text and (cell.is_marked or cell.row is Row.LOG)


def _line(label: str, text: str) -> str:
    return f"{label:<{_LABEL}}{text}".rstrip()


def _side_by_side(cells: Sequence[Cell], members: Sequence[str], column: int, detail: _Detail) -> list[str]:
    """Render a row with one column per member.

    Return an empty list if the cells should be stacked vertically instead, either because all members have the same
    long text or because the narrow columns would truncate text that should be shown.
    """
    if len({(one.text, one.is_marked) for one in cells}) == 1 and len(cells[0].text) > column - 3:
        return []
    by_member = {one.member: one for one in cells}
    blocks = []
    for member in members:
        cell = by_member.get(member)
        if cell is None:
            blocks.append([f"  {NOT_READ}"])
            continue
        most_lines = min(detail.lines_for(cell), 2) if _is_important(cell) else detail.usual
        block = _wrapped(cell.text, column - 1, most_lines, is_marked=cell.is_marked)
        if block[-1].endswith(_CUT) and (_is_important(cell) or detail.usual > 1):
            return []
        blocks.append(block)
    return ["".join(part.ljust(column) for part in parts) for parts in zip_longest(*blocks, fillvalue="")]


def _one_below_another(cells: Sequence[Cell], members: Sequence[str], room: int, detail: _Detail) -> list[str]:
    """Render a row as stacked lines, grouping members that have the same value."""
    if not detail.has_usual:
        cells = list(filter(_is_important, cells)) or cells[:1]
    lines = []
    ordered = sorted(cells, key=lambda one: (not one.is_marked, one.text))
    for (is_marked, text), group in groupby(ordered, key=lambda one: (one.is_marked, one.text)):
        alike = list(group)
        names = [one.member for one in alike]
        owner = "all: " if len(names) == len(members) else f"{', '.join(names)}: "
        most_lines = detail.lines_for(alike[0])
        lines += _wrapped(text if len(members) == 1 else owner + text, room, most_lines, is_marked=is_marked)
    return lines


def _wrapped(text: str, room: int, most_lines: int, *, is_marked: bool) -> list[str]:
    room -= len(_MARK)
    lines = textwrap.wrap(printable(from_here(text)), room, break_on_hyphens=False)
    if len(lines) > most_lines:
        kept = lines[most_lines - 1][: room - len(_CUT)].rstrip(" ;,")
        lines[most_lines - 1 :] = [kept + _CUT]
    return [(_MARK if is_marked and number == 0 else "  ") + line for number, line in enumerate(lines)]
