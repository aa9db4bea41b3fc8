r"""Parse and evaluate `--field-selector` expressions, such as `metadata.name=web,status.phase!=Running`.

Unlike the API server, which supports only a few fields per kind, backstay accepts any dotted path. A missing field is
treated as an empty string, except for a few that default to `false` or `0` as in the API server. Use `\,`, `\=` and
`\\` for a literal comma, equals sign and backslash.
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
"""The object paths of the selector fields whose names differ from their location in the object."""
_TERM = re.compile(r"([\w.\-/]+)(==|!=|=)((?:\\[\\,=]|[^\\,=])*)")


class FieldTerm(NamedTuple):
    """One term of a field selector, which requires a field to equal or not equal a value."""

    path: str
    value: str
    is_equal: bool

    @property
    def places(self) -> tuple[tuple[str, ...], ...]:
        """The paths at which the field may be stored in an object."""
        return _PLACES.get(self.path) or (tuple(self.path.split(".")),)

    def fits(self, item: JsonObject) -> bool:
        """Check whether the object satisfies this term."""
        found = next((value for path in self.places if (value := part(item, *path)) is not None), None)
        text = str(found).lower() if isinstance(found, bool) else str(found)
        if found is None:
            text = _ABSENT.get(self.path, "")
        return (text == self.value) is self.is_equal


class FieldSelector(NamedTuple):
    """A field selector whose terms must all match. An empty selector matches every object."""

    terms: tuple[FieldTerm, ...] = ()

    def fits(self, item: JsonObject) -> bool:
        """Check whether the object satisfies every term of the selector."""
        return all(term.fits(item) for term in self.terms)


def read_field_selector(line: str) -> FieldSelector:
    """Parse a field selector, or raise `FormatError` if it is invalid."""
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
