"""Test inputs for `doctor` that describe a k3s server."""

from dataclasses import replace
from pathlib import Path

from backstay.doctor.facts import Facts
from backstay.host.discovery import Discovery, InstallationKind, KubernetesServer
from tests.unit.doctor.healthy import facts, log_of

SERVER = KubernetesServer(
    InstallationKind.K3S,
    "k3s.service",
    Path("/var/lib/rancher/k3s/server"),
    "etcd",
    configuration=Path("/etc/rancher/k3s/config.yaml"),
    joins="https://10.0.0.2:6443",
)


def server(*lines: str, **changes: object) -> Facts:
    """Return the facts for a k3s server whose etcd is down and whose journal contains `lines`."""
    found = Discovery((), None, (), (), server=SERVER)
    given = facts(
        discovery=found,
        installation=None,
        live=None,
        processes=(),
        listeners=(),
        server_log=log_of("the journal of k3s", lines),
        api_server=None,
    )
    return replace(given, **changes)  # type: ignore[arg-type]
