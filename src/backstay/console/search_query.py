"""Parses the text entered in the object search box.

    web                          part of a name
    pod web, deploy/web          a kind and part of a name; a word can also be a namespace or part of an API group
    app=web,tier in (a,b)        labels or annotations
    pods spec.nodeName=node-a    a field

An object must match every word and every condition.
"""

import re
from typing import NamedTuple

from backstay.errors import FormatError
from backstay.kube.printers.field_selectors import FieldTerm
from backstay.kube.printers.label_selectors import Requirement, read_label_selector
from backstay.kube.resources import Resource, Resources, is_of_kubernetes
from backstay.kube.safe_access import mapping
from backstay.kube.values import Identity, JsonObject

_CONDITION = re.compile(r"(?<![^\s,])([\w./-]+)(?:(==|!=|=)([^\s,=]*)|\s+(?:not)?in\s*\([^()]*\))(?![^\s,])")
_BETWEEN_WORDS = re.compile(r"[\s/*,]+")
_FIELDS = ("spec.", "status.", "metadata.", "involvedObject.")
_SHORTEST_GROUP = 4
"""The minimum length of a word that is matched against API groups. Shorter words, such as `io`, would match too many groups."""


class Condition(NamedTuple):
    """A search condition on a label, annotation or field, together with its original text."""

    text: str
    label: Requirement

    @property
    def is_field(self) -> bool:
        """Whether the name is unambiguously a field path rather than a label or annotation key."""
        return self.label.name.startswith(_FIELDS) and "/" not in self.label.name

    @property
    def needed_text(self) -> str:
        """A substring that a matching object normally contains, or an empty string if there is none."""
        return self.label.values[0] if self.label.operator == "In" and len(self.label.values) == 1 else ""

    def fits(self, item: JsonObject) -> bool:
        """Check whether an object satisfies the condition."""
        name, operator, values = self.label
        if self.is_field:
            is_among = any(FieldTerm(name, value, is_equal=True).fits(item) for value in values)
        else:
            found = (mapping(item, "metadata", section).get(name) for section in ("labels", "annotations"))
            is_among = any(candidate in values for candidate in found) or any(
                value and FieldTerm(name, value, is_equal=True).fits(item) for value in values
            )
        return is_among is (operator == "In")

    def fits_selector(self, item: JsonObject) -> bool:
        """Check whether a standard label or field selector would also match this object. The console's search matches
        annotations as well as labels, but a standard selector does not.
        """
        labels = mapping(item, "metadata", "labels")
        return self.is_field or (labels.get(self.label.name) in self.label.values) is (self.label.operator == "In")


class Question(NamedTuple):
    """A parsed search query. `words` are lower-cased, and `kinds` maps each word that is a resource name to that
    resource.

    `text` is the original input with the conditions removed.
    """

    words: tuple[str, ...]
    kinds: dict[str, Resource]
    conditions: tuple[Condition, ...]
    text: str

    def name_parts(self, identity: Identity) -> list[str]:
        """Return the search words that must appear in an object's name. Words that match the object's kind or namespace
        are excluded.
        """
        return [word for word in self.words if word != identity.namespace and not self.names_kind(word, identity)]

    def names_kind(self, word: str, identity: Identity) -> bool:
        """Check whether a word matches an object's kind or, for a custom resource, part of its API group."""
        kind = self.kinds.get(word)
        if kind is not None and (kind.resource, kind.group) == (identity.resource, identity.group):
            return True
        return len(word) >= _SHORTEST_GROUP and word in identity.group and not is_of_kubernetes(identity.group)

    def in_values(self) -> tuple[Resource | None, str]:
        """Split the query into an optional kind and the text to search for in values, as in `pods CrashLoopBackOff`."""
        first, _, rest = self.text.partition(" ")
        kind = self.kinds.get(first.lower())
        return (kind, rest.strip()) if kind is not None and rest else (None, self.text)


def read_question(typed: str, resources: Resources) -> Question:
    """Parse the search text `typed`. Anything that is not a valid condition is treated as search words."""
    conditions = []

    def taken(found: re.Match[str]) -> str:
        name, operator, value = found.groups()
        if operator:
            conditions.append(Condition(found[0], Requirement(name, "NotIn" if operator == "!=" else "In", (value,))))
            return ""
        try:
            conditions.append(Condition(found[0], *read_label_selector(found[0]).requirements))
        except FormatError:
            return found[0]
        return ""

    text = _CONDITION.sub(taken, typed).strip(", " if conditions else " ")
    words = tuple(filter(None, _BETWEEN_WORDS.split(text.lower())))
    kinds = {word: kind for word in words if (kind := resources.find(word)) is not None}
    return Question(words, kinds, tuple(conditions), text)
