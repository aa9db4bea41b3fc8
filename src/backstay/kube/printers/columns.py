"""The table column type, and shared helpers for computing cell values."""

from collections.abc import Callable, Iterable
from datetime import datetime
from typing import Any, NamedTuple

from backstay.kube.printers.ages import age
from backstay.kube.printers.label_selectors import selector_text
from backstay.kube.values import JsonObject

NONE = "<none>"
UNSET = "<unset>"


class Context(NamedTuple):
    """The inputs to a table cell other than the object itself."""

    now: datetime


Cell = str | int | float | bool | None
CellOf = Callable[[JsonObject, Context], Cell]


class Column(NamedTuple):
    """A table column, with its heading and the function that computes its cells. Columns marked `wide` are shown only
    with `-o wide`.
    """

    title: str
    cell: CellOf
    wide: bool = False
    is_name: bool = False
    """Whether the cell is the object's name, which is prefixed with its kind if the table mixes kinds."""


def part(value: Any, *path: str) -> Any:
    """Return the nested value at `path`, or None if it is missing or an intermediate value is not a mapping."""
    for name in path:
        if not isinstance(value, dict):
            return None
        value = value.get(name)
    return value


def text(value: Any, *path: str, default: str = "") -> str:
    """Return the value at `path` as a string, or `default` if it is missing or empty."""
    found = part(value, *path)
    return default if found is None or found == "" else str(found)


def number(value: Any, *path: str, default: int = 0) -> int:
    """Return the integer at `path`, or `default` if it is missing or not an integer."""
    found = part(value, *path)
    return found if isinstance(found, int) and not isinstance(found, bool) else default


def flag(value: Any, *path: str, default: bool = False) -> bool:
    """Return the boolean at `path`, or `default` if it is missing or not a boolean."""
    found = part(value, *path)
    return found if isinstance(found, bool) else default


def items(value: Any, *path: str) -> list[JsonObject]:
    """Return the JSON objects in the list at `path`, skipping elements of other types."""
    found = part(value, *path)
    return [element for element in found if isinstance(element, dict)] if isinstance(found, list) else []


def words(value: Any, *path: str) -> list[str]:
    """Return the elements of the list at `path` as strings."""
    found = part(value, *path)
    return [str(element) for element in found] if isinstance(found, list) else []


def size(value: Any, *path: str) -> int:
    """Return the number of elements in the list or map at `path`."""
    found = part(value, *path)
    return len(found) if isinstance(found, dict | list) else 0


def conditions(value: JsonObject) -> dict[str, JsonObject]:
    """Return an object's status conditions, keyed by type. If a type occurs more than once, the last occurrence is used."""
    return {text(condition, "type"): condition for condition in items(value, "status", "conditions")}


def is_true(condition: JsonObject | None) -> bool:
    """Check whether a condition is present and has the status `True`."""
    return condition is not None and condition.get("status") == "True"


def labels_text(labels: Any) -> str:
    """Format labels as `a=1,b=2`, sorted by name, or return `<none>` if there are no labels."""
    if not isinstance(labels, dict) or not labels:
        return NONE
    return ",".join(f"{name}={labels[name]}" for name in sorted(labels))


def selector_or_none(selector: Any) -> str:
    """Format a label selector on one line, or return `<none>` if it is empty."""
    return selector_text(selector) or NONE


def first_few(texts: Iterable[str], most: int = 3, separator: str = ",") -> str:
    """Join up to `most` strings and append the number omitted. Return `<unset>` if `texts` is empty."""
    every = list(texts)
    shown = separator.join(every[:most])
    return f"{shown} + {len(every) - most} more..." if len(every) > most else shown or UNSET


def name_of(item: JsonObject, _: Context) -> str:
    """Return the object's `metadata.name`."""
    return text(item, "metadata", "name")


def age_of(item: JsonObject, context: Context) -> str:
    """Format the time since the object was created."""
    return age(part(item, "metadata", "creationTimestamp"), context.now)


def created_at(item: JsonObject, _: Context) -> str:
    """Return the object's creation timestamp, which is shown for kinds that have no dedicated table."""
    return text(item, "metadata", "creationTimestamp", default="0001-01-01T00:00:00Z")


def at(*path: str, default: str = "") -> CellOf:
    """Return a cell function that shows the string at `path`."""
    return lambda item, _: text(item, *path, default=default)


def number_at(*path: str) -> CellOf:
    """Return a cell function that shows the integer at `path`."""
    return lambda item, _: number(item, *path)


def flag_at(*path: str, default: bool = False) -> CellOf:
    """Return a cell function that shows the boolean at `path`."""
    return lambda item, _: flag(item, *path, default=default)


def size_at(*path: str) -> CellOf:
    """Return a cell function that shows the number of elements at `path`."""
    return lambda item, _: size(item, *path)


NAME = Column("Name", name_of, is_name=True)
AGE = Column("Age", age_of)
CREATED_AT = Column("Created At", created_at)
