"""JSON Patch (RFC 6902). Error messages do not include values from the document, because it may be a Secret.

As in kustomize, a negative index counts from the end of a list, and `replace` adds the field if it is missing from a
map.
"""

import copy
import re
from collections.abc import Sequence
from typing import Any

from backstay.formats.size_limits import MAX_DEPTH, SizeBudget
from backstay.kube.compare import compare_objects
from backstay.kube.values import JsonObject

LARGEST_GROWTH = 4 << 20
"""The maximum number of bytes that JSON patches may add to one object.

Each `copy` operation can double an object's size, and the API server accepts at most 3 MiB per request.
"""
_OPERANDS = {"add": "value", "remove": "path", "replace": "value", "move": "from", "copy": "from", "test": "value"}
_POINTER = re.compile(r"(?:/(?:[^/~]++|~[01])*+)++")
_INDEX = re.compile(r"0|-?[1-9][0-9]{0,8}")


def check_operations(operations: Sequence[Any]) -> None:
    """Raise `ValueError` unless every element is a valid JSON Patch operation on a path below the document root."""
    for number, operation in enumerate(operations, 1):
        name = operation.get("op") if isinstance(operation, dict) else None
        if not isinstance(name, str) or name not in _OPERANDS:
            raise ValueError(f"operation {number} requires `op` to be one of {', '.join(_OPERANDS)}")
        for member in ("path", _OPERANDS[name]):
            if member not in operation:
                raise ValueError(f"operation {number} is missing `{member}`")
            pointer = operation[member]
            if member != "value" and not (isinstance(pointer, str) and _POINTER.fullmatch(pointer)):
                raise ValueError(
                    f"`{member}` of operation {number} must be a path such as /spec/replicas; within a name, escape / "
                    "as ~1 and ~ as ~0"
                )
            if member != "value" and pointer.count("/") > MAX_DEPTH:
                raise ValueError(f"`{member}` of operation {number} is more than {MAX_DEPTH} levels deep")


def growth_budget() -> SizeBudget:
    """Return a budget that limits the total size of the values that JSON patches may add, copy or move within one object."""
    return SizeBudget(LARGEST_GROWTH, "the values that the patches add, copy or move")


def apply_operations(
    document: JsonObject,
    operations: Sequence[JsonObject],
    whole: JsonObject | None = None,
    budget: SizeBudget | None = None,
) -> JsonObject:
    """Return a patched copy of `document`, or raise `ValueError` if an operation cannot be applied.

    If fields have been stripped from `document`, pass the original as `whole`, so that a `remove` operation on such a
    field does not fail. `budget` limits how much the document may grow, and can be shared by several patches.
    """
    budget = budget or growth_budget()
    patched = copy.deepcopy(document)
    for operation in operations:
        name, path = operation["op"], operation["path"]
        is_stripped = whole is not None and _has(whole, path) and not (_has(document, path) or _has(patched, path))
        if is_stripped and name == "remove":
            continue
        if name in ("move", "copy"):
            budget.spend(_get(patched, operation["from"]), path.count("/"))
        elif name in ("add", "replace"):
            budget.spend(operation["value"], path.count("/"))
        if name == "test":
            if compare_objects({"value": _get(patched, path)}, {"value": operation["value"]}):
                raise ValueError(f"the test operation on {path} failed")
        elif name == "remove":
            _remove(patched, path)
        elif name == "replace" and not isinstance(_parent(patched, path)[0], dict):
            holder, place = _existing(patched, path)
            holder[place] = copy.deepcopy(operation["value"])
        elif name == "move":
            _add(patched, path, _remove(patched, operation["from"]))
        else:
            value = _get(patched, operation["from"]) if name == "copy" else operation["value"]
            _add(patched, path, copy.deepcopy(value))
    return patched


def _has(document: JsonObject, pointer: str) -> bool:
    try:
        _get(document, pointer)
    except ValueError:
        return False
    return True


def _get(document: JsonObject, pointer: str) -> Any:
    if not pointer:
        return document
    holder, place = _existing(document, pointer)
    return holder[place]


def _remove(document: JsonObject, pointer: str) -> Any:
    holder, place = _existing(document, pointer)
    return holder.pop(place)


def _add(document: JsonObject, pointer: str, value: Any) -> None:
    holder, name = _parent(document, pointer)
    if isinstance(holder, dict):
        holder[name] = value
    elif isinstance(holder, list) and name == "-":
        holder.append(value)
    elif isinstance(holder, list) and (index := _index(name, len(holder) + 1)) is not None:
        holder.insert(index, value)
    else:
        raise ValueError(f"{pointer} cannot be added")


def _existing(document: JsonObject, pointer: str) -> tuple[Any, str | int]:
    """Return the map or list that contains the value at `pointer`, and the value's key or index."""
    holder, name = _parent(document, pointer)
    if isinstance(holder, dict) and name in holder:
        return holder, name
    if isinstance(holder, list) and (index := _index(name, len(holder))) is not None:
        return holder, index
    raise ValueError(f"{pointer} does not exist")


def _index(name: str, places: int) -> int | None:
    return int(name) % places if _INDEX.fullmatch(name) and -places <= int(name) < places else None


def _parent(document: JsonObject, pointer: str) -> tuple[Any, str]:
    above, _, name = pointer.rpartition("/")
    return _get(document, above), name.replace("~1", "/").replace("~0", "~")
