"""Finds the members on a host. This is the only module that selects a `HostMember` implementation."""

import time
from dataclasses import replace
from datetime import datetime
from pathlib import Path

from backstay.durable import Disk, LocalDisk
from backstay.errors.suggest import NO_COMMAND
from backstay.errors.unknown import Unknown
from backstay.host import Host, UnitState
from backstay.host.control_plane import API_SERVER, ETCD, STOP_ORDER, Component, Supervisor
from backstay.host.discovery import (
    EtcdHost,
    HostFiles,
    Installation,
    InstallationKind,
    discover,
    docker,
    systemd,
    systemd_unit,
)
from backstay.host.discovery.k0s_snap import K0S_UNIT
from backstay.host.discovery.kubelet import USUAL_DIRECTORY
from backstay.host.logs import Log, parse_log
from backstay.host.member.container import ContainerMember
from backstay.host.member.interface import HostMember
from backstay.host.member.k0s import K0sMember
from backstay.host.member.kubelet import Kubelet
from backstay.host.member.manual import ManualMember
from backstay.host.member.pod import PodMember
from backstay.host.member.static_pod import ETCD_LOGS, StaticPodMember
from backstay.host.member.unit import UnitMember
from backstay.host.member.unmanaged import UnmanagedMember
from backstay.host.pod import PodHost
from backstay.host.probe import PROGRAM_SECONDS, Probe
from backstay.runtime.clock import Clock, SystemClock


class Members:
    """A factory for the members on one host. The manifests of stopped static pods are kept in the `aside` directory."""

    def __init__(
        self, host: Host, *, disk: Disk | None = None, clock: Clock | None = None, aside: Path | None = None
    ) -> None:
        self._host = host
        self._disk = disk or LocalDisk()
        self._clock = clock or SystemClock()
        self._aside = aside
        self._kubelet = Kubelet(host, self._clock)

    def of_installation(self, etcd: Installation) -> HostMember:
        """Return the member for a discovered etcd installation."""
        directories = data_directories_of(etcd)
        if etcd.kind is InstallationKind.STATEFULSET:
            return self._pod(directories)
        if etcd.kind is InstallationKind.MANUAL:
            return self._manual(directories)
        if etcd.container:
            return self.container(etcd.container, directories)
        if etcd.kind in ETCD_LOGS:
            return self.static_pod(ETCD, etcd.manifest or self._host.path(f"{USUAL_DIRECTORY}/etcd.yaml"), directories)
        if etcd.unit or etcd.kind is InstallationKind.SETTINGS_FILE:
            return self.unit(ETCD, etcd.unit or systemd.UNIT, directories)
        return self.unmanaged(directories)

    def of_component(self, component: Component) -> HostMember:
        """Return the member for a component recorded in a recovery plan."""
        if component.supervisor is Supervisor.STATIC_POD:
            return self.static_pod(component.name, Path(component.place), component.data_directories)
        if component.supervisor is Supervisor.CONTAINER:
            return self.container(component.place, component.data_directories, component.name)
        if component.supervisor is Supervisor.STATEFULSET:
            return self._pod(component.data_directories)
        if component.supervisor is Supervisor.PERSON:
            return self._manual(component.data_directories)
        return self.unit(component.name, component.place, component.data_directories)

    def static_pod(self, program: str, manifest: Path, data_directories: tuple[str, ...] = ()) -> StaticPodMember:
        """Return the member for the static pod defined by `manifest`."""
        return StaticPodMember(
            host=self._host,
            disk=self._disk,
            clock=self._clock,
            program=program,
            data_directories=data_directories,
            kubelet=self._kubelet,
            manifest=manifest,
            aside=self._aside,
        )

    def unit(self, program: str, unit: str, data_directories: tuple[str, ...] = ()) -> UnitMember:
        """Return the member for the systemd service `unit`."""
        return (K0sMember if unit == K0S_UNIT else UnitMember)(
            host=self._host,
            disk=self._disk,
            clock=self._clock,
            program=program,
            data_directories=data_directories,
            unit=unit,
        )

    def container(self, name: str, data_directories: tuple[str, ...] = (), program: str = ETCD) -> ContainerMember:
        """Return the member for the Docker container `name`."""
        return ContainerMember(
            host=self._host,
            disk=self._disk,
            clock=self._clock,
            program=program,
            data_directories=data_directories,
            name=name,
        )

    def unmanaged(self, data_directories: tuple[str, ...]) -> UnmanagedMember:
        """Return a member that backstay cannot stop or start, because only its data directory is known."""
        return UnmanagedMember(host=self._host, disk=self._disk, clock=self._clock, data_directories=data_directories)

    def _manual(self, data_directories: tuple[str, ...]) -> ManualMember:
        return ManualMember(host=self._host, disk=self._disk, clock=self._clock, data_directories=data_directories)

    def _pod(self, data_directories: tuple[str, ...]) -> HostMember:
        if not isinstance(self._host, PodHost):
            return self.unmanaged(data_directories)
        return PodMember(host=self._host, disk=self._disk, clock=self._clock, data_directories=data_directories)


def data_directories_of(etcd: Installation) -> tuple[str, ...]:
    """Return the paths of etcd's data directory, as given in its flags and as seen on the host, for
    `HostMember.data_directories`.
    """
    names = (etcd.flags.get("data-dir"), str(etcd.data_dir or ""))
    return tuple(dict.fromkeys(name for name in names if name))


def read_log(host: Host, etcd: Installation) -> Log | None:
    """Read the tail of etcd's log output, or return None if it is not in any standard location. This can block, so call
    it in a `Probe`.
    """
    tail = Members(host).of_installation(etcd).read_log(etcd)
    return parse_log(tail.place, tail.lines, tail.modified, tail.restarts) if tail is not None else None


def read_log_in_time(host: Host, etcd: Installation) -> Log | None:
    """Read the tail of etcd's log output with a timeout. Return None if the read times out, for example on an
    unresponsive NFS mount.
    """
    log = Probe("the etcd log", lambda: read_log(host, etcd), time.monotonic() + PROGRAM_SECONDS, NO_COMMAND).result()
    return None if isinstance(log, Unknown) else log


def last_error(host: Host, data_directory: Path, since: datetime) -> str:
    """Return the last error that etcd logged since `since`, falling back to a warning as in `Log.error_since`.
    `data_directory` identifies the etcd. Return an empty string if there is no such message or no log.
    """
    found = discover(host.root, data_dir=data_directory)
    if found.chosen is None or not found.is_selected:
        return ""
    log = read_log_in_time(host, found.chosen)
    return log.error_since(since) if log is not None else ""


def find_components(
    host: Host, discovery: EtcdHost, etcd: Installation, *, with_kubernetes: bool = True
) -> tuple[Component, ...]:
    """Return the components to stop on this host, in `STOP_ORDER`.

    The result normally contains etcd and, if `with_kubernetes` is set, the other control-plane components. On k0s, the
    API server is included with etcd because they run in the same unit. For a manually started etcd, the other
    components are never included.
    """
    if etcd.unit == K0S_UNIT:
        return _components_of_k0s(host, etcd)
    if etcd.kind is InstallationKind.MANUAL:
        by_hand = Component(
            name=ETCD,
            supervisor=Supervisor.PERSON,
            place=etcd.start_command,
            was_running=False,
            data_directories=data_directories_of(etcd),
        )
        return (by_hand,)
    components = []
    for name in STOP_ORDER if with_kubernetes else (ETCD,):
        if name == ETCD and (etcd.container or etcd.kind is InstallationKind.STATEFULSET):
            component: Component | None = Component(
                name=ETCD,
                supervisor=Supervisor.CONTAINER if etcd.container else Supervisor.STATEFULSET,
                place=etcd.container or etcd.name,
                was_running=False,
                data_directories=data_directories_of(etcd),
            )
        elif name == ETCD:
            component = _component(host, name, etcd.manifest, etcd.unit or systemd.UNIT, data_directories_of(etcd))
        else:
            manifest = next((pod.path for pod in discovery.pods_running(name)), None)
            component = _component(host, name, manifest, f"{name}.service", ()) or _in_docker(host, name)
        if component is not None:
            may_be_running = Members(host).of_component(component).is_running() is not False
            components.append(replace(component, was_running=may_be_running))
    return tuple(components)


def _components_of_k0s(host: Host, etcd: Installation) -> tuple[Component, ...]:
    """Return the API server and etcd components of a k0s controller. The other Kubernetes components stop and start
    along with these two, and backstay does not wait for them, so they are omitted.
    """
    if not _has_unit(host, K0S_UNIT):
        return ()
    was_running = Members(host).of_installation(etcd).is_running() is not False
    api_server = Component(name=API_SERVER, supervisor=Supervisor.K0S, place=K0S_UNIT, was_running=was_running)
    return api_server, replace(api_server, name=ETCD, data_directories=data_directories_of(etcd))


def _component(
    host: Host, name: str, manifest: Path | None, unit: str, directories: tuple[str, ...]
) -> Component | None:
    if manifest is not None:
        return Component(
            name=name,
            supervisor=Supervisor.STATIC_POD,
            place=str(manifest),
            was_running=False,
            data_directories=directories,
        )
    if _has_unit(host, unit):
        return Component(
            name=name, supervisor=Supervisor.UNIT, place=unit, was_running=False, data_directories=directories
        )
    return None


def _in_docker(host: Host, name: str) -> Component | None:
    found = docker.find_program(HostFiles(host.root), name)
    if found is None:
        return None
    return Component(name=name, supervisor=Supervisor.CONTAINER, place=found.container.name, was_running=False)


def _has_unit(host: Host, unit: str) -> bool:
    if host.units is None:
        return False
    state = host.units.state(unit)
    if isinstance(state, Unknown):
        return systemd_unit.find_unit(HostFiles(host.root), unit) is not None
    return state is not UnitState.ABSENT
