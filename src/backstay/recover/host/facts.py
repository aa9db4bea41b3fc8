"""Gathers information about a host before any component is stopped, and rejects hosts that must not be modified.

This module is read-only and gets its information from the `Host` interface and from discovery. If a host is on standby,
its manifests are read from the directory to which they were moved.
"""

import os
from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import Any

from backstay import errors
from backstay.cluster.api_server import serves_kubernetes
from backstay.cluster.start_timeouts import ELECTION_SECONDS
from backstay.etcd.connection_options import NO_CREDENTIALS, Credentials, Endpoint
from backstay.host import DiskSpace, Host
from backstay.host.accounts import ids_of
from backstay.host.api_server_readiness import (
    DEFAULT_PORT,
    LOOPBACK,
    address_of,
    is_working,
    settled_readiness,
)
from backstay.host.control_plane import API_SERVER, ETCD, Component, Supervisor
from backstay.host.discovery import (
    EtcdHost,
    FilesOfStoppedHost,
    HostFiles,
    Installation,
    InstallationKind,
    discover,
    docker,
    etcd_flags,
    k0s_snap,
)
from backstay.host.discovery.static_pod import read_flags
from backstay.host.manual import ManualHost
from backstay.host.member.find import find_components
from backstay.host.ownership import label_of
from backstay.host.pod import PodHost
from backstay.recover.host.admin_kubeconfig import why_kubectl_fails
from backstay.recover.host.eligibility import (
    choose_etcd,
    external_etcd,
    refuse_silent_mount,
    refuse_unmounted,
    refuse_unwritable,
)
from backstay.recover.host.intact_data import refuse_intact_data
from backstay.recover.host.plan import ID_FORMAT, HostPlan, Owner
from backstay.recover.host.preflight import refuse_obstacles
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll

DATA_MODE = 0o700
_LOOPBACK = ("127.0.0.1", "localhost", "::1")
_EVERYWHERE = ("0.0.0.0", "::")


@dataclass(frozen=True, slots=True, kw_only=True)
class HostFacts:
    """Information about a host whose control plane can be stopped and restarted. Paths are as seen by this process.

    * `rivals`: duplicate manifests that the kubelet also runs
    * `aside`: the directory to which the manifests were moved to stop the control plane, or None if it has not been
      stopped
    """

    etcd: Installation
    components: tuple[Component, ...]
    data_directory: Path
    is_mount_point: bool
    log_directory: Path | None
    owner: Owner
    disk: DiskSpace | None
    api_server_port: int | None
    manifests: Path
    api_server_address: str = LOOPBACK
    rivals: tuple[Path, ...] = ()
    aside: Path | None = None
    warnings: tuple[str, ...] = ()
    """Warnings about problems that may prevent the control plane from restarting."""
    has_database: bool = True
    other_api_servers: tuple[int, ...] = ()
    """The PIDs of running kube-apiserver processes, if the API server is not one of the managed `components`."""
    is_log_on_other_mount: bool = False

    @property
    def cluster_name(self) -> str:
        """The `--name` of this host's etcd member. The operator must type this name to confirm replacing a cluster that
        is still serving requests.
        """
        return self.etcd.name

    @property
    def join_url(self) -> str:
        """The URL at which other hosts can reach this etcd, or a loopback URL if etcd has no other address."""
        if self.etcd.kind is InstallationKind.STATEFULSET:
            return self.etcd.endpoint
        urls = _urls(self.etcd, "advertise-client-urls")
        own = Endpoint.parse(self.etcd.endpoint)
        peers = [Endpoint.parse(url).host for url in _urls(self.etcd, "initial-advertise-peer-urls")]
        listening = {Endpoint.parse(url).host for url in _urls(self.etcd, "listen-client-urls")}
        reachable = [host for host in peers if not listening.isdisjoint({host, *_EVERYWHERE})]
        guessed = [str(replace(own, host=host)) for host in reachable if not own.is_unix]
        outside = [url for url in (*urls, *guessed) if Endpoint.parse(url).host not in _LOOPBACK]
        return (*outside, *urls, self.etcd.endpoint)[0]


def gather_host(
    data_dir: Path | None,
    host: Host,
    clock: Clock,
    stopped: HostPlan | None = None,
    *,
    shall_start: bool = True,
    skip_preflight: bool = False,
    new_files: HostFiles | None = None,
    credentials: Credentials = NO_CREDENTIALS,
) -> HostFacts:
    """Gather information about the host for a recovery.

    * `data_dir` selects an etcd if there are several.
    * `stopped` is the plan that stopped the control plane, or None if it is running.
    * `shall_start` rejects a host whose control plane could not be restarted.
    * `new_files` are the files that will be installed on a new host.
    * `credentials` take precedence over the installation's credentials.

    Raises `HostRefused` if the user has insufficient permissions. May also raise `NoEtcdFound`, `InstallationUnclear`,
    `LayoutUnsupported` or `StartPrevented`.
    """
    files = new_files or files_of(host, stopped)
    discovery = discover(host.root, files=files, data_dir=data_dir)
    refuse_silent_mount(discovery, host, data_dir)
    etcd = choose_etcd(discovery, data_dir)
    etcd = replace(etcd, credentials=credentials.with_defaults(etcd.credentials))
    refuse_unmounted(etcd)
    if shall_start and not skip_preflight:
        refuse_intact_data(etcd, host)
    assert etcd.data_dir is not None
    data_directory = etcd.data_dir.resolve()
    log_directory = _log_directory(etcd, data_directory)
    mount = host.disk(data_directory)
    is_mount_point = _is_mount_point(data_directory, mount)
    refuse_unwritable(data_directory if is_mount_point and isinstance(host, PodHost) else data_directory.parent)
    if stopped is not None and any(other.data_dir == stopped.data_directory for other in discovery.others_than(etcd)):
        stopped = None
    if stopped is not None:
        components = stopped.components
    else:
        components = find_components(host, discovery, etcd, with_kubernetes=serves_kubernetes(etcd, discovery, files))
    warnings: tuple[str, ...] = ()
    if shall_start:
        warnings = refuse_obstacles(
            host,
            files,
            discovery,
            etcd,
            components,
            log_directory,
            clock,
            skip=skip_preflight,
            is_new=new_files is not None,
        )
    api_server_port, api_server_address = find_api_server(files, components)
    return HostFacts(
        etcd=etcd,
        components=components,
        data_directory=data_directory,
        is_mount_point=is_mount_point,
        log_directory=log_directory,
        is_log_on_other_mount=_is_on_other_mount(host, log_directory, mount),
        owner=_owner(host, etcd, data_directory),
        disk=mount,
        api_server_port=api_server_port,
        api_server_address=api_server_address,
        manifests=discovery.manifests,
        rivals=tuple(_rivals(discovery, components)),
        aside=stopped.aside if stopped is not None else None,
        warnings=warnings,
        has_database=os.path.exists(data_directory / "member" / "snap" / "db"),
        other_api_servers=() if api_server_port else tuple(one.pid for one in host.processes() if one.runs(API_SERVER)),
    )


def _is_mount_point(directory: Path, mount: DiskSpace | None) -> bool:
    """Check whether `directory` is a mount point or a Btrfs subvolume, in which case files cannot be renamed out of it."""
    if not file_status.exists(directory):
        return False
    is_mounted = mount is not None and mount.mount_point == str(directory)
    return is_mounted or directory.stat().st_dev != directory.parent.stat().st_dev


def _is_on_other_mount(host: Host, log_directory: Path | None, data_mount: DiskSpace | None) -> bool:
    """Check whether the WAL is on a separate file system, which may be mounted inside the data directory."""
    mount = host.disk(log_directory) if log_directory is not None else None
    return mount is not None and data_mount is not None and mount.mount_point != data_mount.mount_point


def of_host(facts: HostFacts, began: datetime, host_root: Path, aside: Path | None = None) -> dict[str, Any]:
    """Return the `HostPlan` fields for this host.

    `aside` is the directory that will hold the manifests while the control plane is stopped. It defaults to the
    directory that an earlier plan used, or otherwise to a new one.
    """
    identifier = began.strftime(ID_FORMAT)
    credentials = facts.etcd.credentials
    return {
        "id": identifier,
        "began": began.isoformat(),
        "host_root": host_root,
        "client_url": facts.etcd.endpoint,
        "authority": credentials.cacert,
        "certificate": credentials.cert,
        "key": credentials.key,
        "components": facts.components,
        "api_server_port": facts.api_server_port,
        "api_server_address": facts.api_server_address,
        "aside": aside or facts.aside or facts.manifests.parent / f"backstay-recover-{identifier}",
        "data_directory": facts.data_directory,
        "log_directory": facts.log_directory,
        "owner": facts.owner,
        "has_database": facts.has_database,
    }


def stop_title(facts: HostFacts, aside: Path) -> str:
    """Return the plan's description of the step that stops the control-plane components."""
    supervisors = {component.supervisor for component in facts.components}
    names = ", ".join(component.name for component in facts.components)
    if Supervisor.STATIC_POD in supervisors:
        return f"stop {names} (by moving the manifests to {aside}) and wait for them to exit"
    if Supervisor.PERSON in supervisors:
        return "check that etcd is not running"
    if Supervisor.K0S in supervisors:
        return f"stop {facts.etcd.unit}, which runs etcd and the control plane"
    return f"stop {', '.join(map(str, facts.components))}"


def _urls(etcd: Installation, flag: str) -> list[str]:
    return [url.strip() for url in etcd.flags.get(flag, "").split(",") if url.strip()]


def find_api_components(host: Host, discovery: EtcdHost) -> tuple[Component, ...]:
    """Return the API server and controllers of a host that uses an external etcd, in shutdown order."""
    etcd = external_etcd(discovery)
    found = find_components(host, discovery, etcd) if etcd is not None else ()
    return tuple(component for component in found if component.name != ETCD)


def files_of(host: Host, stopped: HostPlan | None) -> HostFiles:
    """Return a view of the host's files in which any manifests that the `stopped` plan moved aside appear at their usual paths."""
    if isinstance(host, ManualHost):
        return host.files
    if stopped is None or stopped.manifests is None:
        return HostFiles(host.root)
    return FilesOfStoppedHost(host.root, stopped.manifests, stopped.aside)


def _log_directory(etcd: Installation, data_directory: Path) -> Path | None:
    """Return the WAL directory if `--wal-dir` places it outside `DATA/member/wal`, otherwise None."""
    named = etcd.paths.get("wal-dir")
    if named is None or named.resolve() == data_directory / "member" / "wal":
        return None
    return named.resolve()


def _owner(host: Host, etcd: Installation, data_directory: Path) -> Owner:
    """Return the owner for the new data: etcd's configured user if it is set and is not root, otherwise the owner of
    the old data.

    The configured user is preferred because the old directory may have been deleted, or replaced with an empty one that
    is owned by root.
    """
    etcd_user = ids_of(host.root, etcd.user, etcd.group) if etcd.user else None
    try:
        status = data_directory.stat()
    except OSError:
        uid, gid = etcd_user or (os.geteuid(), os.getegid())
        return Owner(uid=uid, gid=gid, mode=DATA_MODE)
    uid = status.st_uid
    gid = status.st_gid
    if etcd_user is not None and etcd_user[0] not in (0, uid):
        uid, gid = etcd_user
    # Do not preserve world-accessible permissions, because they are probably the 0755 with which the kubelet creates a
    # missing directory.
    mode = DATA_MODE if status.st_mode & 0o007 else status.st_mode & 0o7777
    return Owner(uid=uid, gid=gid, mode=mode, label=label_of(data_directory))


def find_api_server(files: HostFiles, components: tuple[Component, ...]) -> tuple[int | None, str]:
    """Return the port and address of this host's API server. The port is None if `components` has no API server."""
    component = next((candidate for candidate in components if candidate.name == API_SERVER), None)
    if component is None:
        return None, LOOPBACK
    flags = {}
    if component.supervisor is Supervisor.K0S and (controller := k0s_snap.find_controller(files)) is not None:
        flags = dict(k0s_snap.api_server_flags(files, controller))
    if component.supervisor is Supervisor.CONTAINER and (server := docker.find_program(files, API_SERVER)) is not None:
        flags = dict(etcd_flags.of_words(server.arguments))
    if component.supervisor is Supervisor.STATIC_POD:
        try:
            flags = dict(read_flags(files, files.host_path(Path(component.place)), API_SERVER))
        except (OSError, ValueError) as problem:
            raise errors.InstallationUnclear(
                "cannot read the API server manifest",
                where=component.place,
                why=str(problem),
                next_step="fix this file (`kubeadm init phase control-plane apiserver --config FILE` regenerates it "
                "from the cluster's kubeadm configuration), then rerun the command",
            ) from problem
    port = flags.get("secure-port", "")
    return int(port) if port.isdigit() else DEFAULT_PORT, address_of(flags)


def why_api_server_unready(facts: HostFacts, host: Host, clock: Clock) -> str:
    """Return the reason why the API server is not usable, or an empty string if it is usable or the host has no API
    server.

    The API server is usable if kubectl can reach it and it becomes ready within the time that an etcd leader election
    takes.
    """
    if facts.api_server_port is None:
        return ""
    answers = (
        settled_readiness(facts.api_server_port, facts.api_server_address, clock)
        for _ in poll(clock, timeout=ELECTION_SECONDS)
    )
    if not any(map(is_working, answers)):
        return f"the API server on {facts.cluster_name} is not ready"
    return why_kubectl_fails(host, clock)


def _rivals(discovery: EtcdHost, components: tuple[Component, ...]) -> Iterator[Path]:
    for component in components:
        if component.supervisor is Supervisor.STATIC_POD:
            yield from (rival.path for rival in discovery.rivals_of(Path(component.place), component.name))
