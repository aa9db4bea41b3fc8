"""Tables of objects with columns based on `kubectl get`, and the sort order of their cells."""

import re
from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import NamedTuple

from backstay.console.source_cache import State
from backstay.kube.printers.column_selection import section_of
from backstay.kube.printers.columns import Column, Context, text
from backstay.kube.printers.tables import cells_of
from backstay.kube.quantities import quantity
from backstay.kube.resources import Resource
from backstay.kube.safe_access import mapping
from backstay.runtime.clock import SystemClock

_AT_ONCE = 1000
_NUMBER = re.compile(r"-?[0-9][0-9.,]*%?")
_AGE = re.compile(r"(?:[0-9]+[ydhms])+")
_SECONDS = {"y": 365 * 86400, "d": 86400, "h": 3600, "m": 60, "s": 1}
_DIGITS = re.compile(r"[0-9]+")
_LABELS = Column(
    "Labels",
    lambda item, _: ", ".join(f"{name}={value}" for name, value in mapping(item, "metadata", "labels").items()),
)


class Table(NamedTuple):
    """The table for `resource`. Ages are relative to `now`, which defaults to the current time. `is_wide` adds the
    columns of `-o wide`.
    """

    state: State
    resource: Resource
    now: datetime | None = None
    is_wide: bool = True
    with_namespace: bool = False

    def cells(self, rows: Sequence[int]) -> Iterator[tuple[int, dict[str, str]]]:
        """Yield each of the given index rows with its cells keyed by column title, in no particular order."""
        state, ordered, context = self.state, sorted(rows), Context(self.now or SystemClock().now())
        for first in range(0, len(ordered), _AT_ONCE):
            part = ordered[first : first + _AT_ONCE]
            found = list(state.read([state.index.key(row) for row in part]))
            section = section_of(self.resource, found, state.objects)
            titles, items = cells_of(section._replace(columns=self._columns(section.columns)), context)
            known = {(identity.namespace, identity.name): row for row in part if (identity := state.identity(row))}
            for item, cells in items:
                row = known.get((text(item, "metadata", "namespace"), text(item, "metadata", "name")))
                if row is not None:
                    yield row, dict(zip(titles, cells, strict=True))

    def _columns(self, given: Sequence[Column]) -> tuple[Column, ...]:
        found = [
            column._replace(wide=False)
            for column in given
            if self.is_wide or not column.wide or column.title == "Images"
        ]
        if self.with_namespace and self.resource.namespaced:
            found.insert(1, Column("Namespace", lambda item, _: text(item, "metadata", "namespace")))
        return (*found, _LABELS) if self.is_wide else tuple(found)


def is_number(cell: str) -> bool:
    """Check whether a cell contains a number or an age."""
    return _NUMBER.fullmatch(cell) is not None or _AGE.fullmatch(cell) is not None


def cell_order(cell: str) -> tuple[int, float, str]:
    """Return the sort key of a cell. Ages, numbers and quantities sort by value, and text sorts naturally (`web-2`
    before `web-10`).
    """
    if _AGE.fullmatch(cell):
        return 0, sum(int(number) * _SECONDS[unit] for number, unit in re.findall(r"([0-9]+)(.)", cell)), ""
    # Restart counts have the form `3 (5m ago)`.
    size = quantity(cell.partition(" (")[0]) if cell[:1].isdigit() else None
    if size is not None:
        return 0, float(size), ""
    return 1, 0, _DIGITS.sub(lambda found: found[0].zfill(20), cell.lower())
