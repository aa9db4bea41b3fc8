"""Discovers the resource types that an API server currently serves and the paths of their objects.

    served.find("apps/v1", "Deployment").path("shop", "web")      /apis/apps/v1/namespaces/shop/deployments/web

Only the required API versions are queried, so an unrelated broken API does not cause failures.
"""

import functools
from collections.abc import Iterable
from typing import Any, NamedTuple
from urllib.parse import quote

from backstay import errors
from backstay.errors import BackstayError
from backstay.kube.api_server.client import ApiServer
from backstay.kube.release import OLDEST, SHELL_BUILD, Release


class Endpoint(NamedTuple):
    """A resource type in one API version, with the components of its URL path."""

    api_version: str
    resource: str
    namespaced: bool
    has_status: bool
    """Whether the type has a `status` subresource, in which case the status must be written with a separate request."""
    is_stored: bool = True
    """Whether objects of this type can be listed, created and deleted. False for review and metrics APIs."""

    @property
    def group(self) -> str:
        return self.api_version.rpartition("/")[0]

    def path(self, namespace: str = "", name: str = "") -> str:
        """Return the URL path of an object, of all objects in a namespace, or of all objects in the cluster."""
        base = f"/apis/{self.api_version}" if "/" in self.api_version else f"/api/{self.api_version}"
        scope = f"/namespaces/{quote(namespace, safe='')}" if self.namespaced and namespace else ""
        return f"{base}{scope}/{self.resource}" + (f"/{quote(name, safe='')}" if name else "")


class Served:
    """A cache of the resource types that an API server serves. Call `forget` after creating CustomResourceDefinitions."""

    def __init__(self, api: ApiServer) -> None:
        self._api = api
        self._known: dict[str, dict[str, Endpoint]] = {}
        self._versions: dict[str, tuple[str, ...]] = {}

    @functools.cached_property
    def _git_version(self) -> str:
        return str((self._api.get("/version") or {}).get("gitVersion"))

    def require_cluster(self) -> None:
        """Raise `Usage` if the API server is provided by `kube shell`, because comparing a backup with itself would
        never find missing objects.
        """
        if self._git_version.endswith(SHELL_BUILD):
            raise errors.Usage(
                "this kubeconfig points to a backup served by `kube shell`, not to a real cluster",
                where=f"context {self._api.access.context}",
                next_step="exit that shell with Ctrl-D and rerun the command, or specify your cluster's kubeconfig "
                "with --kubeconfig",
            )

    @functools.cached_property
    def release(self) -> Release:
        """The server's Kubernetes release, or `OLDEST` if its version cannot be parsed."""
        version = self._git_version
        try:
            return Release.parse(version)
        except BackstayError:
            return OLDEST

    def find(self, api_version: str, kind: str) -> Endpoint | None:
        """Return the endpoint for a kind in the given API version, or None if the server does not serve it."""
        return self._types(api_version).get(kind)

    def has(self, api_version: str) -> bool:
        """Check whether the server serves any resource type in this API version."""
        return bool(self._types(api_version))

    def in_any_version(self, group: str, kind: str) -> Endpoint | None:
        """Return the endpoint for a kind, trying the server's preferred API version first."""
        return next((found for version in self._versions_of(group) if (found := self.find(version, kind))), None)

    def of_resource(self, group: str, resource: str) -> Endpoint | None:
        """Return the endpoint for a resource such as `deployments`, trying the server's preferred API version first."""
        types = (endpoint for version in self._versions_of(group) for endpoint in self._types(version).values())
        return next((endpoint for endpoint in types if endpoint.resource == resource), None)

    def groups(self) -> list[str]:
        """Return the names of all API groups. The core group's name is the empty string."""
        return ["", *(group["name"] for group in (self._api.get("/apis") or {}).get("groups") or ())]

    def stored_types(self, group: str) -> Iterable[tuple[str, Endpoint]]:
        """Return the kinds in an API group that have stored objects, each with its endpoint. The server's preferred
        version is used where it has the kind.
        """
        types = (entry for version in reversed(self._versions_of(group)) for entry in self._types(version).items())
        return {kind: endpoint for kind, endpoint in types if endpoint.is_stored}.items()

    def forget(self) -> None:
        """Clear the discovery cache so that the next lookup queries the server again."""
        self._known.clear()
        self._versions.clear()

    def _types(self, api_version: str) -> dict[str, Endpoint]:
        known = self._known.get(api_version)
        if known is None:
            path = f"/apis/{api_version}" if "/" in api_version else f"/api/{api_version}"
            known = self._known[api_version] = _endpoints(self._api.get(path), api_version)
        return known

    def _versions_of(self, group: str) -> tuple[str, ...]:
        """Return the versions of an API group, with the preferred version first."""
        if not group:
            return ("v1",)
        if group not in self._versions:
            listed = self._api.get(f"/apis/{group}") or {}
            versions = [listed.get("preferredVersion") or {}, *(listed.get("versions") or ())]
            names = (str(version["groupVersion"]) for version in versions if version.get("groupVersion"))
            self._versions[group] = tuple(dict.fromkeys(names))
        return self._versions[group]


def _endpoints(listed: dict[str, Any] | None, api_version: str) -> dict[str, Endpoint]:
    resources = (listed or {}).get("resources") or []
    with_status = {resource["name"].partition("/")[0] for resource in resources if resource["name"].endswith("/status")}
    return {
        resource["kind"]: Endpoint(
            api_version=api_version,
            resource=resource["name"],
            namespaced=bool(resource.get("namespaced")),
            has_status=resource["name"] in with_status,
            is_stored={"list", "create", "delete"} <= set(resource.get("verbs") or ()),
        )
        for resource in resources
        if "/" not in resource["name"]
    }
