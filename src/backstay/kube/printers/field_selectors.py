"""Field selectors, as users type them after `--field-selector`: `metadata.name=web,status.phase!=Running`.

The API server supports only a few fields of each kind, but backstay supports all fields. A missing field counts as an empty string;
a few missing fields count as `false` or `0`, as in the API server. `\\,`, `\\=` and `\\\\` stand for the characters themselves.
"""

import re
from typing import NamedTuple

from backstay.errors import FormatError
from backstay.kube.values import JsonObject
lazy from backstay.kube.printers.columns import part

_ABSENT = {"spec.unschedulable": "false", "spec.hostNetwork": "false", "status.successful": "0"}
_PLACES = {
    "status.successful": (("status", "succeeded"),),
    "source": (("source", "component"), ("reportingComponent",)),
}
"""The places of fields that have another name in the selector than in the object."""
_TERM = re.compile(r"([\w.\-/]+)(==|!=|=)((?:\\[\\,=]|[^\\,=])*)")


class FieldTerm(NamedTuple):
    """One field, and the value that it must have or must not have."""

    path: str
    value: str
    is_equal: bool

    @property
    def places(self) -> tuple[tuple[str, ...], ...]:
        """The paths at which an object may have the field."""
        return _PLACES.get(self.path) or (tuple(self.path.split(".")),)

    def fits(self, item: JsonObject) -> bool:
        """Whether the object matches the term."""
        found = next((value for path in self.places if (value := part(item, *path)) is not None), None)
        text = str(found).lower() if isinstance(found, bool) else str(found)
        if found is None:
            text = _ABSENT.get(self.path, "")
        return (text == self.value) is self.is_equal


class FieldSelector(NamedTuple):
    """Terms that must all match; without terms, every object matches."""

    terms: tuple[FieldTerm, ...] = ()

    def fits(self, item: JsonObject) -> bool:
        """Whether the object matches."""
        return all(term.fits(item) for term in self.terms)


def read_field_selector(line: str) -> FieldSelector:
    """Parse `line`. Raises `FormatError` if it is not a field selector."""
    terms, position = [], 0
    while position < len(line):
        found = _TERM.match(line, position)
        if found is None or line[found.end() : found.end() + 1] not in ("", ","):
            raise FormatError(
                f"{line!r} is not a valid field selector",
                offset=position,
                why="each term must be PATH=VALUE or PATH!=VALUE",
            )
        value = re.sub(r"\\(.)", r"\1", found[3])
        terms.append(FieldTerm(found[1], value, found[2] != "!="))
        position = found.end() + 1
    return FieldSelector(tuple(terms))
