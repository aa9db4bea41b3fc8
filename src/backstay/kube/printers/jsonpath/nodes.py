"""The syntax tree of a JSONPath template, which the parser builds and the evaluator consumes."""

from typing import Any, NamedTuple


class Constant(NamedTuple):
    """A literal: quoted text, text outside braces, a number or a boolean."""

    value: Any


class Field(NamedTuple):
    """A node that selects a field by name."""

    name: str


class Wildcard(NamedTuple):
    """A node that selects every value of a map or list."""


class Recursive(NamedTuple):
    """A recursive descent node, which selects a value and its descendants."""


class Slice(NamedTuple):
    """A list slice or index. `stop` is None for the end of the list, and `is_one` is true for a single index."""

    start: int | None
    stop: int | None
    step: int | None
    is_one: bool


class Union(NamedTuple):
    """A node that concatenates the results of several paths."""

    paths: tuple[Path, ...]


class Filter(NamedTuple):
    """A node that selects the list elements that satisfy a comparison. If `operator` is empty, it selects the elements
    in which the path `left` exists.
    """

    left: Path
    operator: str
    right: Path


Node = Constant | Field | Wildcard | Recursive | Slice | Union | Filter


class Path(NamedTuple):
    """A sequence of nodes, each of which is applied to the results of the previous node."""

    nodes: tuple[Node, ...]


class Range(NamedTuple):
    """A `range` block, whose body is evaluated once for each value that the path matches."""

    path: Path
    body: tuple[Part, ...]


Part = Path | Range
