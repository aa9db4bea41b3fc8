"""The definition of a table column, and helpers that many cells use."""

from collections.abc import Callable, Iterable
from datetime import datetime
from typing import Any, NamedTuple

from backstay.kube.printers.ages import age
from backstay.kube.printers.label_selectors import selector_text
from backstay.kube.values import JsonObject

NONE = "<none>"
UNSET = "<unset>"


class Context(NamedTuple):
    """What a cell may depend on besides the object."""

    now: datetime


Cell = str | int | float | bool | None
CellOf = Callable[[JsonObject, Context], Cell]


class Column(NamedTuple):
    """One column: its heading and the function that fills it. `wide` columns are shown only with `-o wide`."""

    title: str
    cell: CellOf
    wide: bool = False
    is_name: bool = False
    """Whether the cell is the object's name, which is prefixed with its kind if the table mixes kinds."""


def part(value: Any, *path: str) -> Any:
    """The value at `path` below `value`; None if there is none, or if a part of the path is not an object."""
    for name in path:
        if not isinstance(value, dict):
            return None
        value = value.get(name)
    return value


def text(value: Any, *path: str, default: str = "") -> str:
    """The string at `path`, or `default` if it is missing or empty."""
    found = part(value, *path)
    return default if found is None or found == "" else str(found)


def number(value: Any, *path: str, default: int = 0) -> int:
    """The number at `path`."""
    found = part(value, *path)
    return found if isinstance(found, int) and not isinstance(found, bool) else default


def flag(value: Any, *path: str, default: bool = False) -> bool:
    """The boolean at `path`."""
    found = part(value, *path)
    return found if isinstance(found, bool) else default


def items(value: Any, *path: str) -> list[JsonObject]:
    """The objects in the list at `path`; other elements are left out."""
    found = part(value, *path)
    return [element for element in found if isinstance(element, dict)] if isinstance(found, list) else []


def words(value: Any, *path: str) -> list[str]:
    """The elements of the list at `path` as strings."""
    found = part(value, *path)
    return [str(element) for element in found] if isinstance(found, list) else []


def size(value: Any, *path: str) -> int:
    """The number of elements in the list or map at `path`."""
    found = part(value, *path)
    return len(found) if isinstance(found, dict | list) else 0


def conditions(value: JsonObject) -> dict[str, JsonObject]:
    """The conditions of an object's status by type. If a type occurs twice, its last condition counts."""
    return {text(condition, "type"): condition for condition in items(value, "status", "conditions")}


def is_true(condition: JsonObject | None) -> bool:
    """Whether a condition exists and is true."""
    return condition is not None and condition.get("status") == "True"


def labels_text(labels: Any) -> str:
    """`a=1,b=2`, sorted by name; `<none>` if there are no labels."""
    if not isinstance(labels, dict) or not labels:
        return NONE
    return ",".join(f"{name}={labels[name]}" for name in sorted(labels))


def selector_or_none(selector: Any) -> str:
    """A label selector as one line; `<none>` if it has no conditions."""
    return selector_text(selector) or NONE


def first_few(texts: Iterable[str], most: int = 3, separator: str = ",") -> str:
    """The first `most` of `texts`, and the number of the remaining texts; `<unset>` if there are no texts."""
    every = list(texts)
    shown = separator.join(every[:most])
    return f"{shown} + {len(every) - most} more..." if len(every) > most else shown or UNSET


def name_of(item: JsonObject, _: Context) -> str:
    """The object's name."""
    return text(item, "metadata", "name")


def age_of(item: JsonObject, context: Context) -> str:
    """The time since the object was created."""
    return age(part(item, "metadata", "creationTimestamp"), context.now)


def created_at(item: JsonObject, _: Context) -> str:
    """The creation time of the object, for kinds without a table of their own."""
    return text(item, "metadata", "creationTimestamp", default="0001-01-01T00:00:00Z")


def at(*path: str, default: str = "") -> CellOf:
    """A cell with the text at `path`."""
    return lambda item, _: text(item, *path, default=default)


def number_at(*path: str) -> CellOf:
    """A cell with the number at `path`."""
    return lambda item, _: number(item, *path)


def flag_at(*path: str, default: bool = False) -> CellOf:
    """A cell with the boolean at `path`."""
    return lambda item, _: flag(item, *path, default=default)


def size_at(*path: str) -> CellOf:
    """A cell with the number of elements at `path`."""
    return lambda item, _: size(item, *path)


NAME = Column("Name", name_of, is_name=True)
AGE = Column("Age", age_of)
CREATED_AT = Column("Created At", created_at)
