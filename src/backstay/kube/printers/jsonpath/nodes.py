"""The parts of a JSONPath template, as the parser creates them and the evaluation uses them."""

from typing import Any, NamedTuple


class Constant(NamedTuple):
    """Text between quotes or braces, a number or a boolean."""

    value: Any


class Field(NamedTuple):
    """The value of a field."""

    name: str


class Wildcard(NamedTuple):
    """Every value of a map or list."""


class Recursive(NamedTuple):
    """A value and all values below it."""


class Slice(NamedTuple):
    """Elements of a list. `stop` is None for the end; `is_one` is true for a single index."""

    start: int | None
    stop: int | None
    step: int | None
    is_one: bool


class Union(NamedTuple):
    """The results of several paths, one after the other."""

    paths: tuple[Path, ...]


class Filter(NamedTuple):
    """The elements of a list that match. If `operator` is empty, an element matches if the path `left` exists in it."""

    left: Path
    operator: str
    right: Path


Node = Constant | Field | Wildcard | Recursive | Slice | Union | Filter


class Path(NamedTuple):
    """Nodes. Each node is applied to the results of the previous node."""

    nodes: tuple[Node, ...]


class Range(NamedTuple):
    """Parts that are evaluated once for each value that a path finds."""

    path: Path
    body: tuple[Part, ...]


Part = Path | Range
