"""Removes the values of Secrets from objects, so that they can be shown on a screen or in a log.

    data.password: c2VjcmV0      ->  data.password: <redacted: 6 bytes>

Key names, sizes and metadata stay. Annotations in which `kubectl apply` and other tools keep a copy of the whole object are
redacted too, and so is every annotation that contains a value of the Secret in any encoding. An object
whose etcd key is that of a Secret counts as a Secret, even if its `kind` is different.
"""

import re
from dataclasses import replace
from typing import Any

from backstay.kube.values import UNDECODED, Identity, JsonObject, KubernetesObject
lazy from backstay.kube.secret_values import SecretValues

REDACTED = "<redacted>"
_COPIES = ("last-applied", "kapp.k14s.io/original", "objectset.rio.cattle.io/applied")
"""Parts of the names of annotations that hold a copy of the applied object, as text or compressed."""
_FIELDS_OF_VALUES = re.compile(r"(?<![\w.-])(?:data|stringData)[\"'\\]*\s*[:/]")
"""Finds fields with a Secret's values, present or former, in JSON, YAML, escaped JSON and the paths of a patch."""
_SECRET_TEXT = '"Secret"'
_HARMLESS = frozenset({"kind", "apiVersion", "metadata", "type", "immutable"})


def is_secret(identity: Identity, json: JsonObject | None) -> bool:
    """Whether an object is a Secret according to its etcd key or its `kind`."""
    if identity.resource == "secrets" and not identity.group:
        return True
    # An apiVersion without `/` belongs to the core group. The version itself does not matter.
    return json is not None and json.get("kind") == "Secret" and "/" not in str(json.get("apiVersion", ""))


def redacted(json: JsonObject) -> JsonObject:
    """A copy of a Secret without its values."""
    shown: JsonObject = {name: value if name in _HARMLESS else _without(value) for name, value in json.items()}
    metadata = shown.get("metadata")
    annotations = metadata.get("annotations") if isinstance(metadata, dict) else None
    if isinstance(metadata, dict) and isinstance(annotations, dict):
        values = SecretValues(json)
        kept = {name: REDACTED if holds_copy(name, value, values) else value for name, value in annotations.items()}
        shown["metadata"] = {**metadata, "annotations": kept}
    return shown


def holds_copy(annotation: str, value: object, values: SecretValues) -> bool:
    """Whether an annotation of a Secret contains a copy of it, judged by its name or its content."""
    if any(marker in annotation for marker in _COPIES):
        return True
    text = value if isinstance(value, str) else ""
    return _FIELDS_OF_VALUES.search(text) is not None or values.occur_in(text)


def redact(obj: KubernetesObject) -> KubernetesObject:
    """`obj` without its values if it is a Secret; other objects stay as they are."""
    # Damaged JSON is decoded as text if its key is outside the prefix of Kubernetes. It may still be a Secret.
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
