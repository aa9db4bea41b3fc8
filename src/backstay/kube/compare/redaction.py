"""Redacts Secret values in a diff. The changed field is shown, but its old and new values are not.

data.password        <redacted: 6 bytes> -> <redacted: 6 bytes, different value>
"""

from dataclasses import replace
from typing import Any

from backstay.kube.compare.fields import MISSING, FieldChange
from backstay.kube.compare.sets import ObjectChange
from backstay.kube.redaction import REDACTED, holds_copy, is_secret, redact, redacted
from backstay.kube.secret_values import SecretValues
from backstay.kube.values import KubernetesObject

_PLAIN = ("metadata", "kind", "apiVersion", "type", "immutable")
_ANNOTATIONS = "metadata.annotations"


def shown(change: ObjectChange) -> ObjectChange:
    """Return `change` with Secret values redacted. Changes to other objects are returned unmodified."""
    states = [obj for obj in (change.before, change.after) if obj is not None]
    if not any(is_secret(state.identity, state.json) for state in states):
        return change
    values = SecretValues(*(state.json for state in states))
    return replace(
        change,
        before=_hidden(change.before),
        after=_hidden(change.after),
        fields=tuple(hidden_field(field, values) for field in change.fields),
    )


def _hidden(obj: KubernetesObject | None) -> KubernetesObject | None:
    if obj is None:
        return None
    if is_secret(obj.identity, obj.json):
        return redact(obj)
    # This version of the object is not a Secret, but the version that it is compared with is. Redact it too, because it
    # may contain the same secret values.
    return replace(obj, json=redacted(obj.json) if obj.json is not None else None, text=REDACTED if obj.text else "")


def hidden_field(field: FieldChange, values: SecretValues) -> FieldChange:
    """Return a change to a Secret's field with any secret values redacted. `values` contains the secret values of both
    versions.
    """
    name = field.path.partition(".")[0].partition("[")[0]
    is_copy = field.path.startswith(_ANNOTATIONS) and (
        "[" not in field.path or any(holds_copy(field.path, value, values) for value in (field.before, field.after))
    )
    if name in _PLAIN and not (is_copy or field.path == "metadata"):
        return field
    before, after = _value(name, field.before), _value(name, field.after)
    if before == after:
        after = f"{after[:-1]}, different value>" if isinstance(after, str) and after.endswith(">") else after
    return FieldChange(field.path, before, after)


def _value(name: str, value: Any) -> Any:
    if value is MISSING or value is None:
        return value
    if isinstance(value, dict):
        return {key: REDACTED for key in value} if name in ("data", "stringData") else REDACTED
    if isinstance(value, str) and name == "data":
        return f"<redacted: {len(value) * 3 // 4 - value[-2:].count('=')} bytes>"
    return REDACTED
