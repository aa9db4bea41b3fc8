"""The data model of the fact sheet, which has one cell for each row and member."""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum

from backstay.telemetry.redaction import redact_quote


class Row(StrEnum):
    """The rows of the fact sheet, in display order."""

    KUBECTL = "kubectl"
    API_SERVER = "API server"
    ETCD = "etcd"
    ADDRESS = "address"
    PEERS = "peers"
    PROCESS = "process"
    SYNCS = "syncs"
    REQUESTS = "requests"
    CLIENTS = "clients"
    DATA = "data"
    DATABASE = "database"
    SETTINGS = "settings"
    SUPERVISOR = "supervisor"
    LAST_END = "last end"
    LOG = "log"


@dataclass(frozen=True, slots=True, kw_only=True)
class Cell:
    """One fact about one `member`. `is_marked` is true if the value is unusual, and `is_local` is true if it was read
    on the member's own host.
    """

    row: Row
    member: str
    text: str
    is_marked: bool = False
    is_local: bool = False


@dataclass(frozen=True, slots=True)
class FactSheet:
    """A table of facts with at most one cell per row and member. A cell is absent if there is nothing to show."""

    cells: tuple[Cell, ...] = ()

    @classmethod
    def of(cls, cells: Iterable[Cell]) -> FactSheet:
        """Build the table from `cells`, keeping one cell for each row and member.

        If several hosts report the same cell, the member's own host is preferred. Otherwise, the first report is used.
        """
        chosen: dict[tuple[Row, str], Cell] = {}
        for one in cells:
            earlier = chosen.get((one.row, one.member))
            if earlier is None or (one.is_local and not earlier.is_local):
                chosen[one.row, one.member] = one
        order = list(Row)
        return cls(tuple(sorted(chosen.values(), key=lambda one: (order.index(one.row), one.member))))

    @property
    def members(self) -> list[str]:
        """The member names, which are the column headings in `doctor`'s table of observations."""
        return sorted({one.member for one in self.cells})

    @property
    def marked(self) -> list[Cell]:
        """The cells that are marked as unusual."""
        return [one for one in self.cells if one.is_marked]

    def cells_in(self, row: Row) -> list[Cell]:
        """Return the available cells in one row."""
        return [one for one in self.cells if one.row is row]


class CellDraft:
    """Builds the text of one table cell. Abnormal values come first so that they are not cut off on a small screen."""

    def __init__(self) -> None:
        self._unusual: list[str] = []
        self._usual: list[str] = []

    def add(self, phrase: str, *, is_unusual: bool = False) -> None:
        """Add a phrase to the cell, ignoring empty strings."""
        if phrase:
            (self._unusual if is_unusual else self._usual).append(phrase)

    def mark(self, phrase: str) -> None:
        """Add a phrase to the cell and mark it as unusual. An empty phrase is ignored."""
        self.add(phrase, is_unusual=True)

    def cells(self, row: Row, member: str, *, is_local: bool = True) -> list[Cell]:
        """Return the cell in a list, or an empty list if it has no text. Secrets are masked because users paste the
        sheet into bug reports.
        """
        text = redact_quote("; ".join(dict.fromkeys((*self._unusual, *self._usual))))
        cell = Cell(row=row, member=member, text=text, is_marked=bool(self._unusual), is_local=is_local)
        return [cell] if text else []


def quoted(words: str) -> str:
    """Put a message from another process in quotation marks, or return an empty string if there is no message."""
    return f'"{" ".join(words.split())}"' if words else ""


def seconds_text(seconds: float) -> str:
    """Format a short duration, such as `4 ms` or `2.1 s`."""
    return f"{seconds:.1f} s" if seconds >= 1 else f"{max(1, round(1000 * seconds))} ms"
