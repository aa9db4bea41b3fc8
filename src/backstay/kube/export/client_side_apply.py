"""Finds objects that a plain `kubectl apply` refuses or changes, so that they need `--server-side`."""

from json import dumps

from backstay.kube.printers.json_text import compact_json
from backstay.kube.safe_access import mapping
from backstay.kube.values import JsonObject

_ANNOTATION_BYTES = 256 << 10
_LONGEST_ESCAPE = len("\\u003c")
"""Go's JSON is at most this many times as long as Python's."""
_LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"


def holds_null(value: object) -> bool:
    """Whether `value` contains null at any depth."""
    if isinstance(value, dict | list):
        return any(map(holds_null, value.values() if isinstance(value, dict) else value))
    return value is None


def is_too_large(json: JsonObject) -> bool:
    """Whether the annotation that `kubectl apply` adds would make the annotations too large for a server."""
    annotations = mapping(json, "metadata", "annotations")
    there = sum(len(str(part).encode("utf-8", "replace")) for annotation in annotations.items() for part in annotation)
    room = _ANNOTATION_BYTES - there - len(_LAST_APPLIED) - 1
    if _LONGEST_ESCAPE * len(dumps(json)) <= room:  # much faster than the exact size
        return False
    return len(compact_json(json).encode("utf-8", "replace")) > room
