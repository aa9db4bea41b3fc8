"""Checks that the cluster's nodes and users can connect after the control plane has been restored.

Clients use the server name and CA that kubeadm publishes in the `cluster-info` ConfigMap. Testing the host's admin.conf
is not sufficient, because a reinstallation may have written a different address to it.
"""

import contextlib
from dataclasses import replace
from http import HTTPStatus
from typing import NamedTuple
from urllib.parse import urlsplit

from backstay.errors import BackstayError
from backstay.formats.go_yaml import load_yaml
from backstay.host import Host
from backstay.host.api_server_readiness import BUSY_SECONDS
from backstay.kube.api_server.client import Answer, ApiServer
from backstay.kube.api_server.kubeconfig import Access
from backstay.recover.host.admin_kubeconfig import ADMIN_CONF, BALANCER_SECONDS, read_kubeconfig
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll

_CLUSTER_INFO = "/api/v1/namespaces/kube-public/configmaps/cluster-info"
_DISCOVERY = "/api"
"""An API path that is readable by any authenticated user but not by anonymous users."""
_LIST = "/api/v1/namespaces/kube-public/configmaps?limit=1"


class ClientAccess(NamedTuple):
    """The result of the client access check. All fields are empty if the check passed or was skipped because admin.conf
    or `cluster-info` is missing.
    """

    problem: str = ""
    """The reason why the cluster's existing clients cannot use this host's API server."""
    unrouted: str = ""
    """The endpoint in `cluster-info`, if it does not route to the recovered cluster."""
    redirects: tuple[str, ...] = ()
    """Instructions for the operator to redirect the cluster endpoint to this host."""


NOT_CHECKED = ClientAccess()


def check_client_access(
    host: Host, address: str, port: int, advertised: str, clock: Clock, max_wait: float = BALANCER_SECONDS
) -> ClientAccess:
    """Check that the cluster's clients can use the API server that listens on `address` and `port`. `advertised` is the
    address at which other hosts reach it.
    """
    admin = read_kubeconfig(host, ADMIN_CONF)
    if admin is None or not admin.certificate:
        return NOT_CHECKED
    # A client certificate discloses no secret, so it is safe to present it before the server is verified.
    own = Access(f"https://{_joined(address, port)}", admin.context, certificate=admin.certificate, key=admin.key)
    try:
        endpoint = _published_endpoint(replace(own, is_verified=False))
    except BackstayError as failure:
        return ClientAccess(problem=f"cannot read cluster-info using {ADMIN_CONF}: {failure.why or failure.what}")
    if not endpoint:
        return NOT_CHECKED
    name = urlsplit(endpoint).hostname or ""
    client = replace(own, authority=admin.authority, server_name=name)
    try:
        _require(client, _DISCOVERY)
        revision = _revision(client)
    except BackstayError as failure:
        problem = (
            f"a request to the API server at the name {name}, using the saved CA, failed: {failure.why or failure.what}"
        )
        return ClientAccess(problem=problem)
    why = ""
    for _ in poll(clock, timeout=max_wait, interval=1.0):
        why = _why_elsewhere(replace(client, server=endpoint), revision)
        if not why:
            return ClientAccess()
    redirect = (
        f"update your load balancer, DNS or virtual IP so that {urlsplit(endpoint).netloc} points to "
        f"{_joined(advertised, port)}. The endpoint that nodes and users connect to does not currently reach the "
        f"recovered cluster ({why})"
    )
    return ClientAccess(unrouted=endpoint, redirects=(redirect,))


def _published_endpoint(access: Access) -> str:
    with ApiServer(access, {}).hurried(BUSY_SECONDS) as server:
        answer = server.call("GET", _CLUSTER_INFO)
        if answer.status == HTTPStatus.NOT_FOUND:
            return ""
        published = server.require(answer, "GET", _CLUSTER_INFO)
    with contextlib.suppress(KeyError, IndexError, TypeError, ValueError):
        return str(load_yaml(published["data"]["kubeconfig"])["clusters"][0]["cluster"]["server"])
    return ""


def _why_elsewhere(access: Access, revision: int) -> str:
    """Return the reason why an endpoint does not reach the recovered cluster, or an empty string if it does. A
    surviving API server of the old cluster has the same CA but a lower revision, because a recovery bumps the revision.
    """
    try:
        return "it serves different data" if _revision(access) < revision else ""
    except BackstayError as failure:
        return failure.why or failure.what


def _revision(access: Access) -> int:
    version = str(_require(access, _LIST).body.get("metadata", {}).get("resourceVersion", ""))
    return int(version) if version.isdecimal() else 0


def _require(access: Access, path: str) -> Answer:
    with ApiServer(access, {}).hurried(BUSY_SECONDS) as server:
        answer = server.call("GET", path)
        server.require(answer, "GET", path)
    return answer


def _joined(address: str, port: int) -> str:
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
