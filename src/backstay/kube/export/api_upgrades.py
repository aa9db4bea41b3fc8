"""Changes definitions and webhooks that only older API servers accept, so that a current API server accepts them too.

    CustomResourceDefinition     `preserveUnknownFields: true`, or no schema    ->  a schema that keeps all fields
    webhook                      `sideEffects: Unknown`                         ->  `NoneOnDryRun`

Since 1.22 the API needs a structural schema: every part has a type, or keeps unknown fields. Without `preserveUnknownFields` a
server drops the fields that the schema does not name, so every object in the schema gets `x-kubernetes-preserve-unknown-fields`.
"""

from typing import Any

from backstay.kube.safe_access import mapping, mappings
from backstay.kube.values import JsonObject

_KEEPS = "x-kubernetes-preserve-unknown-fields"
_OPEN = {"type": "object", _KEEPS: True}
_OF_EVERY_OBJECT = ("apiVersion", "kind", "metadata")
_WEBHOOKS = ("ValidatingWebhookConfiguration", "MutatingWebhookConfiguration")
_SIDE_EFFECTS = ("None", "NoneOnDryRun")


def as_accepted(json: JsonObject) -> JsonObject:
    """`json` in a form that a current API server accepts; unchanged if it is already accepted."""
    if json.get("kind") == "CustomResourceDefinition":
        return _definition(json)
    if json.get("kind") in _WEBHOOKS and any(has_unknown_effects(webhook) for webhook in mappings(json, "webhooks")):
        webhooks = [
            {**webhook, "sideEffects": _SIDE_EFFECTS[1]} if has_unknown_effects(webhook) else webhook
            for webhook in mappings(json, "webhooks")
        ]
        return {**json, "webhooks": webhooks}
    return json


def has_unknown_effects(webhook: JsonObject) -> bool:
    """Whether the webhook lacks a declaration that a dry run may call it."""
    return webhook.get("sideEffects") not in _SIDE_EFFECTS


def _definition(json: JsonObject) -> JsonObject:
    spec = mapping(json, "spec")
    keeps_all = bool(spec.get("preserveUnknownFields"))
    versions = []
    for version in mappings(spec, "versions"):
        schema = mapping(version, "schema", "openAPIV3Schema")
        if not schema:
            version = {**version, "schema": {"openAPIV3Schema": _OPEN}}
        elif keeps_all:
            version = {**version, "schema": {"openAPIV3Schema": _root(schema)}}
        versions.append(version)
    if versions == spec.get("versions") and not keeps_all:
        return json
    kept = {name: value for name, value in spec.items() if name != "preserveUnknownFields"}
    return {**json, "spec": {**kept, "versions": versions}}


def _root(schema: JsonObject) -> JsonObject:
    """The schema of a whole object. `apiVersion`, `kind` and `metadata` get only a type, because the server checks them itself."""
    made = _structural(schema)
    properties = {
        name: {"type": "object" if name == "metadata" else "string"} if name in _OF_EVERY_OBJECT else value
        for name, value in mapping(made, "properties").items()
    }
    return {**made, "type": "object", **({"properties": properties} if properties else {})}


def _structural(schema: Any) -> Any:
    """Add the missing types to a part of a schema, and let every object in this part keep unknown fields."""
    if not isinstance(schema, dict):
        return schema
    made = dict(schema)
    if isinstance(made.get("properties"), dict):
        made["properties"] = {name: _structural(value) for name, value in made["properties"].items()}
    for name in ("items", "additionalProperties"):
        if name in made:
            made[name] = _structural(made[name])
    if "type" not in made and "x-kubernetes-int-or-string" not in made:
        if "properties" in made or "additionalProperties" in made:
            made["type"] = "object"
        elif "items" in made:
            made["type"] = "array"
        else:
            made[_KEEPS] = True
    if made.get("type") == "object" and "additionalProperties" not in made:
        made[_KEEPS] = True
    return made
