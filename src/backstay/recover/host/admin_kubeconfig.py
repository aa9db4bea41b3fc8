"""Tries the API server as the administrator's kubectl does: at the address in kubeadm's admin.conf.

That is often the address of a load balancer or of kube-vip, which can be down although every API server is ready.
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
"""Since kubeadm 1.29, admin.conf has its rights from this ClusterRoleBinding."""
BALANCER_SECONDS = 60.0
"""After a start, a balancer waits for several good health checks, and kube-vip for the lease of its earlier leader."""

_KUBECONFIGS = (
    ADMIN_CONF,
    "/etc/rancher/rke2/rke2.yaml",
    "/var/lib/k0s/pki/admin.conf",
    "/etc/kubernetes/scheduler.conf",
    "/etc/kubernetes/kubelet.conf",
)
_REFUSALS = (ConnectionRefusedError, socket.gaierror, ssl.SSLCertVerificationError)


class KubectlResult(NamedTuple):
    """`why` is empty if the `address` works. It `is_refused` if nothing listens there, or if TLS fails."""

    address: str
    why: str = ""
    is_refused: bool = False
    failed_checks: tuple[str, ...] = ()
    """What /readyz reports as failed. Only an API server names checks, so the address leads to one."""
    seconds: float = 0.0
    denial: str = ""
    """The words with which the API server refuses the administrator."""
    is_authenticated: bool = True
    has_binding: bool | None = None
    """After a denial: whether `ADMIN_BINDING` exists; None if nobody may ask."""

    @property
    def problem(self) -> str:
        """The failure as a sentence; empty if there is none."""
        return f"{self.address}, the address in {ADMIN_CONF}, is not working: {self.why}" if self.why else ""


def try_kubectl(
    host: Host, clock: Clock, *, max_wait: float = 0.0, seconds: float = BUSY_SECONDS
) -> KubectlResult | None:
    """Ask for up to `patience` seconds, and wait `seconds` for each answer. None if this user has no admin.conf to try."""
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
    """Add whether a working API server refuses the administrator. /readyz is open to everybody, so it does not show that."""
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
    """The answer of /readyz at an address of this machine, to the first client certificate of this host that it accepts."""
    url = f"https://{f'[{address}]' if ':' in address else address}:{port}"
    for file in _KUBECONFIGS:
        access = read_kubeconfig(host, file)
        if access is None or not access.certificate:
            continue
        # The server's certificate may lack this address. A client certificate gives nothing away, unlike a token.
        own = Access(url, access.context, is_verified=False, certificate=access.certificate, key=access.key)
        answer = _get(own, "/readyz", seconds)
        if answer is not None and answer.status not in CLOSED:
            return answer
    return None


def read_kubeconfig(host: Host, kubeconfig: str) -> Access | None:
    """Return the server and credentials in a kubeconfig of the host; None if it cannot be used non-interactively."""
    try:
        access = read_access({}, file=host.path(kubeconfig))
    except BackstayError:
        return None
    return access if access.plugin is None else None  # a login program may wait for a person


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
    """Empty if the address answers within `patience` seconds, or if this user has no admin.conf to try."""
    result = try_kubectl(host, clock, max_wait=max_wait)
    return result.problem if result is not None else ""
