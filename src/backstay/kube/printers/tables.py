"""Render `kubectl get` tables, one per kind, with optional namespace and label columns and kind prefixes.

NAMESPACE    NAME       READY   STATUS    RESTARTS   AGE
production   pod/web    1/1     Running   0          5d
"""

import itertools
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import NamedTuple

from backstay.kube.printers.columns import Cell, Column, Context, labels_text, part, text
from backstay.kube.printers.tabwriter import aligned, one_line
from backstay.kube.values import JsonObject
lazy from backstay.kube.printers.json_text import shortest_text

UNREADABLE = "$unreadable"
"""The field that holds the error code of an object that could not be decoded. The object's row shows only its name and
this code.
"""


class Section(NamedTuple):
    """The objects of one resource type and the columns with which to display them."""

    columns: tuple[Column, ...]
    items: Iterable[JsonObject]
    prefix: str
    """The prefix that is added to names when the output contains several kinds, such as `pod` or `deployment.apps`."""
    namespaced: bool = True


class Options(NamedTuple):
    """The table display options that the user selected."""

    wide: bool = False
    show_labels: bool = False
    label_columns: tuple[str, ...] = ()
    with_namespace: bool = False
    with_kind: bool = False
    headers: bool = True


type Row = list[str]
Arrange = Callable[[Sequence[Row], Iterable[tuple[JsonObject, Row]]], Iterable[str]]
"""A function that lays out a heading and (object, row) pairs as lines of text. `in_memory` is one implementation."""


def in_memory(heading: Sequence[Row], rows: Iterable[tuple[JsonObject, Row]]) -> Iterable[str]:
    """Align the heading and rows in memory, keeping the rows in their original order."""
    return (aligned([*heading, *(row for _, row in rows)]),)


def draw(sections: Sequence[Section], options: Options, context: Context) -> str:
    """Render a table for each non-empty section. If headings are shown, the tables are separated by blank lines."""
    return "".join(drawn(sections, options, context, in_memory))


def drawn(sections: Iterable[Section], options: Options, context: Context, arrange: Arrange) -> Iterator[str]:
    """Render the same tables as the `draw` function, but yield the text in chunks. The items of each section are
    iterated only once.
    """
    with_namespace = is_later = False
    for section in sections:
        # After a namespaced kind, keep the namespace column in all later sections, even where it is empty. `kubectl`
        # does the same.
        with_namespace = with_namespace or (options.with_namespace and section.namespaced)
        items = iter(section.items)
        first = next(items, None)
        if first is None:
            continue
        if is_later and options.headers:
            yield "\n"
        is_later = True
        columns = [column for column in section.columns if options.wide or not column.wide]
        rows = _rows(itertools.chain((first,), items), columns, section, options, context, with_namespace)
        yield from arrange(_heading(columns, options, with_namespace), rows)


def cells_of(section: Section, context: Context) -> tuple[list[str], list[tuple[JsonObject, Row]]]:
    """Return a section's column titles and its (object, cells) pairs, for callers that render their own tables."""
    columns = list(section.columns)
    return [column.title for column in columns], list(_rows(section.items, columns, section, Options(), context, False))


def _heading(columns: Sequence[Column], options: Options, with_namespace: bool) -> Sequence[Row]:
    if not options.headers:
        return ()
    titles = [
        *(["NAMESPACE"] if with_namespace else []),
        *(column.title.upper() for column in columns),
        *(label.rpartition("/")[2].upper() for label in options.label_columns),
        *(["LABELS"] if options.show_labels else []),
    ]
    return ([one_line(title) for title in titles],)


def _rows(
    items: Iterable[JsonObject],
    columns: Sequence[Column],
    section: Section,
    options: Options,
    context: Context,
    with_namespace: bool,
) -> Iterator[tuple[JsonObject, Row]]:
    for item in items:
        labels = part(item, "metadata", "labels")
        cells = [
            *([text(item, "metadata", "namespace")] if with_namespace else []),
            *_cells(columns, item, section, options, context),
            *(text(labels, label) for label in options.label_columns),
            *([labels_text(labels)] if options.show_labels else []),
        ]
        yield item, [one_line(cell) for cell in cells]


def row_of(columns: Sequence[Column], item: JsonObject, context: Context) -> list[Cell]:
    """Return the cells of an object's row. For an object that could not be decoded, only the name and the error code
    are filled in.
    """
    why = text(item, UNREADABLE)
    if not why:
        return [column.cell(item, context) for column in columns]
    cells = [column.cell(item, context) if column.is_name else "" for column in columns]
    if "" in cells:
        cells[cells.index("")] = f"<{why}>"
    return cells


def _cells(
    columns: Sequence[Column], item: JsonObject, section: Section, options: Options, context: Context
) -> list[str]:
    cells = [cell_text(cell) for cell in row_of(columns, item, context)]
    if not options.with_kind:
        return cells
    return [f"{section.prefix}/{cell}" if column.is_name else cell for column, cell in zip(columns, cells, strict=True)]


def cell_text(cell: Cell) -> str:
    """Format a cell value. None becomes an empty string, and booleans are lower case."""
    if cell is None:
        return ""
    if isinstance(cell, bool):
        return "true" if cell else "false"
    return shortest_text(cell) if isinstance(cell, float) else str(cell)
