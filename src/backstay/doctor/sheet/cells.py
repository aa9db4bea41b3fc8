"""The fact sheet as a value: a cell for each row and each member."""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum

from backstay.telemetry.redaction import redact_quote


class Row(StrEnum):
    """The rows, in their order on the screen."""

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
    """One fact about one `member`. It `is_marked` if it is unusual, and `is_local` if it was read on that member's own host."""

    row: Row
    member: str
    text: str
    is_marked: bool = False
    is_local: bool = False


@dataclass(frozen=True, slots=True)
class FactSheet:
    """At most one cell for each row and member. A missing cell could not be read."""

    cells: tuple[Cell, ...] = ()

    @classmethod
    def of(cls, cells: Iterable[Cell]) -> FactSheet:
        """Of several cells for the same place, the first one from the member's own host counts, or else the first one."""
        chosen: dict[tuple[Row, str], Cell] = {}
        for one in cells:
            earlier = chosen.get((one.row, one.member))
            if earlier is None or (one.is_local and not earlier.is_local):
                chosen[one.row, one.member] = one
        order = list(Row)
        return cls(tuple(sorted(chosen.values(), key=lambda one: (order.index(one.row), one.member))))

    @property
    def members(self) -> list[str]:
        """The names of the columns."""
        return sorted({one.member for one in self.cells})

    @property
    def marked(self) -> list[Cell]:
        """The unusual facts."""
        return [one for one in self.cells if one.is_marked]

    def cells_in(self, row: Row) -> list[Cell]:
        """The cells of one row that could be read."""
        return [one for one in self.cells if one.row is row]


class CellDraft:
    """Collects the phrases of one cell. The unusual ones come first, so that a short screen cuts only the others."""

    def __init__(self) -> None:
        self._unusual: list[str] = []
        self._usual: list[str] = []

    def add(self, phrase: str, *, is_unusual: bool = False) -> None:
        """Add a phrase, unless it is empty."""
        if phrase:
            (self._unusual if is_unusual else self._usual).append(phrase)

    def mark(self, phrase: str) -> None:
        """Add an unusual phrase, unless it is empty."""
        self.add(phrase, is_unusual=True)

    def cells(self, row: Row, member: str, *, is_local: bool = True) -> list[Cell]:
        """The cell, or none if nothing was read. People paste the sheet into bug reports, so secrets are masked."""
        text = redact_quote("; ".join(dict.fromkeys((*self._unusual, *self._usual))))
        cell = Cell(row=row, member=member, text=text, is_marked=bool(self._unusual), is_local=is_local)
        return [cell] if text else []


def quoted(words: str) -> str:
    """The words of another program in quotation marks; empty for none."""
    return f'"{" ".join(words.split())}"' if words else ""


def seconds_text(seconds: float) -> str:
    """A short time: `4 ms`, `2.1 s`."""
    return f"{seconds:.1f} s" if seconds >= 1 else f"{max(1, round(1000 * seconds))} ms"
