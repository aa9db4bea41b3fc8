"""Parse the URL paths of Kubernetes API requests.

/api/v1/namespaces/shop/pods/web/log    the `log` subresource of the pod `web` in `shop`
/apis/apps/v1/deployments               Deployments in all namespaces
/api/v1/namespaces/shop                 the namespace `shop` itself
"""

from typing import NamedTuple

_OF_A_NAMESPACE = ("status", "finalize")
"""The subresources of a namespace, which appear in the same path position as the resources inside the namespace."""


class RequestInfo(NamedTuple):
    """The components of an API request path. Missing components are empty strings."""

    group: str
    version: str
    namespace: str
    resource: str
    name: str
    subresource: str


def read_path(path: str) -> RequestInfo | None:
    """Split an API request path into its components, or return None if it is not under `/api` or `/apis`."""
    root, *rest = path.strip("/").split("/")
    if root not in ("api", "apis"):
        return None
    group = rest.pop(0) if root == "apis" and rest else ""
    version = rest.pop(0) if rest else ""
    namespace = ""
    if len(rest) > 2 and rest[0] == "namespaces" and rest[2] not in _OF_A_NAMESPACE:
        namespace, rest = rest[1], rest[2:]
    resource, name, subresource, *_ = (*rest, "", "", "")
    return RequestInfo(group, version, namespace, resource, name, subresource)
