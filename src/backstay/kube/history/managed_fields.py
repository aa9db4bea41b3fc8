"""Finds out who wrote each line of an object's YAML, from the fields that `metadata.managedFields` lists for each manager.

    replicas: 3              kube-controller-manager
    template:                (nobody: a field that only holds other fields)
      containers:
      - image: shop:2.1      deployer

If several managers own a field, the one with the last write counts.
"""

import json
from collections.abc import Sequence
from typing import Any, NamedTuple

import yaml

from backstay.kube.printers.columns import items, text
from backstay.kube.values import JsonObject

_LOADER = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


class _Owned(NamedTuple):
    """The fields of one manager at and below one place of the object."""

    manager: str
    fields: dict[str, Any]


def line_writers(written: str, item: JsonObject) -> list[str]:
    """The manager for each line of `written`, which is the YAML of `item`; empty for lines that no manager owns."""
    entries = sorted(items(item, "metadata", "managedFields"), key=lambda entry: text(entry, "time"))
    owned = [_Owned(text(entry, "manager"), _fields(entry.get("fieldsV1"))) for entry in entries]
    lines = written.splitlines()
    found: dict[int, str] = {}
    if owned and (root := yaml.compose(written, Loader=_LOADER)) is not None:
        _note(root, item, owned, "", found)
    writers, last = [], ""
    for number in range(len(lines)):
        last = found.get(number, last)  # a long text takes several lines
        writers.append(last)
    return writers


def _note(node: yaml.Node, value: Any, owned: Sequence[_Owned], above: str, found: dict[int, str]) -> None:
    """Note the writers of the lines below `node`. `above` is the manager that owns `node` as a whole; empty if there is none."""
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
    found[line] = owner or found.get(line, "")  # an element of a list begins on the line of its first field
    _note(node, value, below, whole, found)


def _is_about(name: str, element: Any) -> bool:
    """Whether a part of a field set names this element of a list: `k:{"name":"web"}` or `v:"a"`."""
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
