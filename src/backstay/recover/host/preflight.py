"""Finds obstacles that would keep the control plane from starting again after a stop. Nothing has been stopped yet.

Called by `facts`. Reads only.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path

from backstay import errors
from backstay.cluster.certificates import inspect as certificate_files
from backstay.cluster.start_timeouts import lasts
from backstay.etcd.connection_options import Endpoint
from backstay.host import Host, UnitState
from backstay.host.control_plane import ETCD, KUBELET, Component, Supervisor, processes_of
from backstay.host.discovery import EtcdHost, Installation
from backstay.runtime.clock import Clock


def refuse_obstacles(
    host: Host,
    found: EtcdHost,
    etcd: Installation,
    components: tuple[Component, ...],
    log_directory: Path | None,
    clock: Clock,
) -> None:
    """Raise `START_PREVENTED` with everything that is in the way."""
    problems = [
        *_of_kubelet(host, components, clock),
        *_of_port(host, found, etcd, components),
        *_of_certificates(found, etcd, clock.now()),
        *_of_flags(etcd),
        *_of_mounts(host, etcd),
    ]
    if log_directory is not None and os.path.ismount(log_directory):
        problems.append(
            (
                f"etcd's log directory {log_directory} is a mount point, so backstay cannot move it aside",
                f"set --wal-dir to a directory inside {log_directory}",
            )
        )
    if problems:
        raise errors.START_PREVENTED.error(
            "the control plane could not start again after a stop, so backstay does not stop it",
            where=str(etcd.found_in),
            why="; ".join(why for why, _ in problems),
            next_step=f"{'; '.join(dict.fromkeys(step for _, step in problems))}; then run the same command again",
        )


def _of_kubelet(host: Host, components: tuple[Component, ...], clock: Clock) -> Iterator[tuple[str, str]]:
    units = host.units
    if units is None or not any(component.supervisor is Supervisor.STATIC_POD for component in components):
        return
    if units.state(KUBELET) in (UnitState.INACTIVE, UnitState.FAILED):
        yield "the kubelet does not run, so static pods cannot start", "start the kubelet: `systemctl start kubelet`"
    elif lasts(lambda: units.state(KUBELET) is UnitState.CHANGING, clock):  # systemd waits before each restart
        yield (
            "the kubelet fails again and again, so static pods cannot start",
            "find the reason with `journalctl -u kubelet`, and correct it",
        )


def _of_port(
    host: Host, found: EtcdHost, etcd: Installation, components: tuple[Component, ...]
) -> Iterator[tuple[str, str]]:
    """Another program on the port of etcd. An etcd from a copy of the manifest is no obstacle: backstay moves the copy aside."""
    if found.copies():
        return
    endpoint = Endpoint.parse(etcd.endpoint)
    listeners = [
        candidate for candidate in host.listeners() if candidate.port == endpoint.port and candidate.pid is not None
    ]
    # List the processes after the listeners. Then a listener that is etcd is in `own`, or it has crashed and is not in `names`.
    own = {
        process.pid for component in components if component.name == ETCD for process in processes_of(host, component)
    }
    names = {process.pid: process.name for process in host.processes()}
    for listener in listeners:
        if listener.pid is not None and listener.pid not in own and listener.pid in names:
            who = f"process {listener.pid} ({names[listener.pid]})"
            yield f"{who} listens on etcd's port {endpoint.port}", f"end process {listener.pid}"


def _of_mounts(host: Host, etcd: Installation) -> Iterator[tuple[str, str]]:
    """A file system that is mounted inside the data directory. After the next boot, it would hide the new data."""
    assert etcd.data_dir is not None
    data = etcd.data_dir.resolve()
    for path in (data / "member", data / "member" / "snap", data / "member" / "wal"):
        disk = host.disk(path) if path.is_dir() else None
        if disk is not None and disk.mount_point == str(path):
            yield (
                f"a file system with the old data is mounted at {path}, and would hide the restored data after a reboot",
                f"mount this file system at {data} instead, with `member` as a directory in it",
            )


def _of_flags(etcd: Installation) -> Iterator[tuple[str, str]]:
    """A flag that some guides recommend when the quorum is lost, and that people forget to remove."""
    if etcd.flags.get("force-new-cluster", "false") != "false":
        yield (
            "etcd runs with --force-new-cluster: each start removes all other members, and loses writes that only they have",
            f"remove --force-new-cluster from {etcd.found_in}",
        )


def _of_certificates(found: EtcdHost, etcd: Installation, now: datetime) -> Iterator[tuple[str, str]]:
    """Missing or expired certificates, without which etcd does not start or clients cannot connect."""
    certificate_paths = certificate_files.paths_from_flags(etcd.paths, frozenset())
    if etcd.credentials.cert:
        certificate_paths.append(certificate_files.CertificatePaths("client certificate", Path(etcd.credentials.cert)))
    renew = (
        "renew the certificates: `kubeadm certs renew all`"
        if found.manifests.is_dir()
        else "get a new certificate from its certificate authority"
    )
    for paths in certificate_paths:
        certificate = certificate_files.read(paths)
        if certificate.problem and not certificate.may_need_sudo:
            yield f"{paths.what} {paths.certificate}: {certificate.problem}", f"repair or replace {paths.certificate}"
        elif certificate.not_after is not None and certificate.not_after <= now:
            yield f"{paths.what} {paths.certificate} expired on {certificate.not_after:%Y-%m-%d}", renew
