"""Preflight checks that run before the control plane is stopped and find problems that would prevent it from
restarting.

A failed check blocks the recovery. An inconclusive check only adds a warning to the plan, except that an unresponsive
supervisor (systemd or Docker) also blocks the recovery.

The operator can proceed anyway with `--skip-preflight`, because a check can be wrong and a recovery may be the only
option. Problems that put the data at risk cannot be skipped.
"""

import contextlib
import os
from collections.abc import Iterable, Iterator
from datetime import datetime
from pathlib import Path

from backstay import errors
from backstay.cluster.certificates import inspect as certificate_files
from backstay.cluster.certificates.inspect import CertificatePaths
from backstay.cluster.etcd_search import release_of
from backstay.cluster.flag_values import refusal_in_log, refusals
from backstay.errors.suggest import advice
from backstay.errors.unknown import Unknown
from backstay.etcd.connection_options import Endpoint
from backstay.host import Host
from backstay.host.control_plane import API_SERVER, ETCD, STOP_ORDER, Component, Supervisor, is_locked
from backstay.host.discovery import EtcdHost, HostFiles, Installation, InstallationKind, etcd_flags
from backstay.host.discovery.k0s_snap import K0S_UNIT
from backstay.host.discovery.pod_manifest import read_pod
from backstay.host.discovery.urls import needs_socket
from backstay.host.images import ImageState, check_images
from backstay.host.member.find import Members, data_directories_of, read_log_in_time
from backstay.host.member.interface import Obstacle, obstacle_of
from backstay.host.member.kubelet import Kubelet, runtime_obstacles
from backstay.recover.host.new_host import obstacles as new_host_obstacles
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.text.values import size_text

_OF_API_SERVER = {
    "tls-cert-file": "the API server's certificate",
    "etcd-certfile": "the API server's client certificate",
}


def refuse_obstacles(
    host: Host,
    files: HostFiles,
    discovery: EtcdHost,
    etcd: Installation,
    components: tuple[Component, ...],
    log_directory: Path | None,
    clock: Clock,
    *,
    skip: bool = False,
    is_new: bool = False,
) -> tuple[str, ...]:
    """Run the preflight checks and raise `StartPrevented` with all problems found. Returns warnings for doubtful or
    inconclusive results.

    With `skip`, problems that would prevent a restart become warnings, but risks to the data still raise an error.
    `is_new` indicates a new host, which has no running kubelet or certificates yet.
    """
    pods = [files.host_path(Path(part.place)) for part in components if part.supervisor is Supervisor.STATIC_POD]
    images = check_images(host, map(files.readable_path, pods)) if pods else None
    members = Members(host, clock=clock)
    answers = [
        members.of_component(part).start_obstacles()
        for part in components
        if part.supervisor is not Supervisor.STATIC_POD
    ]
    if pods and not is_new:  # All static pods share the kubelet and container runtime, so check them only once.
        answers.append(Kubelet(host, clock).obstacles())

    obstacles = list(new_host_obstacles(host, etcd)) if is_new else []
    for answer in answers:
        obstacles += [obstacle_of(answer)] if isinstance(answer, Unknown) else answer
    obstacles += _unit_obstacles(host, etcd, components)
    if images is not None:
        obstacles += runtime_obstacles(images)
    obstacles += _conflicting_programs(host, discovery, etcd, components)
    if not is_new:
        obstacles += _refused_settings(host, etcd)
        obstacles += _certificate_obstacles(discovery, etcd, _api_server_certificates(files, components), clock.now())
    dangers = [*_dangerous_flags(etcd), *_dangerous_mounts(host, etcd)]
    if log_directory is not None and os.path.ismount(log_directory):
        dangers.append(
            Obstacle(
                f"etcd's WAL directory {log_directory} is a mount point, so backstay cannot move it aside",
                f"set --wal-dir to a subdirectory of {log_directory}",
            )
        )
    if problems := dangers if skip else [*obstacles, *dangers]:
        anyway = "" if dangers else ". To recover anyway, add --skip-preflight"
        raise errors.StartPrevented(
            "the control plane would fail to restart, so it was not stopped",
            where=str(etcd.found_in),
            why="; ".join(why for why, _ in problems),
            next_step=f"{'; '.join(dict.fromkeys((step for _, step in problems)))}; then rerun the command{anyway}",
        )
    return (
        *(f"the control plane may fail to restart (--skip-preflight): {why}; {step}" for why, step in obstacles),
        *(_image_warnings(host, images) if images is not None else ()),
        *(_warnings_about_other_pods(host, discovery) if images is not None and images.answers else ()),
    )


def _image_warnings(host: Host, state: ImageState) -> Iterator[str]:
    if state.answers is None and (state.endpoint or host.units is not None):
        asked = f"cannot query the container runtime at {state.endpoint}: " if state.endpoint else ""
        yield f"could not check whether the control-plane images are present on this host: {asked}{state.why}"
    for image in state.images:
        if state.answers and image.is_present is None:
            yield (
                "could not verify the version of the pause image; pods may not start until the container runtime "
                "has pulled the required version"
            )
        if image.is_always_pulled:
            yield (
                f"the kubelet contacts the registry for {image} on every start (imagePullPolicy), so the registry "
                "must be reachable"
            )
    if state.is_collecting and state.disk is not None:
        yield (
            f"{state.disk.mount_point} is nearly full ({size_text(state.disk.available)} of "
            f"{size_text(state.disk.total)} free), so the kubelet is deleting unused images. It may delete the "
            "control-plane images while the control plane is stopped. If this host cannot pull those images again, "
            "free up disk space first"
        )


def _warnings_about_other_pods(host: Host, discovery: EtcdHost) -> Iterator[str]:
    """Yield warnings about missing images for static pods that the recovery does not stop. These pods may still need to
    restart; kube-vip, for example, exits when the API server is down.
    """
    others = [pod.path for pod in discovery.static_pods if pod.programs.isdisjoint(STOP_ORDER)]
    if others:
        state = check_images(host, others)
        for image in state.missing:
            if not image.is_pause:
                yield (
                    f"{image} is not present on this host, so {' and '.join(image.needed_by)} cannot restart after "
                    f"exiting: pull the image with `{state.pull_command(image)}`"
                )


def _unit_obstacles(host: Host, etcd: Installation, components: tuple[Component, ...]) -> Iterator[Obstacle]:
    if host.units is not None and etcd.unit and all(component.name != ETCD for component in components):
        yield Obstacle(
            why=f"systemd does not list the unit {etcd.unit}, so backstay cannot stop or start etcd",
            remedy="check the unit with `systemctl status`: it may be masked or not loaded, or systemd may not be responding",
        )


def _refused_settings(host: Host, etcd: Installation) -> Iterator[Obstacle]:
    """Yield the configuration errors that would prevent etcd from starting.

    The check is skipped if etcd is running and has opened its database. It is also skipped if the configuration is
    generated at each start, as k0s and pod startup scripts do.
    """
    assert etcd.data_dir is not None
    is_generated = etcd.kind is InstallationKind.STATEFULSET or etcd.unit == K0S_UNIT
    if is_generated or is_locked(etcd.data_dir / "member" / "snap" / "db"):
        return
    # The version is unknown for a wrapper script or `backstay serve`, which may accept settings that etcd rejects.
    release = release_of(etcd)
    reasons = [why for _, why in refusals(etcd, release, host.addresses())] if release else []
    log = None if reasons else read_log_in_time(host, etcd)
    if log is not None and (logged := refusal_in_log(etcd, log.lines)):
        reasons.append(f"etcd logged: {logged}")
    for why in reasons:
        yield Obstacle(why, advice("fix the etcd configuration; run `sudo backstay doctor` for instructions"))


def _conflicting_programs(
    host: Host, discovery: EtcdHost, etcd: Installation, components: tuple[Component, ...]
) -> Iterator[Obstacle]:
    """Yield problems caused by other processes that use etcd's ports or database.

    The check is skipped if the host has a duplicate static pod manifest. The other process could then be an etcd
    started from the duplicate, which is harmless because backstay moves the duplicate aside.
    """
    if discovery.copies():
        return
    endpoint = Endpoint.parse(etcd.endpoint)
    listeners = [
        candidate
        for candidate in host.listeners()
        if (candidate.port == endpoint.port or needs_socket(etcd.flags, candidate.address, candidate.port))
        and candidate.pid is not None
        and not etcd.has_own_network
    ]
    lock = host.lock_holder(etcd.data_dir / "member" / "snap" / "db") if etcd.data_dir is not None else None
    # List the processes only after the listening sockets, so that etcd itself is not reported as another process on its
    # port. With this order, the etcd process that owned a socket is either recognised as etcd or, if it has crashed in
    # between, not listed at all.
    members = [Members(host).of_component(component) for component in components if component.name == ETCD]
    processes = host.processes()
    own = {process.pid for process in processes for member in members if member.owns(process) is not False}
    names = {process.pid: process.name for process in processes}
    unsupervised = Members(host).unmanaged(data_directories_of(etcd))
    if not members and (running := unsupervised.processes()):
        own |= {process.pid for process in running}
        yield _unsupervised_etcd(running[0].pid, has_lost_files=unsupervised.removed_file() is not None)
    for listener in listeners:
        if listener.pid is not None and listener.pid not in own and listener.pid in names:
            who = f"process {listener.pid} ({names[listener.pid]})"
            yield Obstacle(
                why=f"{who} is listening on etcd's port {listener.port}", remedy=f"stop process {listener.pid}"
            )
    if lock is not None and lock.pid not in {*own, os.getpid()} and names.get(lock.pid, ETCD) != ETCD:
        yield Obstacle(
            why=f"process {lock.pid} ({names[lock.pid]}) holds a lock on the etcd database",
            remedy=f"stop process {lock.pid}",
        )


def _unsupervised_etcd(pid: int, *, has_lost_files: bool) -> Obstacle:
    """Describe a running etcd that has no supervisor. If its files have been deleted, the process holds the only copy
    of the data and must not be stopped yet.
    """
    why = f"etcd is running as process {pid}, but backstay cannot find a supervisor to stop and start it"
    if not has_lost_files:
        return Obstacle(why, "stop etcd using the same method that started it")
    remedy = (
        "do not stop etcd yet, because its files have been deleted: first save its data with `sudo backstay snapshot "
        "save /var/tmp/etcd.db`, then stop etcd and specify that file with --from"
    )
    return Obstacle(why, advice(remedy))


def _dangerous_mounts(host: Host, etcd: Installation) -> Iterator[Obstacle]:
    """Yield a problem for each file system that is mounted on `member`, `member/snap` or `member/wal` in the data
    directory. Such a mount would hide the restored data after a reboot.
    """
    assert etcd.data_dir is not None
    data = etcd.data_dir.resolve()
    for path in (data / "member", data / "member" / "snap", data / "member" / "wal"):
        disk = host.disk(path) if file_status.is_dir(path) else None
        if disk is not None and disk.mount_point == str(path):
            yield Obstacle(
                why=f"a file system containing the old data is mounted at {path} and would hide the restored data "
                "after a reboot",
                remedy=f"mount this file system at {data} instead, with `member` as a subdirectory",
            )


def _dangerous_flags(etcd: Installation) -> Iterator[Obstacle]:
    """Yield a problem if `--force-new-cluster` is set. Some guides recommend this flag after quorum loss, and it is
    easy to forget to remove it.
    """
    if etcd_flags.is_on(etcd.flags, "force-new-cluster"):
        place = "etcd's command line" if etcd.start_command else etcd.found_in
        yield Obstacle(
            why="etcd is configured with --force-new-cluster, so it removes all other members every time it starts. "
            "Any writes that exist only on those members are lost",
            remedy=f"remove --force-new-cluster from {place}",
        )


def _api_server_certificates(files: HostFiles, components: tuple[Component, ...]) -> Iterator[CertificatePaths]:
    """Yield the API server's serving and etcd client certificates, if they are files on the host."""
    for component in components:
        if component.name == API_SERVER and component.supervisor is Supervisor.STATIC_POD:
            with contextlib.suppress(OSError, ValueError):  # An unreadable manifest is reported by `facts`.
                container = read_pod(files.read_bytes(files.host_path(Path(component.place)))).container_of(API_SERVER)
                flags = etcd_flags.of_words(container.arguments_of(API_SERVER) or ())
                for flag, what in _OF_API_SERVER.items():
                    if flag in flags and (path := container.on_host(flags[flag])):
                        yield CertificatePaths(what, files.path(path))


def _certificate_obstacles(
    discovery: EtcdHost, etcd: Installation, others: Iterable[CertificatePaths], now: datetime
) -> Iterator[Obstacle]:
    """Yield a problem for each missing or expired certificate that would prevent etcd from starting or clients from connecting."""
    on_host = {flag: path for flag, path in etcd.paths.items() if not (etcd.container and flag in etcd.unmounted)}
    certificate_paths = certificate_files.paths_from_flags(on_host, frozenset())
    if etcd.credentials.cert:
        certificate_paths.append(CertificatePaths("client certificate", Path(etcd.credentials.cert)))
    if etcd.credentials.cacert:
        others = (*others, CertificatePaths(certificate_files.AUTHORITY, Path(etcd.credentials.cacert)))
    known = {paths.certificate for paths in certificate_paths}
    certificate_paths += [paths for paths in others if paths.certificate not in known]
    renew = (
        "renew the certificates: `kubeadm certs renew all`"
        if file_status.is_dir(discovery.manifests) and not discovery.is_standalone
        else "obtain a new certificate from the issuing CA"
    )
    if discovery.k0s is not None:
        renew = "restart k0s so that it issues new certificates"
    for paths in certificate_paths:
        certificate = certificate_files.read(paths)
        if certificate.problem and not certificate.may_need_sudo:
            yield Obstacle(
                why=f"{paths.what} {paths.certificate}: {certificate.problem}",
                remedy=f"repair or replace {paths.certificate}",
            )
        elif certificate.not_after is not None and certificate.not_after <= now:
            yield Obstacle(
                why=f"{paths.what} {paths.certificate} expired on {certificate.not_after:%Y-%m-%d}", remedy=renew
            )
