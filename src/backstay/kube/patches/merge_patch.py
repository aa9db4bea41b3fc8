"""JSON Merge Patch (RFC 7386): maps are merged, null removes a field, and any other value replaces the field.

As in kustomize, patches for built-in types are strategic merge patches, so lists such as `containers` are merged
element by element instead of being replaced. Elements from the patch are placed first, except that existing ports and
topology spread constraints keep their position. `$patch: delete` removes an element or map, and `$patch: replace`
replaces the enclosing map or list.
"""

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
"""The merge key that identifies the elements of each list. `ports` uses `containerPort` in a container and `port` in a Service."""
_TWO_KEYS = {"ports": ("protocol", "TCP"), "topologySpreadConstraints": ("whenUnsatisfiable", "")}
"""The lists that have a secondary merge key, each mapped to that key's name and default value. In these lists,
kustomize leaves a patched element in its original position.
"""
_REPLACED = (("imagePullSecrets",), ("ports",))
"""The top-level lists that a patch replaces instead of merging: `imagePullSecrets` in ServiceAccounts and `ports` in
EndpointSlices. Nested lists with the same names are still merged.
"""


def check_directives(patch: Any) -> None:
    """Raise `ValueError` if the patch contains a directive that `merge` does not support."""
    if isinstance(patch, dict):
        if patch.get(_DIRECTIVE, "delete") not in ("delete", "merge", "replace"):
            raise ValueError(f"`{_DIRECTIVE}` must be delete, merge or replace")
        for name in patch:
            if name.startswith(("$retainKeys", "$setElementOrder", "$deleteFromPrimitiveList")):
                raise ValueError(f"`{name}` is not supported; use a JSON patch")
    for inner in patch.values() if isinstance(patch, dict) else patch if isinstance(patch, list) else ():
        check_directives(inner)


def is_deletion(patch: Any) -> bool:
    """Check whether the patch deletes the value to which it is applied."""
    return patch is None or _directive(patch) == "delete"


def merge(value: Any, patch: Any, *, is_strategic: bool = False, path: tuple[str, ...] = ()) -> Any:
    """Merge `patch` into `value` and return the result, which shares its unchanged parts with `value`.

    `path` is the location of `value` within its object. Raise `ValueError` if a list cannot be merged.
    """
    if not isinstance(patch, dict):
        return copy.deepcopy(patch)
    merged = dict(value) if isinstance(value, dict) and _directive(patch) != "replace" else {}
    for name, change in patch.items():
        if name == _DIRECTIVE:
            continue
        if is_deletion(change):
            merged.pop(name, None)
        elif isinstance(change, list):
            merged[name] = _merge_list((*path, name), merged.get(name), change, is_strategic=is_strategic)
        else:
            merged[name] = merge(merged.get(name), change, is_strategic=is_strategic, path=(*path, name))
    return merged


def _merge_list(path: tuple[str, ...], value: Any, patch: list[Any], *, is_strategic: bool) -> list[Any]:
    name, old = path[-1], value if isinstance(value, list) else []
    changes = [change for change in patch if change not in ({_DIRECTIVE: "replace"}, {_DIRECTIVE: "merge"})]
    is_merged = is_strategic and {_DIRECTIVE: "replace"} not in patch and path not in _REPLACED
    if is_merged and path[-2:] == ("metadata", "finalizers"):
        return [*changes, *(finalizer for finalizer in old if finalizer not in changes)]
    if is_merged and (key := _merge_key(name, old or changes)):
        return _merge_by_key(path, key, old, changes)
    if any(map(_directive, changes)):
        raise ValueError(
            f"the list `{name}` can only be replaced as a whole; use a JSON patch to change a single element"
        )
    return copy.deepcopy(changes)


def _merge_by_key(path: tuple[str, ...], key: str, old: list[Any], changes: list[Any]) -> list[Any]:
    name, first, rest = path[-1], list[Any](), list(old)
    for change in changes:
        if not isinstance(change, dict) or key not in change:
            raise ValueError(f"every element of `{name}` in the patch must specify `{key}`")
        index = next((index for index, element in enumerate(rest) if _is_meant(name, element, change, key)), None)
        element = {} if index is None else rest.pop(index)
        if is_deletion(change):
            continue
        merged = merge(element, change, is_strategic=True, path=path)
        if index is not None and name in _TWO_KEYS:
            rest.insert(index, merged)
        else:
            first.append(merged)
    return first + rest


def _is_meant(name: str, element: Any, change: Any, key: str) -> bool:
    """Check whether `change` matches a list element by its merge keys.

    A secondary key is needed because the same port number can be used for both TCP and UDP. If `change` omits the
    secondary key, only the primary key is compared.
    """
    second, default = _TWO_KEYS.get(name, (key, ""))
    own = element.get(second, default)
    return bool(element[key] == change[key] and change.get(second, own) == own)


def _merge_key(name: str, elements: list[Any]) -> str:
    keys = _MERGE_KEYS.get(name, ())
    return next((key for key in keys if all(isinstance(each, dict) and key in each for each in elements)), "")


def _directive(patch: Any) -> Any:
    return patch.get(_DIRECTIVE) if isinstance(patch, dict) else None
