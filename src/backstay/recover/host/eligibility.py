"""Chooses the etcd to recover on this host, and refuses hosts that `backstay recover` cannot recover.

Called by `facts` before it reads the snapshot. Changes nothing.
"""

import os
from pathlib import Path

from backstay import errors
from backstay.backups.companions.places import STATIC_POD_RESOURCES
from backstay.errors import BackstayError
from backstay.errors.suggest import advice, fragment
from backstay.etcd.connection_options import Endpoint
from backstay.host import Host
from backstay.host.discovery import EtcdHost, HostFiles, Installation, InstallationKind, microk8s
from backstay.host.silent_mounts import is_below
from backstay.runtime import file_status

OPENSHIFT_MANIFEST = "etcd-pod.yaml"
KUBEADM_MANIFEST = "etcd.yaml"
_RECOVERABLE = (
    InstallationKind.STATIC_POD,
    InstallationKind.SYSTEMD,
    InstallationKind.CONTAINER,
    InstallationKind.STATEFULSET,
    InstallationKind.MANUAL,
)
_OWN_WAYS = {
    InstallationKind.K3S: "k3s runs etcd inside its own process, and has its own command to reset it",
    InstallationKind.RKE2: "RKE2 manages its etcd itself, and has its own command to reset it",
    InstallationKind.OPENSHIFT: "the cluster-etcd-operator of OpenShift manages etcd, and would undo the changes",
}
_PREPARE = "run `sudo backstay recover --from FILE`, which prepares the recovery and shows the commands to type"


def choose_etcd(discovery: EtcdHost, named: Path | None) -> Installation:
    """Choose the etcd to recover. `named` is its data directory, if the user gave one.

    Raises `HostRefused` if this user lacks permissions, `NoEtcdFound`, `InstallationUnclear` and `LayoutUnsupported`.
    """
    if not discovery.is_standalone:
        _refuse_foreign(discovery)
        if file_status.is_dir(discovery.manifests):
            refuse_unwritable(discovery.manifests)
        _refuse_unreadable_manifests(discovery)
    own = [
        installation
        for installation in discovery.found
        if installation.kind in _RECOVERABLE and installation.data_dir is not None
    ]
    if named is not None:
        return _with_directory(own, named)
    if any(_is_of_host(installation) for installation in discovery.found):
        own = [installation for installation in own if not installation.container]
    if not own:
        raise _nothing_recoverable(discovery)
    with_data = [
        installation
        for installation in own
        if installation.data_dir is not None
        and (installation.container or file_status.is_dir(installation.data_dir / "member"))
    ]
    if len(with_data) > 1:
        raise errors.InstallationUnclear(
            f"this host has {len(with_data)} etcd data directories",
            where=", ".join(str(installation.data_dir) for installation in with_data),
            why="; ".join(f"{installation} keeps its data in {installation.data_dir}" for installation in with_data),
            next_step="specify the directory to recover: "
            + " or ".join(fragment("--data-dir {}", str(installation.data_dir)) for installation in with_data),
        )
    return (with_data or own)[0]


def can_replace_data(etcd: Installation) -> bool:
    """Whether `recover` can stop this kind of etcd, give it other data, and start it."""
    if etcd.container:
        return not _lost_with_container(etcd) and not etcd.stop_problem
    return etcd.kind in _RECOVERABLE


def refuse_manual_member(etcd: Installation) -> None:
    """For work on several members: raise `LayoutUnsupported` if `etcd` was started by hand. They must start in a fixed order."""
    if etcd.kind is InstallationKind.MANUAL:
        raise errors.LayoutUnsupported(
            "an etcd that was started by hand can be recovered only as a single member",
            where=str(etcd.data_dir),
            next_step=advice(
                "give each member a systemd unit; or restore only the data, as `backstay restore --help` shows"
            ),
        )


def distribution_name(discovery: EtcdHost) -> str:
    """The distribution that manages the etcd of this host, as --for takes it; "" if there is none."""
    if discovery.is_standalone:
        return ""
    if discovery.server is not None and discovery.server.has_etcd:
        return discovery.server.program
    if discovery.k0s is not None and discovery.k0s.has_etcd:
        return "k0s"
    # The resources stay when the manifest is moved away.
    resources = discovery.manifests.parent / Path(STATIC_POD_RESOURCES).name
    is_openshift = any(installation.kind is InstallationKind.OPENSHIFT for installation in discovery.found)
    marks = (discovery.manifests / OPENSHIFT_MANIFEST, resources / "etcd-certs")
    return "openshift" if is_openshift or any(map(os.path.exists, marks)) else ""


def why_k0s_needs_steps(discovery: EtcdHost) -> str:
    """Why it is not enough to stop this controller of k0s, to exchange etcd's data, and to start it; "" if that is enough."""
    if discovery.k0s is None or not discovery.k0s.has_unit:
        return "systemd does not run it"
    authority = discovery.chosen.paths.get("trusted-ca-file") if discovery.chosen is not None else None
    if authority is None or _is_missing(authority):
        return "it has lost its certificate authorities"
    return ""


def external_etcd(discovery: EtcdHost) -> Installation | None:
    """The etcd on other hosts that the API server of this host uses; None if this host has an etcd, or has lost its manifest."""
    kinds = {installation.kind for installation in discovery.found}
    if not kinds <= {InstallationKind.EXTERNAL, InstallationKind.KUBEADM_FILES}:
        return None
    for etcd in discovery.found:
        is_local = any(Endpoint.parse(url).host in ("127.0.0.1", "localhost", "::1") for url in etcd.client_urls)
        if etcd.kind is InstallationKind.EXTERNAL and not (is_local and InstallationKind.KUBEADM_FILES in kinds):
            return etcd
    return None


def refuse_silent_mount(discovery: EtcdHost, host: Host, named: Path | None) -> None:
    """Raise `InstallationUnclear` if etcd's data is on a file system that does not answer. Any call there would hang."""
    directories = (
        [named] if named else [path for etcd in discovery.found for path in (etcd.data_dir, etcd.wal_dir) if path]
    )
    for directory in directories:
        if is_below(directory, host.silent_mounts()):
            raise errors.InstallationUnclear(
                "the state of etcd's data is unknown, because its file system does not answer",
                where=str(directory),
                next_step="start the server of this file system, or repair the network to it: the data may be intact",
            )


def refuse_unwritable(directory: Path) -> None:
    """Raise `HostRefused` if this user may not write in `directory`, or in the nearest parent that exists."""
    existing = directory
    while not file_status.exists(existing) and existing != existing.parent:
        existing = existing.parent
    if not os.access(existing, os.W_OK | os.X_OK):
        raise errors.HostRefused(
            "this user may not stop the control plane and move its files",
            where=str(existing),
            why=f"the user has no permission to write in {existing}",
            next_step="run the same command with sudo",
        )


def refuse_unmounted(etcd: Installation) -> None:
    """Raise an error if etcd keeps its data inside its container, where restored data would not reach it."""
    lost = _lost_with_container(etcd)
    if etcd.container and not can_replace_data(etcd):
        raise errors.LayoutUnsupported(
            f"cannot replace the data of the container {etcd.container}",
            where=str(etcd.found_in),
            why=etcd.stop_problem or "its data is not on a volume, and is deleted with the container",
            next_step=advice(
                "save the data first, with `sudo backstay snapshot save FILE` or as `sudo backstay doctor` says. Then "
                "create a permanent container with a directory of this host as its volume, and recover that one"
            ),
        )
    if lost:
        flag = lost[0]
        path = etcd.flags[lost[0]]
        raise errors.InstallationUnclear(
            f"etcd would not find the restored data, because the directory in --{flag} is not on a mounted volume",
            where=str(etcd.manifest),
            why=f"that directory ({path}) exists only inside the container, and is deleted with the container",
            next_step=advice(
                "in this manifest, mount a volume at that directory, or correct --{}; `sudo backstay doctor` says "
                "whether it can do that for you. Then run the same command again",
                flag,
            ),
        )


def _lost_with_container(etcd: Installation) -> list[str]:
    return [name for name in ("data-dir", "wal-dir") if name in etcd.unmounted]


def _is_missing(path: Path) -> bool:
    return not HostFiles(Path("/")).may_exist(str(path))


def _is_of_host(etcd: Installation) -> bool:
    """Whether `recover` means this etcd and not a container beside it, even if this one has lost its data or its manifest."""
    return etcd.is_enabled and etcd.kind in (
        InstallationKind.STATIC_POD,
        InstallationKind.SYSTEMD,
        InstallationKind.KUBEADM_FILES,
    )


def _with_directory(own: list[Installation], named: Path) -> Installation:
    for candidate in own:
        if candidate.data_dir is not None and candidate.data_dir.resolve() == named.resolve():
            return candidate
    known = ", ".join(str(installation.data_dir) for installation in own) or "none"
    raise errors.InstallationUnclear(
        f"`{named}` is not a data directory of an etcd on this host",
        where="--data-dir",
        why=f"the data directories of etcd here are: {known}",
        next_step="specify a data directory of etcd on this host, or leave --data-dir out",
    )


def _refuse_unreadable_manifests(discovery: EtcdHost) -> None:
    unreadable = [finding for finding in discovery.findings if finding.subject.startswith(f"{discovery.manifests}/")]
    if unreadable:
        raise errors.InstallationUnclear(
            "a manifest of the control plane cannot be read",
            where=unreadable[0].subject,
            why=unreadable[0].evidence,
            next_step="repair this file, then run the same command again. `kubeadm init phase etcd local` and `kubeadm init "
            "phase control-plane all` write new manifests, but with default settings unless you add --config with the "
            "cluster's kubeadm configuration",
        )


def _refuse_foreign(discovery: EtcdHost) -> None:
    """Raise `LayoutUnsupported` for the distributions that manage etcd themselves."""
    for installation in discovery.found:
        if installation.kind in _OWN_WAYS:
            raise errors.LayoutUnsupported(
                f"on a host with {installation.kind.value}, backstay can only prepare a recovery",
                where=str(installation.found_in),
                why=_OWN_WAYS[installation.kind],
                next_step=advice(_PREPARE),
            )
    if discovery.k0s is not None and discovery.k0s.has_etcd and (why := why_k0s_needs_steps(discovery)):
        raise errors.LayoutUnsupported(
            "on this controller of k0s, backstay can only prepare a recovery",
            where=discovery.k0s.data_dir,
            why=why,
            next_step=advice(
                "to get the commands to type, run `sudo backstay recover --join URL` on this controller if other controllers "
                "serve, and otherwise `sudo backstay recover --for k0s`"
            ),
        )
    openshift = discovery.manifests / OPENSHIFT_MANIFEST
    if file_status.exists(openshift):
        raise errors.LayoutUnsupported(
            "on a host with OpenShift, backstay can only prepare a recovery",
            where=str(openshift),
            why=_OWN_WAYS[InstallationKind.OPENSHIFT],
            next_step=advice(_PREPARE),
        )


def _nothing_recoverable(discovery: EtcdHost) -> BackstayError:
    kinds = {installation.kind for installation in discovery.found}
    if (external := external_etcd(discovery)) is not None:
        return errors.NoEtcdFound(
            "etcd does not run on this host",
            where=str(external.found_in),
            why=f"the API server of this host uses the etcd at {', '.join(external.client_urls)}",
            next_step="run `backstay recover --hosts LIST` with the hosts of etcd and of the API servers. Without ssh, "
            f"stop the API server of this host (move its manifest out of {discovery.manifests}), then run the command on the "
            "host where etcd runs",
        )
    if discovery.has_dqlite:
        return errors.NoEtcdFound("etcd does not run on this host", why=microk8s.WHY, next_step=microk8s.NEXT_STEP)
    if discovery.server is not None and not discovery.server.has_etcd:
        return errors.NoEtcdFound(
            "this host does not use etcd",
            where=str(discovery.server.directory),
            why=f"{discovery.server.program} stores the Kubernetes objects in another database: {discovery.server.datastore}",
            next_step="restore that database from its own backup, with its own tools",
        )
    if kinds == {InstallationKind.SETTINGS_FILE}:
        return errors.InstallationUnclear(
            "cannot find out how etcd runs on this host",
            where=str(discovery.found[0].found_in),
            why="this host has the settings of an etcd, but no systemd unit and no container that runs it",
            next_step=advice(
                "give etcd a systemd unit; or restore only the data: `backstay snapshot restore FILE --data-dir DIR`"
            ),
        )
    if kinds:
        manifest = discovery.manifests / KUBEADM_MANIFEST
        return errors.InstallationUnclear(
            "cannot find out how etcd runs on this host",
            where=str(manifest),
            why=f"this host has {'; '.join(map(str, discovery.found))}, but neither the manifest nor the systemd unit of etcd",
            next_step=f"move etcd's manifest back to {manifest} (somebody may have moved it to a directory nearby), then run "
            "the same command again",
        )
    return errors.NoEtcdFound(
        "no etcd was found on this host",
        details=f"looked for it in {', '.join(discovery.looked_at)}",
        next_step=advice(
            "if you start etcd or `backstay serve` by hand, start it as usual, even with an empty directory, and run the same "
            "command again. Otherwise "
            "run the command on a control-plane host; to rebuild a lost host here, run `sudo backstay recover --from "
            "REPO --identity KEYFILE`, where REPO is the repository with the lost host's backups, and add --join if the cluster "
            "runs already; to restore only the data, use "
            "`backstay snapshot restore FILE --data-dir DIR`"
        ),
    )
