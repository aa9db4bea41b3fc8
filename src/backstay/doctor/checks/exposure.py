"""Who can reach etcd. If it requires no certificate, anybody who reaches it controls the cluster."""

from __future__ import annotations

from collections.abc import Iterator

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity
from backstay.etcd.connection_options import Endpoint

OPEN_CLIENT_PORT = findings.declare(
    "open-client-port",
    Severity.ERROR,
    "etcd's client port can be reached from other hosts and requires no client certificate: anybody on the network can "
    "read and write everything.",
    "set --client-cert-auth and --trusted-ca-file in etcd's manifest or unit; until then, block the port in the firewall",
)
NO_CLIENT_CERTIFICATE = findings.declare(
    "no-client-certificate",
    Severity.WARNING,
    "etcd requires no client certificate: every user of this host can read and write everything.",
    "set --client-cert-auth and --trusted-ca-file in etcd's manifest or unit",
)
OTHER_CLIENTS = findings.declare(
    "other-clients",
    Severity.NOTE,
    "Programs other than the API server and etcd are connected to etcd's client port.",
    "check that each of these programs needs etcd: network plugins and monitoring may connect, applications must not",
)

_EXPECTED = ("kube-apiserver", "etcd", "etcdctl", "backstay", "k3s", "rke2", "k3s-server")


def examine(facts: Facts) -> Iterator[Finding]:
    """Check the listening addresses, the required certificates and the connected clients."""
    installation = facts.installation
    if installation is None or not installation.flags:
        return
    port = Endpoint.parse(installation.endpoint).port
    own = {process.pid for process in facts.etcd_processes}
    listening = [
        listener
        for listener in facts.listeners
        if listener.port == port and (listener.pid is None or listener.pid in own)
    ]
    demands = installation.flags.get("client-cert-auth") in ("true", "1") or "trusted-ca-file" in installation.flags
    if not demands:
        beyond = [listener.address for listener in listening if not listener.is_loopback]
        if beyond:
            yield OPEN_CLIENT_PORT.at(
                str(installation), f"listens on {', '.join(beyond)} port {port}, without client certificates"
            )
        else:
            yield NO_CLIENT_CERTIFICATE.at(str(installation), "--client-cert-auth is not set")
    names = {process.pid: process.name for process in facts.processes}
    others = sorted(
        {names[connection.pid] for connection in facts.connections if connection.pid in names} - set(_EXPECTED)
    )
    if others:
        yield OTHER_CLIENTS.at(f"port {port}", f"connected programs: {', '.join(others)}")


CHECK = Check("exposure", "who can reach etcd, and who does", examine)
