"""Sorting and pagination for long lists, with 100 rows per page. The following query parameters are supported:

* `sort=Age` sorts by the given column in ascending order.
* `sort=-Age` sorts in descending order.
* `after=KEY` starts the page after the given key.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from backstay.console.key_index import Index
from backstay.console.request_context import Visit
from backstay.console.source_cache import State
from backstay.console.tables import Table, cell_order, is_number
from backstay.console.text_format import moment, read_stamp
from backstay.formats.mvcc import KeyValue
from backstay.kube import safe_access
from backstay.sources import key_bytes, key_text
from backstay.text.values import size_text

ROWS = 100
BYTES, LAST_WRITE = "Bytes", "Last write"
_LARGEST_FIRST = (BYTES, LAST_WRITE, "Restarts", "Versions")
_ON_PHONES = ("Status", "Age", "Value")
"""Columns that remain visible in a narrow window, whatever their position."""


class Title(NamedTuple):
    """A column header. `target` is the URL that sorts by the column, and `order` is `ascending` or `descending` if the
    list is currently sorted by it.
    """

    text: str
    target: str
    order: str
    is_number: bool = False
    is_wide: bool = False
    """Whether the column is hidden in a narrow window."""


class Part(NamedTuple):
    """The position of a page within a list (row numbers start at 1), and the URLs of the previous, next and last pages."""

    first: int
    last: int
    total: int
    previous: str
    following: str
    end: str


class Row(NamedTuple):
    """A table row for one object. `about` contains the kind and namespace, for narrow windows in which those columns
    are hidden.
    """

    target: str
    cells: Sequence[str]
    about: str = ""


class Listing(NamedTuple):
    """One page of a list of objects."""

    titles: Sequence[Title]
    rows: Sequence[Row]
    part: Part


def chosen_order(visit: Visit) -> tuple[str, bool]:
    """Return the title of the selected sort column and whether the order is descending."""
    wanted = visit.given("sort")
    return wanted.removeprefix("-"), wanted.startswith("-")


def title_of(visit: Visit, text: str, *, is_number: bool = False, is_wide: bool = False) -> Title:
    """Build a sortable column header. Clicking the current sort column reverses the order."""
    column, is_descending = chosen_order(visit)
    order = "" if column != text else "descending" if is_descending else "ascending"
    is_next_descending = not is_descending if order else text in _LARGEST_FIRST
    target = visit.here(sort=f"-{text}" if is_next_descending else text, after=None)
    return Title(text, target, order, is_number, is_wide)


def part_of(visit: Visit, begin: int, total: int, key: Callable[[int], bytes]) -> Part:
    """Return the pagination details for the page that starts at the zero-based index `begin`. `key` maps an index to its key."""

    def starting(offset: int) -> str:
        return visit.here(after=key_text(key(offset - 1)) if offset > 0 else None)

    end, last = min(total, begin + ROWS), (total - 1) // ROWS * ROWS
    previous, following = starting(begin - ROWS) if begin else "", starting(end) if end < total else ""
    return Part(begin + 1, end, total, previous, following, starting(last) if last > end else "")


def listing(
    visit: Visit, state: State, rows: Sequence[int], table: Table | None, matches: Mapping[int, tuple[str, str]] | None
) -> Listing:
    """Build one page of the object table from the given index `rows`. `matches` contains the results of a value search, if any."""
    index = state.index
    ordered = _sorted(visit, state, rows, table, matches or {})
    begin = _begin(index, ordered, key_bytes(visit.given("after")))
    shown = ordered[begin : begin + ROWS]
    of_kind = dict(table.cells(shown)) if table is not None else {}
    texts = [text for text in next(iter(of_kind.values()), ()) or _plain(state, None) if text != BYTES]
    texts = [*(texts if matches is None else (*texts[: 2 if of_kind else 3], "Where", "Value")), BYTES]
    times = (
        write_times(visit, state, state.items([index.key(row) for row in sorted(shown)])) if LAST_WRITE in texts else {}
    )
    found = []
    for row in shown:
        identity, cells = state.identity(row), {**_plain(state, row), **of_kind.get(row, {})}
        cells |= zip(("Where", "Value"), matches[row] if matches else (), strict=False)
        cells[LAST_WRITE] = times.get(index.key(row), cells[LAST_WRITE])
        about = "" if of_kind else ", ".join(filter(None, (cells["Kind"], identity.namespace)))
        found.append(Row(visit.object(identity), [cells.get(column, "") for column in texts], about))
    titles = [
        title_of(
            visit,
            text,
            is_number=text in (BYTES, LAST_WRITE)
            or (position > 0 and all(is_number(table_row.cells[position]) for table_row in found)),
            is_wide=position > bool(of_kind) and text not in _ON_PHONES and (text != BYTES or matches is not None),
        )
        for position, text in enumerate(texts)
    ]
    return Listing(titles, found, part_of(visit, begin, len(ordered), lambda position: index.key(ordered[position])))


def write_times(visit: Visit, state: State, items: Iterable[KeyValue]) -> dict[bytes, str]:
    """Return the time of the last write to each key, taken from the object's `managedFields` or `creationTimestamp`.
    Keys without a timestamp are omitted.
    """
    found, now = {}, visit.site.clock.now()
    for item in items if state.has_objects else ():
        metadata = safe_access.mapping(state.objects.decode(item).json, "metadata")
        stamps = [safe_access.text(entry, "time") for entry in safe_access.mappings(metadata, "managedFields")]
        created = safe_access.text(metadata, "creationTimestamp")
        if time := read_stamp(created if item.version == 1 else max(stamps, default="")):
            found[item.key] = moment(time, now)
    return found


def _plain(state: State, row: int | None) -> dict[str, str]:
    """Return the table cells for `row`, using only the key index. If `row` is None, return the column titles with empty values."""
    titles = ("Name", "Kind", "Namespace", LAST_WRITE, BYTES)
    if row is None:
        return dict.fromkeys(titles, "")
    identity, index = state.identity(row), state.index
    names = (identity.name, identity.kind or identity.resource, identity.namespace)
    return dict(zip(titles, (*names, f"revision {index.revisions[row]:,}", size_text(index.sizes[row])), strict=True))


def _sorted(
    visit: Visit, state: State, rows: Sequence[int], table: Table | None, matches: Mapping[int, tuple[str, str]]
) -> Sequence[int]:
    column, is_descending = chosen_order(visit)
    numbers = {BYTES: state.index.sizes, LAST_WRITE: state.index.revisions}
    if not column:
        return rows
    if column in numbers:
        return sorted(rows, key=numbers[column].__getitem__, reverse=is_descending)

    def ascending() -> Sequence[int]:
        key: Callable[[int], Any]
        if column in ("Where", "Value") and matches:
            key = {row: cell_order(match[column == "Value"]) for row, match in matches.items()}.__getitem__
        elif table is None or column in ("Name", "Namespace"):
            field = {"Kind": "kind", "Namespace": "namespace"}.get(column, "name")
            key = {row: cell_order(getattr(state.identity(row), field)) for row in rows}.__getitem__
        else:
            cells = {row: cell_order(row_cells.get(column, "")) for row, row_cells in table.cells(rows)}
            key = {row: cells.get(row, cell_order("")) for row in rows}.__getitem__
        return sorted(rows, key=key)

    found = visit.remembered(state, ascending, "sorted", column, without=("sort", "after"))
    return found[::-1] if is_descending else found


def _begin(index: Index, ordered: Sequence[int], after: bytes) -> int:
    """Return the position at which a page starts, which is normally just after the key given in `after`. If that key is
    no longer listed, the position may be 0.
    """
    row = bisect_right(range(len(index)), after, key=index.key) - 1
    return ordered.index(row) + 1 if after and row in ordered else 0
