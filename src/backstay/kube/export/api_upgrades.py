"""Upgrades CRDs and webhook configurations that only older API servers accept, so that current API servers accept them
too.

    CustomResourceDefinition     `preserveUnknownFields: true`, or no schema    ->  a schema that preserves all fields
    webhook                      `sideEffects: Unknown`                         ->  `NoneOnDryRun`

Since 1.22, the API requires a structural schema, in which every node has a type or preserves unknown fields. Without
`preserveUnknownFields`, the server prunes fields that are not in the schema, so `x-kubernetes-preserve-unknown-fields`
is set on the objects in the schema that do not specify `additionalProperties`.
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
    """Upgrade an outdated CRD or webhook configuration. Return any other object unchanged."""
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
    """Check whether the webhook may have side effects during a dry run, that is, whether its `sideEffects` is neither
    `None` nor `NoneOnDryRun`.
    """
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
    """Return a structural schema for the root object. `apiVersion`, `kind` and `metadata` only get a type, because the
    API server validates them itself.
    """
    made = _structural(schema)
    properties = {
        name: {"type": "object" if name == "metadata" else "string"} if name in _OF_EVERY_OBJECT else value
        for name, value in mapping(made, "properties").items()
    }
    return {**made, "type": "object", **({"properties": properties} if properties else {})}


def _structural(schema: Any) -> Any:
    """Recursively add missing types to a schema and make its objects preserve unknown fields."""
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
