"""Reads the state of this host's API server: its manifest or unit, its process and /readyz.

Called by `gather`. The request goes to loopback without credentials. On a kubeadm cluster, /readyz needs no credentials. On other
clusters, the answer 401 or 403 also proves that the server runs.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from backstay.cluster.certificates.inspect import CertificatePaths, read
from backstay.doctor.facts import ApiServerFacts
from backstay.host import Host
from backstay.host.api_server_readiness import DEFAULT_PORT, address_of, readiness
from backstay.host.control_plane import API_SERVER
from backstay.host.discovery import EtcdHost, HostFiles, Installation, systemd_unit
from backstay.host.discovery.static_pod import read_api_server
from backstay.host.discovery.systemd import read_api_server_unit

UNIT = f"{API_SERVER}.service"


def look_at_api_server(host: Host, discovery: EtcdHost | None) -> ApiServerFacts | None:
    """The facts about the API server; None if neither the kubelet nor systemd runs one on this host."""
    if discovery is None:
        return None
    files = HostFiles(host.root)
    own = [process for process in host.processes() if not process.is_workload]
    processes = [process for process in own if Path(process.arguments[0]).name == API_SERVER]
    if pods := discovery.pods_running(API_SERVER):
        found, reader = ApiServerFacts(pods[0].path, is_running=bool(processes)), read_api_server
    elif (unit := systemd_unit.find_unit(files, UNIT)) is not None and (
        processes or systemd_unit.is_enabled(files, UNIT)
    ):
        found, reader = ApiServerFacts(files.path(unit), is_running=bool(processes), unit=UNIT), read_api_server_unit
    else:
        return None
    try:
        named = reader(files, files.host_path(found.manifest))
    except (OSError, ValueError) as problem:
        return replace(found, problem=str(problem))
    port = int(processes[0].flag("secure-port") or DEFAULT_PORT) if processes else DEFAULT_PORT
    address = address_of({"bind-address": processes[0].flag("bind-address") or ""}) if processes else ""
    return replace(
        found,
        etcd_servers=named.client_urls,
        paths=named.paths,
        sources=named.sources,
        ready=readiness(port, address) if processes else None,
        trusts_etcd=_trusts(named.paths.get("etcd-cafile"), discovery.chosen),
    )


def _trusts(authority: Path | None, etcd: Installation | None) -> bool | None:
    """Whether `authority` has signed the certificate that etcd shows its clients; None if unknown."""
    shown = etcd.paths.get("cert-file") if etcd is not None else None
    return read(CertificatePaths("", shown, authority=authority)).is_issued_by_authority if shown is not None else None
