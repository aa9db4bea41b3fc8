"""What was measured, as lines of JSON: an interrupted run goes on where it was, and a finished one can be written down.

{"jobs": ["put", ...], "rounds": 5, "seconds": 1.0, "peer": "etcd 3.7.3"}
{"round": 0, "side": "ours", "cell": "put 16 over 1", "figures": {"rate": 21000.0, ...}}
"""

import json
from collections.abc import Collection
from dataclasses import asdict, dataclass
from pathlib import Path
from statistics import median

from bench.server.load import Figures


@dataclass(frozen=True, slots=True)
class Wish:
    """What a run measures."""

    jobs: tuple[str, ...]
    rounds: int
    seconds: float
    peer: str


class Record:
    """The figures of one run."""

    def __init__(self, path: Path, wish: Wish, lines: list[str]) -> None:
        self.wish = wish
        self._path = path
        self._figures: dict[tuple[int, str, str], Figures] = {}
        for line in lines:
            found = json.loads(line)
            self._figures[found["round"], found["side"], found["cell"]] = found["figures"]

    @classmethod
    def begin(cls, path: Path, wish: Wish) -> Record:
        """A new one in the place of the last."""
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(json.dumps(asdict(wish)) + "\n")
        return cls(path, wish, [])

    @classmethod
    def go_on(cls, path: Path) -> Record | None:
        """The last one; None when there is none. A line that an interruption cut is left out."""
        if not path.exists():
            return None
        text = path.read_text()
        whole = text[: text.rfind("\n") + 1]
        path.write_text(whole)
        head, *lines = whole.splitlines()
        wish = json.loads(head)
        return cls(path, Wish(**{**wish, "jobs": tuple(wish["jobs"])}), lines)

    def add(self, round_number: int, side: str, cell: str, figures: Figures) -> None:
        """Keep the figures of one cell."""
        self._figures[round_number, side, cell] = figures
        line = json.dumps({"round": round_number, "side": side, "cell": cell, "figures": figures})
        with self._path.open("a") as file:
            file.write(line + "\n")

    def has(self, round_number: int, side: str, cells: Collection[str]) -> bool:
        """Whether all `cells` were measured in that round."""
        return all((round_number, side, cell) in self._figures for cell in cells)

    def cells(self) -> list[str]:
        """Those that both sides have, in the order in which they were measured."""
        found = dict.fromkeys(cell for _, _, cell in self._figures)
        return [cell for cell in found if all(self._of(side, cell) for side in ("ours", "theirs"))]

    def knows(self, cell: str, figure: str) -> bool:
        """Whether the cell has this figure."""
        return all(figure in each for each in self._of("ours", cell))

    def median(self, side: str, cell: str, figure: str) -> float:
        """Over the rounds that have it."""
        return median(each[figure] for each in self._of(side, cell))

    def rounds(self) -> int:
        """How many rounds the least measured cell has."""
        return min((len(self._of(side, cell)) for cell in self.cells() for side in ("ours", "theirs")), default=0)

    def _of(self, side: str, cell: str) -> list[Figures]:
        return [figures for (_, whose, what), figures in self._figures.items() if (whose, what) == (side, cell)]
