"""Attribute each line of an object's YAML to the field manager that wrote it, using `metadata.managedFields`.

    replicas: 3              kube-controller-manager
    template:                (none: this field only contains other fields)
      containers:
      - image: shop:2.1      deployer

If several managers own a field, the one that wrote most recently is shown.
"""

import json
from collections.abc import Sequence
from typing import Any, NamedTuple

import yaml

from backstay.kube.printers.columns import items, text
from backstay.kube.values import JsonObject

_LOADER = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


class _Owned(NamedTuple):
    """The fields that one field manager owns in a subtree of the object."""

    manager: str
    fields: dict[str, Any]


def line_writers(written: str, item: JsonObject) -> list[str]:
    """Return the field manager of each line of `written`, the YAML form of `item`. Lines without a manager get an empty string."""
    entries = sorted(items(item, "metadata", "managedFields"), key=lambda entry: text(entry, "time"))
    owned = [_Owned(text(entry, "manager"), _fields(entry.get("fieldsV1"))) for entry in entries]
    lines = written.splitlines()
    found: dict[int, str] = {}
    if owned and (root := yaml.compose(written, Loader=_LOADER)) is not None:
        _note(root, item, owned, "", found)
    writers, last = [], ""
    for number in range(len(lines)):
        last = found.get(number, last)  # Continuation lines of a multi-line value inherit the previous line's manager.
        writers.append(last)
    return writers


def _note(node: yaml.Node, value: Any, owned: Sequence[_Owned], above: str, found: dict[int, str]) -> None:
    """Record the field manager of each line below `node` in `found`.

    `above` is the manager that owns the whole of `node`, or an empty string if there is none.
    """
    if isinstance(node, yaml.MappingNode):
        for key, inner in node.value:
            below = [
                _Owned(owner.manager, owner.fields[f"f:{key.value}"])
                for owner in owned
                if f"f:{key.value}" in owner.fields
            ]
            _note_line(
                key.start_mark.line,
                inner,
                value.get(key.value) if isinstance(value, dict) else None,
                below,
                above,
                found,
            )
    elif isinstance(node, yaml.SequenceNode):
        values = value if isinstance(value, list) else []
        for inner, element in zip(node.value, values, strict=False):
            below = [
                _Owned(owner.manager, _fields(fields))
                for owner in owned
                for name, fields in owner.fields.items()
                if _is_about(name, element)
            ]
            _note_line(inner.start_mark.line, inner, element, below, above, found)


def _note_line(
    line: int, node: yaml.Node, value: Any, below: Sequence[_Owned], above: str, found: dict[int, str]
) -> None:
    whole = next((entry.manager for entry in reversed(below) if not entry.fields), above)
    owner = next((entry.manager for entry in reversed(below) if not entry.fields or "." in entry.fields), above)
    found[line] = owner or found.get(line, "")  # A list element starts on the same line as its first field.
    _note(node, value, below, whole, found)


def _is_about(name: str, element: Any) -> bool:
    """Check whether a `managedFields` key, such as `k:{"name":"web"}` or `v:"a"`, identifies the given list element."""
    kind, _, rest = name.partition(":")
    if kind not in ("k", "v"):
        return False
    try:
        wanted = json.loads(rest)
    except ValueError:
        return False
    if kind == "v":
        return bool(wanted == element)
    return isinstance(element, dict) and isinstance(wanted, dict) and wanted.items() <= _plain(element).items()


def _plain(element: JsonObject) -> JsonObject:
    return {name: value for name, value in element.items() if not isinstance(value, dict | list)}


def _fields(value: Any) -> dict[str, Any]:
    return value if isinstance(value, dict) else {}
