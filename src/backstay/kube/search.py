"""Search JSON objects by text, label selector, field selector or JSONPath.

    pods production/web    spec.containers[0].image    registry.example.com/web:1.4

Each match consists of a path and its value. These functions are pure and do not redact anything, so callers that must
hide Secret values have to remove them first.
"""

import base64
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, NamedTuple

from backstay.errors import FormatError
from backstay.kube.printers.field_selectors import read_field_selector
from backstay.kube.printers.jsonpath import read_template, relaxed
from backstay.kube.printers.label_selectors import read_label_selector
from backstay.kube.safe_access import mapping
from backstay.kube.values import JsonObject

BASE64_FIELDS = {"Secret": "data", "ConfigMap": "binaryData"}
"""The base64-encoded field of each kind, whose values are also searched after decoding."""


class Match(NamedTuple):
    """A search result: a path in an object and the value at that path."""

    path: str
    value: Any
    decoded: str = ""
    """The decoded text of a base64 `value`, if only the decoded text matched."""


Search = Callable[[JsonObject], Iterator[Match]]
"""A function that yields the matches in one object."""


def for_text(wanted: str, *, ignore_case: bool) -> Search:
    """Return a search for values and field names that contain the text `wanted`."""
    wanted = wanted.casefold() if ignore_case else wanted

    def fits(text: str) -> bool:
        return wanted in (text.casefold() if ignore_case else text)

    def search(item: JsonObject) -> Iterator[Match]:
        decoded = dict(_decoded_values(item))
        waiting: list[tuple[str, str, Any]] = [("", "", item)]
        while waiting:
            path, name, value = waiting.pop()
            is_scalar = value is not None and not isinstance(value, dict | list)
            if (name and fits(name)) or (is_scalar and fits(_text(value))):
                yield Match(path, value)
            elif path in decoded and fits(decoded[path]):
                yield Match(path, value, decoded[path])
            if isinstance(value, dict):
                waiting += reversed([(_joined(path, field), field, element) for field, element in value.items()])
            elif isinstance(value, list):
                waiting += reversed([(f"{path}[{index}]", "", element) for index, element in enumerate(value)])

    return search


def for_label(selector: str) -> Search:
    """Return a search for objects that match a label selector such as `app=web,tier in (a,b)`. Raise `FormatError` if
    the selector is invalid.
    """
    wanted = read_label_selector(selector)
    names = tuple(requirement.name for requirement in wanted.requirements)

    def search(item: JsonObject) -> Iterator[Match]:
        metadata = item.get("metadata")
        labels = metadata.get("labels") if isinstance(metadata, dict) else None
        if wanted.fits(labels):
            known = labels if isinstance(labels, dict) else {}
            yield Match("metadata.labels", {name: known[name] for name in names if name in known})

    return search


def for_field(selector: str) -> Search:
    """Return a search for objects that match a field selector such as `spec.nodeName=node-a`. Raise `FormatError` if
    the selector is invalid.
    """
    wanted = read_field_selector(selector)

    def search(item: JsonObject) -> Iterator[Match]:
        if wanted.fits(item):
            for term in wanted.terms:
                yield Match(term.path, term.value if term.is_equal else f"not {term.value}")

    return search


def for_jsonpath(path: str) -> Search:
    """Return a search for the values that a JSONPath matches. Raise `FormatError` if `path` is invalid."""
    template = read_template(path if path.startswith("{") and path.count("{") > 1 else relaxed(path))

    def search(item: JsonObject) -> Iterator[Match]:
        try:
            found = template.find(item)
        except FormatError:
            return  # The path does not apply to this kind of object.
        for values in found:
            for value in values:
                yield Match(path, value)

    return search


def _decoded_values(item: JsonObject) -> Iterator[tuple[str, str]]:
    """Yield the path and decoded text of each base64 value. Redacted values are skipped because they are not valid base64."""
    if field := BASE64_FIELDS.get(str(item.get("kind"))):
        for name, value in mapping(item, field).items():
            with suppress(ValueError, TypeError):
                yield _joined(field, name), base64.b64decode(value, validate=True).decode(errors="replace")


def _joined(path: str, name: str) -> str:
    if any(character in name for character in "./[]") or not name:
        return f"{path}['{name}']"
    return f"{path}.{name}" if path else name


def _text(value: Any) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    return str(value)
