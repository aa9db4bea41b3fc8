"""Converts custom resources to a served version and applies the schema defaults from their CustomResourceDefinition.

Without a conversion webhook, versions differ only in name. If the CRD has a webhook, conversion requires the running
cluster, so backstay leaves the object in its stored version.
"""

import copy
from collections.abc import Mapping
from typing import Any

from backstay.kube.safe_access import is_true, mapping, mappings, text
from backstay.kube.values import JsonObject


class CustomType:
    """A custom resource type, covering all versions in its CRD."""

    def __init__(self, definition: JsonObject | None) -> None:
        spec = mapping(definition, "spec")
        self._group = text(spec, "group")
        self._needs_webhook = text(spec, "conversion", "strategy") == "Webhook"
        versions = mappings(spec, "versions")
        self._served = [text(version, "name") for version in versions if is_true(version, "served")]
        stored = [
            text(version, "name") for version in versions if is_true(version, "served") and is_true(version, "storage")
        ]
        self._preferred = (stored or self._served or [""])[0]
        self._schemas = {
            text(version, "name"): schema
            for version in versions
            if _has_default(schema := mapping(version, "schema", "openAPIV3Schema"))
        }

    @property
    def versions(self) -> tuple[str, ...]:
        """The served versions that are available without calling a conversion webhook."""
        return tuple(version for version in self._served if not self._needs_webhook or version == self._preferred)

    def in_version(self, json: JsonObject, api_version: str) -> JsonObject | None:
        """Return the object in another served version, or None if conversion requires a webhook or the CRD does not
        serve that version.
        """
        if self._needs_webhook or api_version.rpartition("/")[2] not in self._served:
            return None
        return {**json, "apiVersion": api_version}

    def served(self, json: JsonObject) -> tuple[JsonObject, str]:
        """Return the object as served and an empty error message. If that needs a webhook, return the stored object and
        the reason.
        """
        api_version = text(json, "apiVersion")
        version = api_version.rpartition("/")[2]
        if version not in self._served and self._preferred:
            if self._needs_webhook:
                return (
                    json,
                    f"{api_version} is no longer served and can only be converted by the CRD's conversion webhook",
                )
            version = self._preferred
            json = {**json, "apiVersion": f"{self._group}/{version}"}
        if version in self._schemas:
            _fill(json, self._schemas[version])
        return json, ""


def _has_default(schema: Any) -> bool:
    """Check whether a schema contains a default value at any depth."""
    if isinstance(schema, list):
        return any(map(_has_default, schema))
    return isinstance(schema, dict) and ("default" in schema or any(map(_has_default, schema.values())))


def _fill(value: Any, schema: Mapping[str, Any]) -> None:
    """Apply the defaults in `schema` to `value` top-down, as the API server does."""
    if isinstance(value, list):
        items = mapping(schema, "items")
        for element in value if items else ():
            _fill(element, items)
    if not isinstance(value, dict):
        return
    properties = mapping(schema, "properties")
    for name, part in properties.items():
        if not isinstance(part, dict):
            continue
        if "default" in part and (name not in value or (value[name] is None and not is_true(part, "nullable"))):
            value[name] = copy.deepcopy(part["default"])
        if name in value:
            _fill(value[name], part)
    others = mapping(schema, "additionalProperties")
    for name, element in value.items() if others else ():
        if name not in properties:
            _fill(element, others)
