"""Searches the known locations for etcd installations on this host, chooses one and records the reasons for the choice.

A file that cannot be parsed is skipped and may be reported as a finding. Installations whose data directory exists are
preferred, with ties normally broken by the order of `InstallationKind`.
"""

import posixpath
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path

from backstay.errors.findings import Finding
from backstay.host.discovery.host_files import HostFiles, Presence
from backstay.host.discovery.identity import with_own_addresses
from backstay.host.discovery.installation import (
    CONTROL_PLANE,
    EtcdHost,
    Installation,
    InstallationKind,
    K0sController,
    StaticPod,
)
lazy from backstay.findings.doctor_host import INSTALLATION_UNREADABLE
lazy from backstay.host.discovery import (
    credentials,
    docker,
    k0s_snap,
    k3s_rke2,
    kubelet,
    microk8s,
    statefulset_pod,
    static_pod,
    systemd,
    systemd_unit,
)
lazy from backstay.host.discovery.client_address import with_working_address
lazy from backstay.host.discovery.manual_start import FilesOfManualHost

ETCD_MANIFESTS = ("etcd.yaml", "etcd.yml", "etcd.json", "etcd.manifest", "etcd-pod.yaml")
"""The standard file names of etcd's manifest, with kubeadm's name first and OpenShift's last. A file with one of these
names is reported if it cannot be parsed.
"""
API_SERVER_MANIFEST = "kube-apiserver.yaml"

Reader = Callable[[], Installation]


def discover(
    root: Path = Path("/"),
    *,
    files: HostFiles | None = None,
    data_dir: Path | None = None,
    endpoints: Sequence[str] = (),
) -> EtcdHost:
    """Discover the etcd on the host mounted at `root`. If there are several, `data_dir` or `endpoints` selects one.

    Unreadable files do not raise an exception, but may be reported in `findings`.
    """
    if isinstance(files, FilesOfManualHost):
        return files.found
    files = files or HostFiles(root)
    servers = k3s_rke2.find_servers(files)
    manifests = _manifests(files, servers)
    pods = tuple(kubelet.static_pods(files, manifests))
    controller = k0s_snap.find_controller(files)
    found: list[Installation] = []
    findings = [
        _unreadable(files, path, problem) for candidate in servers for path, problem in candidate.unreadable.items()
    ]
    looked_at: list[str] = []
    for origin, reader in _readers(files, servers, manifests, pods, controller):
        looked_at.append(origin)
        if reader is None or _is_known(origin, found):
            continue
        try:
            found.append(reader())
        except (OSError, ValueError) as problem:
            findings.append(_unreadable(files, origin, problem))
    installations = [with_working_address(etcd, root) for etcd in with_own_addresses(_without_repetitions(found))]
    selected = [etcd for etcd in installations if _is_selected(etcd, data_dir, endpoints)]
    chosen = min(selected or installations, key=_rank, default=None)
    server = k3s_rke2.describe(files, servers[0]) if servers else None
    if selected and server is not None and server.has_etcd and selected[0].kind is not server.kind:
        server = None
    reasons = _reasons(selected or installations, chosen, findings)
    if chosen is None and server is not None and not server.has_etcd:
        reasons = (
            f"{server.program} stores its objects in {server.datastore}, so there is no etcd on this host",
            *reasons[1:],
        )
    has_dqlite = microk8s.has_dqlite(files)
    if chosen is None and has_dqlite:
        reasons = (microk8s.WHY, *reasons[1:])
    return EtcdHost(
        found=tuple(installations),
        chosen=chosen,
        reasons=reasons,
        looked_at=tuple(looked_at),
        findings=tuple(findings),
        static_pods=pods,
        server=server,
        manifests=files.path(kubelet.manifests_path(files)),
        k0s=controller if chosen is None or k0s_snap.is_of_k0s(chosen) else None,
        has_dqlite=has_dqlite,
        cluster_node=docker.cluster_node(files) if chosen is None else "",
        is_selected=bool(selected),
    )


def _is_selected(etcd: Installation, data_dir: Path | None, endpoints: Sequence[str]) -> bool:
    if etcd.data_dir is None or data_dir is not None:
        return etcd.data_dir is not None and data_dir is not None and etcd.data_dir.resolve() == data_dir.resolve()
    addresses = {url.rpartition("://")[2] for url in etcd.client_urls}
    return any(url.rstrip("/").rpartition("://")[2] in addresses for url in endpoints)


def _unreadable(files: HostFiles, path: str, problem: OSError | ValueError) -> Finding:
    why = str(problem)
    if isinstance(problem, OSError) and problem.strerror:
        is_itself = problem.filename in (None, str(files.path(path)))
        why = problem.strerror if is_itself else f"{problem.filename}: {problem.strerror}"
    return INSTALLATION_UNREADABLE.at(str(files.path(path)), why)


def _manifests(files: HostFiles, servers: Sequence[k3s_rke2.Server]) -> list[str]:
    """Return all manifests that a kubelet on this host reads, with standard file names first."""
    directories = [kubelet.manifests_path(files), *(posixpath.dirname(server.etcd_manifest) for server in servers)]
    paths = [path for directory in dict.fromkeys(directories) for path in kubelet.manifests_in(files, directory)]
    return sorted(paths, key=lambda path: _rank_of_name(posixpath.basename(path)))


def _rank_of_name(name: str) -> tuple[int, bool]:
    """Return a sort key that puts etcd's standard manifest names first, followed by kubeadm's names for the other
    control-plane components.
    """
    rank = ETCD_MANIFESTS.index(name) if name in ETCD_MANIFESTS else len(ETCD_MANIFESTS)
    return rank, name.removesuffix(".yaml") not in CONTROL_PLANE


def _readers(
    files: HostFiles,
    servers: Sequence[k3s_rke2.Server],
    manifests: Sequence[str],
    pods: Sequence[StaticPod],
    controller: K0sController | None,
) -> Iterator[tuple[str, Reader | None]]:
    """Yield each location to search with the function that reads it, or with None if the location does not exist."""
    if files.is_file(statefulset_pod.FILE):
        yield statefulset_pod.FILE, partial(statefulset_pod.read_pod, files)
        return
    running_etcd = {pod.path for pod in pods if "etcd" in pod.programs}
    if not any(posixpath.basename(path) in ETCD_MANIFESTS for path in manifests):
        yield f"{kubelet.manifests_path(files)}/{ETCD_MANIFESTS[0]}", None
    for path in manifests:
        if posixpath.basename(path) in ETCD_MANIFESTS or files.path(path) in running_etcd:
            is_rke2 = any(path == server.etcd_manifest for server in servers)
            kind = InstallationKind.RKE2 if is_rke2 else InstallationKind.STATIC_POD
            yield path, partial(static_pod.read_etcd, files, path, kind)
    for distribution in (k3s_rke2.RKE2, k3s_rke2.K3S):
        yield from _of_server(files, distribution, servers)
    is_there = files.presence(MARK) is not Presence.ABSENT
    yield MARK, partial(read_files, files) if is_there else None
    found = systemd.units_of_etcd(files)
    for unit in found or [f"{systemd_unit.DIRECTORIES[0]}/{systemd.UNIT}"]:
        yield unit, partial(systemd.read_unit, files, unit) if found else None
    if controller is not None and not controller.has_unit and (flags := k0s_snap.etcd_settings(files, controller)):
        yield controller.data_dir, partial(systemd.read_k0s, files, controller, flags)
    if microk8s.may_have_etcd(files):
        yield microk8s.API_SERVER_FLAGS, partial(microk8s.read_etcd, files)
    for settings in docker.containers_of_etcd(files):
        yield settings, partial(docker.read_container, files, settings)
    for settings in systemd.SETTINGS_FILES:
        is_there = files.presence(settings) is not Presence.ABSENT
        yield settings, partial(systemd.read_settings, files, settings) if is_there else None
    for path in manifests:
        if posixpath.basename(path) == API_SERVER_MANIFEST:
            yield path, partial(static_pod.read_api_server, files, path)


def _of_server(
    files: HostFiles, distribution: k3s_rke2.Distribution, servers: Sequence[k3s_rke2.Server]
) -> Iterator[tuple[str, Reader | None]]:
    server = next((candidate for candidate in servers if candidate.distribution is distribution), None)
    if server is None:
        yield f"{distribution.usual_directory}/server/db/etcd", None
    elif k3s_rke2.uses_external_etcd(server):
        yield server.directory, partial(k3s_rke2.read_external_etcd, files, server)
    else:
        is_there = files.presence(server.etcd_directory) is not Presence.ABSENT
        yield server.etcd_directory, partial(k3s_rke2.read_etcd, files, server) if is_there else None


def _is_known(path: str, found: list[Installation]) -> bool:
    """Check whether `path` can be skipped because its etcd has already been found elsewhere."""
    kinds = {installation.kind for installation in found}
    if path in systemd.SETTINGS_FILES:
        # This file was already read together with etcd's systemd unit.
        return not kinds.isdisjoint({InstallationKind.SYSTEMD, InstallationKind.SETTINGS_FILE})
    return path == MARK and InstallationKind.STATIC_POD in kinds


def _without_repetitions(found: list[Installation]) -> list[Installation]:
    """Remove false matches (see `_is_wrong_guess`) and duplicates from the discovered installations. An installation is
    a duplicate if it has the same data directory as an earlier one or, for an external etcd, shares a client URL with
    one.
    """
    kept: list[Installation] = []
    for installation in (candidate for candidate in found if not _is_wrong_guess(candidate, found)):
        is_same_data = installation.data_dir is not None and any(
            installation.data_dir == other.data_dir for other in kept
        )
        is_same_etcd = installation.kind is InstallationKind.EXTERNAL and any(
            not set(installation.client_urls).isdisjoint(other.client_urls) for other in kept
        )
        if not is_same_data and not is_same_etcd:
            kept.append(installation)
    return kept


def _is_wrong_guess(installation: Installation, found: Sequence[Installation]) -> bool:
    """Check whether an etcd that was only inferred from kubeadm's certificates is really an etcd that was also found in
    a systemd unit or a container. The two are the same if they use the same CA certificate or data directory.
    """
    if installation.kind is not InstallationKind.KUBEADM_FILES:
        return False
    started = (other for other in found if other.kind in (InstallationKind.SYSTEMD, InstallationKind.CONTAINER))
    return any(
        other.data_dir == installation.data_dir or installation.found_in in other.paths.values() for other in started
    )


def _rank(installation: Installation) -> tuple[bool, int, bool]:
    """Return the sort key for choosing an installation. The lowest key wins.

    A unit that is not enabled at boot is often left over from an earlier installation, so it ranks after containers.
    """
    kinds = list(InstallationKind)
    kind = (
        installation.kind
        if installation.is_enabled
        else max(installation.kind, InstallationKind.CONTAINER, key=kinds.index)
    )
    return _lacks_data(installation), kinds.index(kind), not installation.is_enabled


def _lacks_data(installation: Installation) -> bool:
    """Check whether the data directory is known not to exist."""
    if installation.data_dir is None:
        return False
    try:
        installation.data_dir.stat()
    except PermissionError:
        return False
    except OSError:
        return True
    return False


def _reasons(found: list[Installation], chosen: Installation | None, findings: list[Finding]) -> tuple[str, ...]:
    skipped = [f"`{finding.subject}` was skipped: {finding.evidence}" for finding in findings]
    if chosen is None:
        return ("etcd was not found in any of the standard locations on this host", *skipped)
    data = f", data in {chosen.data_dir}" if chosen.data_dir else ""
    log = f", WAL in {chosen.wal_dir}" if chosen.wal_dir else ""
    reasons = [f"found {chosen} at {chosen.endpoint}{data}{log}"]
    if chosen.credentials.cert:
        reasons.append(f"the client certificate is {chosen.credentials.cert}")
    for other in found:
        if other is not chosen:
            why = (
                "its data directory does not exist"
                if _lacks_data(other)
                else "this installation type has a lower priority"
            )
            reasons.append(f"also found {other} at {other.endpoint}, but did not use it because {why}")
    return (*reasons, *skipped)


# --- kubeadm without a manifest ---
# Find kubeadm's etcd by its standard paths if its manifest is missing, for example because it was moved during a
# repair.


MARK = "/etc/kubernetes/pki/etcd/ca.crt"
DATA_DIRECTORY = "/var/lib/etcd"
ENDPOINT = "https://127.0.0.1:2379"

_SERVER = "/etc/kubernetes/pki/etcd/server"


def read_files(files: HostFiles, mark: str = MARK) -> Installation:
    """Return the etcd installation inferred from kubeadm's certificates and default paths."""
    choice = credentials.choose(files, mark, credentials.pairs_near(f"{_SERVER}.crt", f"{_SERVER}.key"))
    return Installation(
        kind=InstallationKind.KUBEADM_FILES,
        name="",
        found_in=files.path(mark),
        client_urls=(ENDPOINT,),
        credentials=choice.credentials,
        data_dir=files.path(DATA_DIRECTORY),
        problem=choice.problem,
    )
