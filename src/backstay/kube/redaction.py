"""Redact Secret values so that objects can be displayed or logged safely.

    data.password: c2VjcmV0      ->  data.password: <redacted: 6 bytes>

Key names, sizes and metadata are kept. An annotation is redacted if it contains one of the Secret's values, in plain or
encoded form. It is also redacted if it contains a copy of the object, which `kubectl apply` and other tools add. An
object that is stored under a Secret's etcd key is treated as a Secret regardless of its `kind`.
"""

import re
from dataclasses import replace
from typing import Any

from backstay.kube.values import UNDECODED, Identity, JsonObject, KubernetesObject
lazy from backstay.kube.secret_values import SecretValues

REDACTED = "<redacted>"
_COPIES = ("last-applied", "kapp.k14s.io/original", "objectset.rio.cattle.io/applied")
"""Name fragments of the annotations that contain a plain or compressed copy of the applied object."""
_FIELDS_OF_VALUES = re.compile(r"(?<![\w.-])(?:data|stringData)[\"'\\]*\s*[:/]")
"""A pattern that matches a Secret's `data` and `stringData` fields in JSON, YAML, escaped JSON and patch paths. It
detects copies of both current and previous values.
"""
_SECRET_TEXT = '"Secret"'
_HARMLESS = frozenset({"kind", "apiVersion", "metadata", "type", "immutable"})


def is_secret(identity: Identity, json: JsonObject | None) -> bool:
    """Check whether an object is a Secret, based on its etcd key or its `kind`."""
    if identity.resource == "secrets" and not identity.group:
        return True
    # An `apiVersion` without a slash belongs to the core group, whatever the version.
    return json is not None and json.get("kind") == "Secret" and "/" not in str(json.get("apiVersion", ""))


def redacted(json: JsonObject) -> JsonObject:
    """Return a copy of a Secret with its values redacted."""
    shown: JsonObject = {name: value if name in _HARMLESS else _without(value) for name, value in json.items()}
    metadata = shown.get("metadata")
    annotations = metadata.get("annotations") if isinstance(metadata, dict) else None
    if isinstance(metadata, dict) and isinstance(annotations, dict):
        values = SecretValues(json)
        kept = {name: REDACTED if holds_copy(name, value, values) else value for name, value in annotations.items()}
        shown["metadata"] = {**metadata, "annotations": kept}
    return shown


def holds_copy(annotation: str, value: object, values: SecretValues) -> bool:
    """Check whether an annotation contains a copy of a Secret's data, based on the annotation's name or value."""
    if any(marker in annotation for marker in _COPIES):
        return True
    text = value if isinstance(value, str) else ""
    return _FIELDS_OF_VALUES.search(text) is not None or values.occur_in(text)


def redact(obj: KubernetesObject) -> KubernetesObject:
    """Return `obj` with its values redacted if it is a Secret or undecoded text that may be one. Other objects are
    returned unchanged.
    """
    # Search the text as well. A Secret is decoded as plain text if its JSON is corrupt and it is stored outside the
    # Kubernetes key prefix.
    if not is_secret(obj.identity, obj.json) and _SECRET_TEXT not in obj.text:
        return obj
    json = redacted(obj.json) if obj.json is not None else None
    if json is not None and UNDECODED in json:
        json = {**json, UNDECODED: REDACTED}
    return replace(obj, json=json, text=REDACTED if obj.text else "")


def _without(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _size(element) for name, element in value.items()}
    return value if value is None else REDACTED


def _size(value: Any) -> str:
    if not isinstance(value, str):
        return REDACTED
    return f"<redacted: {len(value) * 3 // 4 - value[-2:].count('=')} bytes>"
