"""Tries the API server as the administrator's kubectl does: at the address in kubeadm's admin.conf.

That is often the address of a load balancer or of kube-vip, which can be down although every API server is ready.
"""

from __future__ import annotations

from backstay.errors import BackstayError
from backstay.host import Host
from backstay.host.api_server_readiness import BUSY_SECONDS, is_working
from backstay.kube.api_server.client import ApiServer
from backstay.kube.api_server.kubeconfig import read_access
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll

ADMIN_CONF = "/etc/kubernetes/admin.conf"
BALANCER_SECONDS = 60.0
"""After a start, a balancer waits for several good health checks, and kube-vip for the lease of its earlier leader."""


def why_kubectl_fails(host: Host, clock: Clock, patience: float = 0.0) -> str:
    """Empty if the address answers within `patience` seconds, or if this user has no admin.conf to try."""
    try:
        access = read_access({}, file=host.path(ADMIN_CONF))
    except BackstayError:
        return ""
    if access.plugin is not None:  # a login program may wait for a person
        return ""
    why = ""
    with ApiServer(access, {}, pause=lambda seconds: None) as server:
        server.seconds = BUSY_SECONDS
        server.repeats_after_timeout = False
        for _ in poll(clock, timeout=patience, interval=1.0):
            try:
                if is_working(status := server.call("GET", "/readyz").status):
                    return ""
                why = f"/readyz answers with HTTP status {status}"
            except BackstayError as problem:
                why = problem.why or problem.what
    return f"{access.server}, the address in {ADMIN_CONF}, does not work: {why}"
