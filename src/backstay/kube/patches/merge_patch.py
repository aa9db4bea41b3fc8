"""JSON Merge Patch (RFC 7386): a map is merged, null removes a field, and any other value replaces it.

As in kustomize, a patch of a built-in type is strategic: it merges lists such as `containers` element by element, and does not
replace them. `$patch: delete` removes an element or a map, and `$patch: replace` replaces its map or list.
"""

from __future__ import annotations

import copy
from typing import Any

_DIRECTIVE = "$patch"
_MERGE_KEYS = {
    **dict.fromkeys(
        (
            "containers", "initContainers", "ephemeralContainers", "volumes", "env", "imagePullSecrets", "secrets",
            "webhooks", "matchConditions", "variables", "resourceClaims", "schedulingGates",
        ),
        ("name",),
    ),
    "ports": ("containerPort", "port"),
    "volumeMounts": ("mountPath",),
    "volumeDevices": ("devicePath",),
    "hostAliases": ("ip",),
    "topologySpreadConstraints": ("topologyKey",),
    "ownerReferences": ("uid",),
}  # fmt: skip
"""The field that identifies an element of each list; for `ports`, that of a container and that of a Service."""


def check_directives(patch: Any) -> None:
    """Raise `ValueError` if the patch has a directive that `merge` does not support."""
    if isinstance(patch, dict):
        if patch.get(_DIRECTIVE, "delete") not in ("delete", "replace"):
            raise ValueError(f"`{_DIRECTIVE}` must be delete or replace")
        for name in patch:
            if name.startswith(("$retainKeys", "$setElementOrder", "$deleteFromPrimitiveList")):
                raise ValueError(f"`{name}` is not supported; use a JSON patch")
    for inner in patch.values() if isinstance(patch, dict) else patch if isinstance(patch, list) else ():
        check_directives(inner)


def is_deletion(patch: Any) -> bool:
    """Whether the patch removes the value that it is applied to."""
    return patch is None or _directive(patch) == "delete"


def merge(value: Any, patch: Any, *, is_strategic: bool = False) -> Any:
    """`value` with `patch`; the result shares the unchanged parts with `value`. Raises `ValueError` if a list cannot be merged."""
    if not isinstance(patch, dict):
        return copy.deepcopy(patch)
    merged = dict(value) if isinstance(value, dict) and _directive(patch) != "replace" else {}
    for name, change in patch.items():
        if name == _DIRECTIVE:
            continue
        if is_deletion(change):
            merged.pop(name, None)
        elif isinstance(change, list):
            merged[name] = _merge_list(name, merged.get(name), change, is_strategic=is_strategic)
        else:
            merged[name] = merge(merged.get(name), change, is_strategic=is_strategic)
    return merged


def _merge_list(name: str, value: Any, patch: list[Any], *, is_strategic: bool) -> list[Any]:
    changes = [change for change in patch if change != {_DIRECTIVE: "replace"}]
    merged = list(value) if isinstance(value, list) else []
    key = _merge_key(name, merged or changes) if is_strategic and changes == patch else ""
    if not key:
        if any(map(_directive, changes)):
            raise ValueError(f"the list `{name}` can only be replaced as a whole; use a JSON patch for one element")
        return copy.deepcopy(changes)
    for change in changes:
        if not isinstance(change, dict) or key not in change:
            raise ValueError(f"every element of `{name}` in the patch needs `{key}`")
        index = next((index for index, element in enumerate(merged) if _is_meant(element, change, key)), len(merged))
        old = merged[index] if index < len(merged) else {}
        merged[index : index + 1] = [] if is_deletion(change) else [merge(old, change, is_strategic=True)]
    return merged


def _is_meant(element: Any, change: Any, key: str) -> bool:
    """One number may be both a TCP port and a UDP port."""
    protocol = element.get("protocol", "TCP")
    return bool(element[key] == change[key] and change.get("protocol", protocol) == protocol)


def _merge_key(name: str, elements: list[Any]) -> str:
    keys = _MERGE_KEYS.get(name, ())
    return next((key for key in keys if all(isinstance(each, dict) and key in each for each in elements)), "")


def _directive(patch: Any) -> Any:
    return patch.get(_DIRECTIVE) if isinstance(patch, dict) else None
