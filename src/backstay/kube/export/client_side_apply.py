"""Detects objects that need `kubectl apply --server-side`, because a client-side apply would reject or alter them."""

from json import dumps

from backstay.kube.printers.json_text import compact_json
from backstay.kube.safe_access import mapping
from backstay.kube.values import JsonObject

_ANNOTATION_BYTES = 256 << 10
_LONGEST_ESCAPE = len("\\u003c")
"""The maximum factor by which Go's JSON escaping makes the output longer than Python's."""
_LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"


def holds_null(value: object) -> bool:
    """Check whether `value` contains a null at any depth."""
    if isinstance(value, dict | list):
        return any(map(holds_null, value.values() if isinstance(value, dict) else value))
    return value is None


def is_too_large(json: JsonObject) -> bool:
    """Check whether the last-applied annotation added by `kubectl apply` would exceed the API server's size limit for
    annotations.
    """
    annotations = mapping(json, "metadata", "annotations")
    there = sum(len(str(part).encode("utf-8", "replace")) for annotation in annotations.items() for part in annotation)
    room = _ANNOTATION_BYTES - there - len(_LAST_APPLIED) - 1
    if _LONGEST_ESCAPE * len(dumps(json)) <= room:  # This upper bound is much faster to compute than the exact size.
        return False
    return len(compact_json(json).encode("utf-8", "replace")) > room
