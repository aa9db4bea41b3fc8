"""Finds where an object contains a text, a label, a field or a JSONPath: pure functions over JSON.

    pods production/web    spec.containers[0].image    registry.example.com/web:1.4

Each match is a path and the value at it. Objects are searched as given: callers that must not show the values of Secrets remove
these values first.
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
"""The field whose values are also searched after decoding, by kind."""


class Match(NamedTuple):
    """A path in an object, and the value at it."""

    path: str
    value: Any
    decoded: str = ""
    """The text in a `value` of base64, if only that text matches."""


Search = Callable[[JsonObject], Iterator[Match]]
"""A search that is applied to one object after the other."""


def for_text(wanted: str, *, ignore_case: bool) -> Search:
    """Every value and every field name that contains the text `wanted`."""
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
    """Objects whose labels match a selector such as `app=web,tier in (a,b)`. Raises `FormatError`."""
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
    """Objects whose fields match a selector such as `spec.nodeName=node-a`. Raises `FormatError`."""
    wanted = read_field_selector(selector)

    def search(item: JsonObject) -> Iterator[Match]:
        if wanted.fits(item):
            for term in wanted.terms:
                yield Match(term.path, term.value if term.is_equal else f"not {term.value}")

    return search


def for_jsonpath(path: str) -> Search:
    """Objects in which a JSONPath finds something. Raises `FormatError` if `path` is not a path."""
    template = read_template(path if path.startswith("{") and path.count("{") > 1 else relaxed(path))

    def search(item: JsonObject) -> Iterator[Match]:
        try:
            found = template.find(item)
        except FormatError:
            return  # the path does not apply to objects of this kind
        for values in found:
            for value in values:
                yield Match(path, value)

    return search


def _decoded_values(item: JsonObject) -> Iterator[tuple[str, str]]:
    """The path and the text of each value in base64. A redacted value is not base64."""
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
