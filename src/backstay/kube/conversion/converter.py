"""Converts a cluster's objects to their served form, using schema tables for built-in kinds and
CustomResourceDefinitions for custom kinds.
"""

from collections.abc import Callable

from backstay.kube.conversion.defaults import Defaults
from backstay.kube.conversion.versions import in_served_version
from backstay.kube.release import Release
from backstay.kube.resources import is_of_kubernetes
from backstay.kube.safe_access import text
from backstay.kube.schema.versions import is_served
from backstay.kube.values import Identity, JsonObject
lazy from backstay.kube.conversion.custom_resources import CustomType


class Converter:
    """Converts objects to the form that `release` serves. `definition` looks up a CustomResourceDefinition by name."""

    def __init__(self, release: Release, definition: Callable[[str], JsonObject | None]) -> None:
        self._release = release
        self._defaults = Defaults(release)
        self._definition = definition
        self._custom: dict[str, CustomType] = {}

    def with_definitions(self, definition: Callable[[str], JsonObject | None]) -> Converter:
        """Return a converter that uses other CustomResourceDefinitions but shares the cached defaults for built-in kinds."""
        other = Converter(self._release, definition)
        other._defaults = self._defaults
        return other

    def served(self, identity: Identity, json: JsonObject) -> tuple[JsonObject, str]:
        """Convert an object to the form that an API server returns. Return the object and an error message, which is
        empty on success.

        If conversion fails, the object is returned as stored. `json` is modified in place, so the caller must not reuse
        it.
        """
        if not is_of_kubernetes(identity.group):
            return self.custom_type(identity.group_resource).served(json)
        made = in_served_version(json, self._release)
        api_version, kind = text(made, "apiVersion"), text(made, "kind")
        if not is_served(api_version, kind, self._release):
            return (
                json,
                f"Kubernetes {self._release} does not serve {kind} in {api_version}, and the object cannot be "
                "converted to another API version without losing fields",
            )
        self._defaults.fill(made)
        return made, ""

    def in_version(self, identity: Identity, json: JsonObject, api_version: str) -> JsonObject | None:
        """Convert an object returned by `served` to another API version, or return None if that is not possible."""
        if not is_of_kubernetes(identity.group):
            return self.custom_type(identity.group_resource).in_version(json, api_version)
        made = in_served_version(json, self._release, prefers_stable=True)
        return self.served(identity, made)[0] if text(made, "apiVersion") == api_version else None

    def custom_type(self, name: str) -> CustomType:
        """Return the custom type defined by the CustomResourceDefinition `name`."""
        if name not in self._custom:
            self._custom[name] = CustomType(self._definition(name))
        return self._custom[name]
