"""Tries the API server as the administrator's kubectl does: at the address in kubeadm's admin.conf.

That is often the address of a load balancer or of kube-vip, which can be down although every API server is ready.
"""

from __future__ import annotations

import socket
import ssl
from typing import NamedTuple

from backstay.errors import BackstayError
from backstay.host import Host
from backstay.host.api_server_readiness import BUSY_SECONDS, describe_answer, failed_checks_in, is_working
from backstay.kube.api_server.client import ApiServer
from backstay.kube.api_server.kubeconfig import read_access
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll

ADMIN_CONF = "/etc/kubernetes/admin.conf"
BALANCER_SECONDS = 60.0
"""After a start, a balancer waits for several good health checks, and kube-vip for the lease of its earlier leader."""

_REFUSALS = (ConnectionRefusedError, socket.gaierror, ssl.SSLCertVerificationError)


class KubectlResult(NamedTuple):
    """`why` is empty if the `address` works. It `is_refused` if nothing listens there, or if TLS fails."""

    address: str
    why: str = ""
    is_refused: bool = False
    failed_checks: tuple[str, ...] = ()
    """What /readyz reports as failed. Only an API server names checks, so the address leads to one."""

    @property
    def problem(self) -> str:
        """The failure as a sentence; empty if there is none."""
        return f"{self.address}, the address in {ADMIN_CONF}, does not work: {self.why}" if self.why else ""


def try_kubectl(
    host: Host, clock: Clock, *, patience: float = 0.0, seconds: float = BUSY_SECONDS
) -> KubectlResult | None:
    """Ask for up to `patience` seconds, and wait `seconds` for each answer. None if this user has no admin.conf to try."""
    try:
        access = read_access({}, file=host.path(ADMIN_CONF))
    except BackstayError:
        return None
    if access.plugin is not None:  # a login program may wait for a person
        return None
    result = KubectlResult(access.server)
    with ApiServer(access, {}, pause=lambda seconds: None) as server:
        server.seconds = seconds
        server.repeats_after_timeout = False
        for _ in poll(clock, timeout=patience, interval=1.0):
            result = _ask(server)
            if not result.why:
                break
    return result


def _ask(server: ApiServer) -> KubectlResult:
    address = server.access.server
    try:
        answer = server.call("GET", "/readyz")
    except BackstayError as problem:
        is_refused = problem.__cause__ is None or isinstance(problem.__cause__, _REFUSALS)
        return KubectlResult(address, problem.why or problem.what, is_refused)
    if is_working(answer.status):
        return KubectlResult(address)
    failed = failed_checks_in(answer.text)
    return KubectlResult(address, describe_answer(answer.status, failed), failed_checks=failed)


def why_kubectl_fails(host: Host, clock: Clock, patience: float = 0.0) -> str:
    """Empty if the address answers within `patience` seconds, or if this user has no admin.conf to try."""
    result = try_kubectl(host, clock, patience=patience)
    return result.problem if result is not None else ""
