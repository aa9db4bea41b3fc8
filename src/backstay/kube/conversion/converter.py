"""Converts the objects of one cluster: built-in kinds with tables, custom kinds with their CustomResourceDefinitions."""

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
    """Converts objects to the form of `release`. `definition` returns the CustomResourceDefinition with a given name."""

    def __init__(self, release: Release, definition: Callable[[str], JsonObject | None]) -> None:
        self._release = release
        self._defaults = Defaults(release)
        self._definition = definition
        self._custom: dict[str, CustomType] = {}

    def with_definitions(self, definition: Callable[[str], JsonObject | None]) -> Converter:
        """Return a converter for other CustomResourceDefinitions that shares the prepared defaults of built-in kinds."""
        other = Converter(self._release, definition)
        other._defaults = self._defaults
        return other

    def served(self, identity: Identity, json: JsonObject) -> tuple[JsonObject, str]:
        """The object as an API server returns it, and an empty text.

        If the object cannot be converted, returns it as stored, and the reason. Fields are added to `json` itself, so do not use
        `json` for anything else.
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
        """An object that `served` has returned, in another version of its type; None if it cannot be converted to that one."""
        if not is_of_kubernetes(identity.group):
            return self.custom_type(identity.group_resource).in_version(json, api_version)
        made = in_served_version(json, self._release, prefers_stable=True)
        return self.served(identity, made)[0] if text(made, "apiVersion") == api_version else None

    def custom_type(self, name: str) -> CustomType:
        """The type that the CustomResourceDefinition `name` defines."""
        if name not in self._custom:
            self._custom[name] = CustomType(self._definition(name))
        return self._custom[name]
