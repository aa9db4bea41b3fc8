"""The types that an API server serves now, and the paths of their objects.

    served.find("apps/v1", "Deployment").path("shop", "web")      /apis/apps/v1/namespaces/shop/deployments/web

Only the API versions that are needed are read, so an unrelated API that is broken does no harm.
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
    """One type of object in one API version, with the parts of its path on the server."""

    api_version: str
    resource: str
    namespaced: bool
    has_status: bool
    """Whether the type has the subresource `status`, so that the status of an object needs a request of its own."""
    is_stored: bool = True
    """Whether objects can be listed, created and deleted. Reviews and metrics cannot."""

    @property
    def group(self) -> str:
        return self.api_version.rpartition("/")[0]

    def path(self, namespace: str = "", name: str = "") -> str:
        """The path of one object, of all objects in one namespace, or of all objects in the cluster."""
        base = f"/apis/{self.api_version}" if "/" in self.api_version else f"/api/{self.api_version}"
        scope = f"/namespaces/{quote(namespace, safe='')}" if self.namespaced and namespace else ""
        return f"{base}{scope}/{self.resource}" + (f"/{quote(name, safe='')}" if name else "")


class Served:
    """The types of one API server. Call `forget` after you have created CustomResourceDefinitions."""

    def __init__(self, api: ApiServer) -> None:
        self._api = api
        self._known: dict[str, dict[str, Endpoint]] = {}
        self._versions: dict[str, tuple[str, ...]] = {}

    @functools.cached_property
    def _git_version(self) -> str:
        return str((self._api.get("/version") or {}).get("gitVersion"))

    def require_cluster(self) -> None:
        """Raise `Usage` if the server is that of `kube shell`. Compared with itself, a backup would lack nothing."""
        if self._git_version.endswith(SHELL_BUILD):
            raise errors.Usage(
                "this kubeconfig points to a backup served by `kube shell`, not to a real cluster",
                where=f"context {self._api.access.context}",
                next_step="exit that shell with Ctrl-D and rerun the command, or specify your cluster's kubeconfig "
                "with --kubeconfig",
            )

    @functools.cached_property
    def release(self) -> Release:
        """The release of the server."""
        version = self._git_version
        try:
            return Release.parse(version)
        except BackstayError:
            return OLDEST

    def find(self, api_version: str, kind: str) -> Endpoint | None:
        """The endpoint of a type in this version; None if the server does not have it."""
        return self._types(api_version).get(kind)

    def has(self, api_version: str) -> bool:
        """Whether the server has any type in this version."""
        return bool(self._types(api_version))

    def in_any_version(self, group: str, kind: str) -> Endpoint | None:
        """The endpoint of a type in the version that the server prefers."""
        return next((found for version in self._versions_of(group) if (found := self.find(version, kind))), None)

    def of_resource(self, group: str, resource: str) -> Endpoint | None:
        """The endpoint of a resource (`deployments`) in the version that the server prefers."""
        types = (endpoint for version in self._versions_of(group) for endpoint in self._types(version).values())
        return next((endpoint for endpoint in types if endpoint.resource == resource), None)

    def groups(self) -> list[str]:
        """The names of all API groups; that of the core group is empty."""
        return ["", *(group["name"] for group in (self._api.get("/apis") or {}).get("groups") or ())]

    def stored_types(self, group: str) -> Iterable[tuple[str, Endpoint]]:
        """The kinds of a group that have stored objects, each in the version that the server prefers."""
        types = (entry for version in reversed(self._versions_of(group)) for entry in self._types(version).items())
        return {kind: endpoint for kind, endpoint in types if endpoint.is_stored}.items()

    def forget(self) -> None:
        """Forget all types that are known, so that the next call asks the server again."""
        self._known.clear()
        self._versions.clear()

    def _types(self, api_version: str) -> dict[str, Endpoint]:
        known = self._known.get(api_version)
        if known is None:
            path = f"/apis/{api_version}" if "/" in api_version else f"/api/{api_version}"
            known = self._known[api_version] = _endpoints(self._api.get(path), api_version)
        return known

    def _versions_of(self, group: str) -> tuple[str, ...]:
        """The versions of a group, the preferred one first."""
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
