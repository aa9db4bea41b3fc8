"""Tests the API server at the address in kubeadm's admin.conf, which the administrator's kubectl uses.

That address often belongs to a load balancer or kube-vip, which can be down even if every API server is ready.
"""

import contextlib
import socket
import ssl
from http import HTTPStatus
from typing import NamedTuple

from backstay.errors import ApiForbidden, BackstayError
from backstay.host import Host
from backstay.host.api_server_readiness import BUSY_SECONDS, CLOSED, describe_answer, failed_checks_in, is_working
from backstay.kube.api_server.client import Answer, ApiServer
from backstay.kube.api_server.kubeconfig import Access, read_access
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll

ADMIN_CONF = "/etc/kubernetes/admin.conf"
SUPER_ADMIN_CONF = "/etc/kubernetes/super-admin.conf"
ADMIN_BINDING = "kubeadm:cluster-admins"
"""The ClusterRoleBinding that grants admin.conf its permissions in kubeadm 1.29 and later."""
BALANCER_SECONDS = 60.0
"""The time to wait for the cluster endpoint after a restart. A load balancer waits for several successful health
checks, and kube-vip waits for the previous leader's lease to expire.
"""

_KUBECONFIGS = (
    ADMIN_CONF,
    "/etc/rancher/rke2/rke2.yaml",
    "/var/lib/k0s/pki/admin.conf",
    "/etc/kubernetes/scheduler.conf",
    "/etc/kubernetes/kubelet.conf",
)
_REFUSALS = (ConnectionRefusedError, socket.gaierror, ssl.SSLCertVerificationError)


class KubectlResult(NamedTuple):
    """The result of testing the API server address in admin.conf. `why` is the reason for a failure, or empty on
    success. `is_refused` is true for failures such as a refused connection, an unresolvable hostname or an untrusted
    certificate.
    """

    address: str
    why: str = ""
    is_refused: bool = False
    failed_checks: tuple[str, ...] = ()
    """The checks that `/readyz` reports as failed. If there are any, the address does reach an API server."""
    seconds: float = 0.0
    denial: str = ""
    """The API server's error message if it denies the administrator access."""
    is_authenticated: bool = True
    has_binding: bool | None = None
    """Whether the ClusterRoleBinding `kubeadm:cluster-admins` exists. This is checked only if the administrator is
    denied access. It is None if it was not checked or no available credentials can read the binding.
    """

    @property
    def problem(self) -> str:
        """A description of the failure, or an empty string if the endpoint works."""
        return f"{self.address}, the address in {ADMIN_CONF}, is not working: {self.why}" if self.why else ""


def try_kubectl(
    host: Host, clock: Clock, *, max_wait: float = 0.0, seconds: float = BUSY_SECONDS
) -> KubectlResult | None:
    """Poll the admin.conf endpoint for up to `max_wait` seconds, with a timeout of `seconds` per request. Returns None
    if the current user has no usable admin.conf.
    """
    if (access := read_kubeconfig(host, ADMIN_CONF)) is None:
        return None
    result = KubectlResult(access.server)
    with ApiServer(access, {}).hurried(seconds) as server:
        for _ in poll(clock, timeout=max_wait, interval=1.0):
            begun = clock.monotonic()
            result = _ask(server)._replace(seconds=clock.monotonic() - begun)
            if not result.why:
                break
    return result


def with_rights(result: KubectlResult, host: Host, seconds: float) -> KubectlResult:
    """Check whether the API server denies the administrator access, and return `result` with the outcome added. A
    separate request is needed because `/readyz` does not require any permissions.
    """
    if result.why or (access := read_kubeconfig(host, ADMIN_CONF)) is None:
        return result
    answer = _get(access, "/api/v1/namespaces?limit=1", seconds)
    if answer is None or answer.status != HTTPStatus.FORBIDDEN:
        return result
    master = read_kubeconfig(host, SUPER_ADMIN_CONF)
    path = f"/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/{ADMIN_BINDING}"
    binding = _get(master, path, seconds) if master is not None else None
    is_known = binding is not None and binding.status in (HTTPStatus.OK, HTTPStatus.NOT_FOUND)
    return result._replace(denial=answer.message, has_binding=binding.is_success if binding and is_known else None)


def readiness_with_credentials(host: Host, port: int, address: str, seconds: float) -> Answer | None:
    """Request `/readyz` at a local address with each of this host's client certificates, and return the first response
    for which the certificate is accepted.
    """
    url = f"https://{f'[{address}]' if ':' in address else address}:{port}"
    for file in _KUBECONFIGS:
        access = read_kubeconfig(host, file)
        if access is None or not access.certificate:
            continue
        # Skip server verification because the server's certificate may not include this address. Unlike a token, a
        # client certificate does not disclose a secret.
        own = Access(url, access.context, is_verified=False, certificate=access.certificate, key=access.key)
        answer = _get(own, "/readyz", seconds)
        if answer is not None and answer.status not in CLOSED:
            return answer
    return None


def read_kubeconfig(host: Host, kubeconfig: str) -> Access | None:
    """Return the server address and credentials from a kubeconfig on the host, or None if it cannot be used non-interactively."""
    try:
        access = read_access({}, file=host.path(kubeconfig))
    except BackstayError:
        return None
    return access if access.plugin is None else None  # A credential plugin might prompt for user input.


def _get(access: Access, path: str, seconds: float) -> Answer | None:
    with contextlib.suppress(BackstayError), ApiServer(access, {}).hurried(seconds) as server:
        return server.call("GET", path)
    return None


def _ask(server: ApiServer) -> KubectlResult:
    address = server.access.server
    try:
        answer = server.call("GET", "/readyz")
    except BackstayError as problem:
        is_refused = problem.__cause__ is None or isinstance(problem.__cause__, _REFUSALS)
        result = KubectlResult(address, problem.why or problem.what, is_refused)
        if isinstance(problem, ApiForbidden):
            return result._replace(denial=problem.what, is_authenticated=False)
        return result
    if is_working(answer.status):
        return KubectlResult(address)
    failed = failed_checks_in(answer.text)
    return KubectlResult(address, describe_answer(answer.status, failed), failed_checks=failed)


def why_kubectl_fails(host: Host, clock: Clock, max_wait: float = 0.0) -> str:
    """Return the reason why the admin.conf endpoint does not work. Returns an empty string if it works within
    `max_wait` seconds or the current user has no usable admin.conf.
    """
    result = try_kubectl(host, clock, max_wait=max_wait)
    return result.problem if result is not None else ""
