"""What the path of a request for objects names.

/api/v1/namespaces/shop/pods/web/log          pods in `shop`, the name `web`, the subresource `log`
/apis/apps/v1/deployments                     deployments.apps in all namespaces
/api/v1/namespaces/shop                       the namespace `shop` itself
"""

from typing import NamedTuple

_OF_A_NAMESPACE = ("status", "finalize")
"""The subresources of a namespace, which stand where the resources in that namespace do."""


class RequestInfo(NamedTuple):
    """The parts of a path; each is empty if the path does not have it."""

    group: str
    version: str
    namespace: str
    resource: str
    name: str
    subresource: str


def read_path(path: str) -> RequestInfo | None:
    """The parts of `path`; None unless it is `/api`, `/apis` or below them."""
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
