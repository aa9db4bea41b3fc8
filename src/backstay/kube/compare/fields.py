"""Finds the fields that differ between two objects and reports each with its path.

    spec.template.spec.containers[name=web].image        nginx:1 -> nginx:2
    metadata.annotations["example.com/owner"]            (missing) -> shop
    spec.rules[2].verbs                                  [get] -> [get, list]

A field that exists on only one side is reported as a single change, even if it contains many nested fields. A list of
scalars is also reported as a single change.
"""

import json
import re
from collections import Counter
from collections.abc import Mapping
from enum import Enum
from typing import Any, Final, NamedTuple

from backstay.kube.compare.noise import Noise
from backstay.kube.quantities import is_quantity_field, same_quantity
from backstay.kube.resources import is_of_kubernetes
from backstay.kube.values import JsonObject

CHANGE_LIMIT = 10_000
"""The maximum number of changes reported for one object, because a malicious object could have arbitrarily many."""

_WORD = re.compile(r"[A-Za-z_$][\w$-]*", re.ASCII)


class _Missing(Enum):
    MISSING = "missing"

    def __repr__(self) -> str:
        return "(missing)"


MISSING: Final = _Missing.MISSING
"""The sentinel value for a field that does not exist."""


class FieldChange(NamedTuple):
    """A difference in one field. `before` and `after` are JSON values or `MISSING`."""

    path: str
    before: Any
    after: Any


def compare_objects(
    before: JsonObject | None, after: JsonObject | None, noise: Noise | None = None
) -> tuple[FieldChange, ...]:
    """Return the fields that differ, in the order in which they appear in the objects. Pass None for a value that is
    not an object.
    """
    version = str((after or before or {}).get("apiVersion", ""))
    comparison = _Comparison(noise, has_quantities=is_of_kubernetes(version.rpartition("/")[0]))
    comparison.values((), "", before, after)
    return tuple(comparison.found)


class _Comparison:
    def __init__(self, noise: Noise | None, *, has_quantities: bool) -> None:
        self.found: list[FieldChange] = []
        self._noise = noise
        self._has_quantities = has_quantities

    def values(self, path: tuple[str, ...], parent: str, before: Any, after: Any) -> None:
        """Compare two values. The segments of `path` are only joined into a string if there is a difference."""
        if len(self.found) >= CHANGE_LIMIT:
            return
        if isinstance(before, dict) and isinstance(after, dict):
            self._mappings(path, before, after)
        elif isinstance(before, list) and isinstance(after, list):
            self._lists(path, before, after)
        elif not _same(before, after) and not (
            self._has_quantities
            and is_quantity_field(parent, path[-1] if path else "")
            and same_quantity(before, after)
        ):
            self._note(path, before, after)

    def _mappings(self, path: tuple[str, ...], before: Mapping[str, Any], after: Mapping[str, Any]) -> None:
        if before == after and _exact(before, after):
            return
        parent = path[-1] if path else ""
        for name in [*before, *(name for name in after if name not in before)]:
            inner = (*path, name)
            if self._noise is not None and self._noise.leaves_out(inner):
                continue
            mine, other = before.get(name, MISSING), after.get(name, MISSING)
            if mine is MISSING or other is MISSING:
                self._note(inner, mine, other)
            else:
                self.values(inner, parent, mine, other)

    def _lists(self, path: tuple[str, ...], before: list[Any], after: list[Any]) -> None:
        if before == after and _exact(before, after):
            return
        field = next((piece for piece in reversed(path) if not piece.startswith("\0")), "")
        if _are_plain(before) and _are_plain(after):
            if field in SETS and {*map(str, before)} == {*map(str, after)}:
                return
            self._note(path, before, after)
            return
        named = by_names(field, before, after)
        if named is None:
            self._by_position(path, before, after)
            return
        fields, mine, other = named
        for name in [*mine, *(name for name in other if name not in mine)]:
            words = ",".join(f"{key}={value}" for key, value in zip(fields, name, strict=True) if value)
            inner = (*path, f"\0{words}")
            left, right = mine.get(name, MISSING), other.get(name, MISSING)
            if left is MISSING or right is MISSING:
                self._note(inner, left, right)
            else:
                self.values(inner, field, left, right)
        if mine.keys() == other.keys() and [*mine] != [*other]:
            self._note((*path, "\0order"), [",".join(name) for name in mine], [",".join(name) for name in other])

    def _by_position(self, path: tuple[str, ...], before: list[Any], after: list[Any]) -> None:
        """Compare two lists whose elements have no merge key.

        Equal elements are matched first, regardless of position. If the lists have the same length, the remaining
        elements are compared pairwise in order. Otherwise, they are reported as removed or added.
        """
        left, right = _unmatched(before, after)
        if not left and not right:
            self._note((*path, "\0order"), before, after)
            return
        if len(left) != len(right):
            for index in left:
                self._note((*path, f"\0{index}"), before[index], MISSING)
            for index in right:
                self._note((*path, f"\0{index}"), MISSING, after[index])
            return
        for index, other in zip(left, right, strict=True):
            self.values((*path, f"\0{index}"), "", before[index], after[other])
            if len(self.found) >= CHANGE_LIMIT:
                return

    def _note(self, path: tuple[str, ...], before: Any, after: Any) -> None:
        if len(self.found) < CHANGE_LIMIT:
            self.found.append(FieldChange(path_text(path), before, after))


def path_text(path: tuple[str, ...]) -> str:
    """Format a field path, such as `spec.rules[2].verbs`. In `path`, segments that select a list element begin with NUL."""
    text = ""
    for piece in path:
        if piece.startswith("\0"):
            text += f"[{piece[1:]}]"
        elif _WORD.fullmatch(piece):
            text += f".{piece}" if text else piece
        else:
            quoted = piece.replace("\\", "\\\\").replace('"', '\\"')
            text += f'["{quoted}"]'
    return text


def _same(before: Any, after: Any) -> bool:
    return bool(before == after) and isinstance(before, bool) == isinstance(after, bool)


def _exact(before: Any, after: Any) -> bool:
    """Check whether two values that are equal in Python are also equal in JSON, where `true` differs from 1."""
    if isinstance(before, dict):
        return all(_exact(value, after[name]) for name, value in before.items())
    if isinstance(before, list):
        return all(_exact(mine, other) for mine, other in zip(before, after, strict=True))
    return isinstance(before, bool) == isinstance(after, bool)


def _unmatched(before: list[Any], after: list[Any]) -> tuple[list[int], list[int]]:
    """Return, for each list, the indexes of the elements that have no counterpart in the other list. Each duplicate
    needs its own counterpart.
    """
    mine, other = ([json.dumps(element, sort_keys=True) for element in side] for side in (before, after))
    return _left_over(mine, Counter(other)), _left_over(other, Counter(mine))


def _left_over(texts: list[str], matches: Counter[str]) -> list[int]:
    found = []
    for index, text in enumerate(texts):
        if matches[text] > 0:
            matches[text] -= 1
        else:
            found.append(index)
    return found


def _are_plain(elements: list[Any]) -> bool:
    return not any(isinstance(element, dict | list) for element in elements)


# --- merge keys ---
#
# Some lists are semantically maps. Their elements are identified by the merge keys that the API types declare:
#
#     containers: [{name: web, ...}]                    by name
#     ports: [{containerPort: 80, protocol: TCP}]       by containerPort and protocol; in a Service, by port and protocol
#     conditions: [{type: Ready, ...}]                  by type
#
# A list is compared by name only if every element on both sides has a unique name. All other lists of objects are
# compared by position.


_BY_NAME = (
    "containers", "initContainers", "ephemeralContainers", "volumes", "env", "imagePullSecrets", "secrets", "webhooks",
    "containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses", "resourceClaims", "schedulingGates",
    "versions", "volumesAttached", "matchConditions", "variables", "drivers", "listeners", "users", "clusters", "contexts",
    "volumeClaimTemplates", "devices", "requests", "podGroups",
)  # fmt: skip

_KEYS: dict[str, tuple[tuple[str, ...], ...]] = {
    **{name: (("name",),) for name in _BY_NAME},
    "ports": (("containerPort", "protocol"), ("port", "protocol"), ("name",)),
    "volumeMounts": (("mountPath",),),
    "volumeDevices": (("devicePath",),),
    "hostAliases": (("ip",),),
    "podIPs": (("ip",),),
    "hostIPs": (("ip",),),
    "topologySpreadConstraints": (("topologyKey", "whenUnsatisfiable"),),
    "conditions": (("type",),),
    "addresses": (("type", "address"), ("type",)),
    "taints": (("key", "effect"),),
    "ownerReferences": (("uid",),),
    "managedFields": (("manager", "operation", "subresource", "apiVersion"),),
    "readinessGates": (("conditionType",),),
    "metrics": (("type", "name"),),
    "parents": (("controllerName",),),
}
_OPTIONAL = frozenset({"protocol", "subresource"})
"""Merge key fields that may be absent. An absent field is treated as an empty value."""

SETS = frozenset({"finalizers"})
"""Fields that contain lists of strings whose order is not significant."""

Names = dict[tuple[str, ...], Any]


def by_names(field: str, before: list[Any], after: list[Any]) -> tuple[tuple[str, ...], Names, Names] | None:
    """Return the merge key fields and both lists indexed by merge key, or None if the elements must be compared by position."""
    for fields in _KEYS.get(field, ()):
        mine, other = _named(fields, before), _named(fields, after)
        if mine is not None and other is not None:
            return fields, mine, other
    return None


def _named(fields: tuple[str, ...], elements: list[Any]) -> Names | None:
    found: Names = {}
    for element in elements:
        if not isinstance(element, dict):
            return None
        name = []
        for field in fields:
            value = element.get(field)
            if isinstance(value, bool) or not isinstance(value, str | int):
                if field not in _OPTIONAL or value is not None:
                    return None
                value = ""
            name.append(value if isinstance(value, str) else _short(value))
        if tuple(name) in found:
            return None
        found[tuple(name)] = element
    return found


def _short(value: int) -> str:
    return str(value) if value.bit_length() < 1024 else hex(value)
