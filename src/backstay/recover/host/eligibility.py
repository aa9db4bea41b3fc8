"""Selects the etcd installation to recover on this host, and rejects hosts that `backstay recover` does not support.

`facts` calls this module before it reads the snapshot. The checks are read-only.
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
    InstallationKind.K3S: "k3s embeds etcd in its own process and provides a separate command to reset it",
    InstallationKind.RKE2: "RKE2 manages etcd itself and provides a separate command to reset it",
    InstallationKind.OPENSHIFT: "OpenShift's cluster-etcd-operator manages etcd and would revert the changes",
}
_PREPARE = "run `sudo backstay recover --from FILE`, which prepares the recovery and prints the commands to run"


def choose_etcd(discovery: EtcdHost, named: Path | None) -> Installation:
    """Select the etcd installation to recover. `named` is its data directory, if the user specified one.

    Raises `HostRefused` if the user has insufficient permissions. May also raise `NoEtcdFound`, `InstallationUnclear`
    or `LayoutUnsupported`.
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
            why="; ".join(f"{installation} stores its data in {installation.data_dir}" for installation in with_data),
            next_step="specify the directory to recover: "
            + " or ".join(fragment("--data-dir {}", str(installation.data_dir)) for installation in with_data),
        )
    return (with_data or own)[0]


def can_replace_data(etcd: Installation) -> bool:
    """Check whether `recover` can replace the data of this etcd installation."""
    if etcd.container:
        return not _lost_with_container(etcd) and not etcd.stop_problem
    return etcd.kind in _RECOVERABLE


def refuse_manual_member(etcd: Installation) -> None:
    """Raise `LayoutUnsupported` if `etcd` was started manually. Used for multi-member recoveries, which must start the
    members in a specific order.
    """
    if etcd.kind is InstallationKind.MANUAL:
        raise errors.LayoutUnsupported(
            "a manually started etcd can be recovered only as a single-member cluster",
            where=str(etcd.data_dir),
            next_step=advice(
                "create a systemd unit for each member, or restore only the data (see `backstay restore --help`)"
            ),
        )


def distribution_name(discovery: EtcdHost) -> str:
    """Return the `--for` name of the distribution that manages this host's etcd, or an empty string if there is none."""
    if discovery.is_standalone:
        return ""
    if discovery.server is not None and discovery.server.has_etcd:
        return discovery.server.program
    if discovery.k0s is not None and discovery.k0s.has_etcd:
        return "k0s"
    # OpenShift's static pod resources remain even if the etcd manifest has been moved away.
    resources = discovery.manifests.parent / Path(STATIC_POD_RESOURCES).name
    is_openshift = any(installation.kind is InstallationKind.OPENSHIFT for installation in discovery.found)
    marks = (discovery.manifests / OPENSHIFT_MANIFEST, resources / "etcd-certs")
    return "openshift" if is_openshift or any(map(os.path.exists, marks)) else ""


def why_k0s_needs_steps(discovery: EtcdHost) -> str:
    """Return the reason why this k0s controller needs the full `k0s restore` procedure. Returns an empty string if it
    is enough to stop the controller, replace etcd's data and restart it.
    """
    if discovery.k0s is None or not discovery.k0s.has_unit:
        return "it is not managed by systemd"
    authority = discovery.chosen.paths.get("trusted-ca-file") if discovery.chosen is not None else None
    if authority is None or _is_missing(authority):
        return "its certificate authorities are missing"
    return ""


def external_etcd(discovery: EtcdHost) -> Installation | None:
    """Return the external etcd that this host's API server uses. Returns None if the host runs its own etcd, even if
    the manifest of that etcd has been lost.
    """
    kinds = {installation.kind for installation in discovery.found}
    if not kinds <= {InstallationKind.EXTERNAL, InstallationKind.KUBEADM_FILES}:
        return None
    for etcd in discovery.found:
        is_local = any(Endpoint.parse(url).host in ("127.0.0.1", "localhost", "::1") for url in etcd.client_urls)
        if etcd.kind is InstallationKind.EXTERNAL and not (is_local and InstallationKind.KUBEADM_FILES in kinds):
            return etcd
    return None


def refuse_silent_mount(discovery: EtcdHost, host: Host, named: Path | None) -> None:
    """Raise `InstallationUnclear` if etcd's data is on an unresponsive file system, because accessing it would hang."""
    directories = (
        [named] if named else [path for etcd in discovery.found for path in (etcd.data_dir, etcd.wal_dir) if path]
    )
    for directory in directories:
        if is_below(directory, host.silent_mounts()):
            raise errors.InstallationUnclear(
                "cannot check the etcd data because its file system is not responding",
                where=str(directory),
                next_step="start the file server or restore network access to it; the data may be intact",
            )


def refuse_unwritable(directory: Path) -> None:
    """Raise `HostRefused` if the current user cannot write to `directory` or, if it does not exist, to its nearest
    existing parent.
    """
    existing = directory
    while not file_status.exists(existing) and existing != existing.parent:
        existing = existing.parent
    if not os.access(existing, os.W_OK | os.X_OK):
        raise errors.HostRefused(
            "permission denied: this user cannot stop the control plane or move its files",
            where=str(existing),
            why=f"the user does not have write access to {existing}",
            next_step="rerun the command with sudo",
        )


def refuse_unmounted(etcd: Installation) -> None:
    """Raise an error if etcd stores its data inside its container instead of on a volume, because it would not see the
    restored data.
    """
    lost = _lost_with_container(etcd)
    if etcd.container and not can_replace_data(etcd):
        raise errors.LayoutUnsupported(
            f"cannot replace the data in container {etcd.container}",
            where=str(etcd.found_in),
            why=etcd.stop_problem or "its data is not on a volume and will be deleted with the container",
            next_step=advice(
                "first save the data with `sudo backstay snapshot save FILE`, or follow the instructions from `sudo "
                "backstay doctor`. Then create a persistent container that stores its data in a host directory, and "
                "run the recovery for that container"
            ),
        )
    if lost:
        flag = lost[0]
        path = etcd.flags[lost[0]]
        raise errors.InstallationUnclear(
            f"etcd would not find the restored data because the --{flag} directory is not on a mounted volume",
            where=str(etcd.manifest),
            why=f"the directory ({path}) exists only inside the container and will be lost when the container is removed",
            next_step=advice(
                "edit this manifest to mount a volume at that directory or to correct --{}, then rerun the command. "
                "Run `sudo backstay doctor` to see whether the manifest can be fixed automatically",
                flag,
            ),
        )


def _lost_with_container(etcd: Installation) -> list[str]:
    return [name for name in ("data-dir", "wal-dir") if name in etcd.unmounted]


def _is_missing(path: Path) -> bool:
    return not HostFiles(Path("/")).may_exist(str(path))


def _is_of_host(etcd: Installation) -> bool:
    """Check whether this is the host's main etcd installation. `recover` prefers it to any etcd in a container, even if
    the main installation has lost its data or its manifest.
    """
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
        f"`{named}` is not an etcd data directory on this host",
        where="--data-dir",
        why=f"the etcd data directories on this host are: {known}",
        next_step="specify an etcd data directory on this host, or omit --data-dir",
    )


def _refuse_unreadable_manifests(discovery: EtcdHost) -> None:
    unreadable = [finding for finding in discovery.findings if finding.subject.startswith(f"{discovery.manifests}/")]
    if unreadable:
        raise errors.InstallationUnclear(
            "cannot read a control-plane manifest",
            where=unreadable[0].subject,
            why=unreadable[0].evidence,
            next_step="fix this file, then rerun the command. `kubeadm init phase etcd local` and `kubeadm init "
            "phase control-plane all` generate new manifests, but they use default settings unless you pass the "
            "cluster's kubeadm configuration with --config",
        )


def _refuse_foreign(discovery: EtcdHost) -> None:
    """Raise `LayoutUnsupported` if etcd is managed by k3s, RKE2 or OpenShift, which have their own restore procedures.
    A k0s controller is rejected only if replacing etcd's data would not be enough to recover it.
    """
    for installation in discovery.found:
        if installation.kind in _OWN_WAYS:
            raise errors.LayoutUnsupported(
                f"on a host running {installation.kind.value}, backstay can prepare a recovery but cannot run it",
                where=str(installation.found_in),
                why=_OWN_WAYS[installation.kind],
                next_step=advice(_PREPARE),
            )
    if discovery.k0s is not None and discovery.k0s.has_etcd and (why := why_k0s_needs_steps(discovery)):
        raise errors.LayoutUnsupported(
            "on this k0s controller, backstay can prepare a recovery but cannot run it",
            where=discovery.k0s.data_dir,
            why=why,
            next_step=advice(
                "to get the recovery commands, run `sudo backstay recover --join URL` on this controller if other "
                "controllers are healthy, or `sudo backstay recover --for k0s` otherwise"
            ),
        )
    openshift = discovery.manifests / OPENSHIFT_MANIFEST
    if file_status.exists(openshift):
        raise errors.LayoutUnsupported(
            "on an OpenShift host, backstay can prepare a recovery but cannot run it",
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
            why=f"the API server on this host uses an external etcd at {', '.join(external.client_urls)}",
            next_step="run `backstay recover --hosts LIST`, listing the etcd hosts and the API server hosts. If SSH "
            f"is not available, stop the API server on this host (move its manifest out of {discovery.manifests}), "
            "then run the command on the etcd host",
        )
    if discovery.has_dqlite:
        return errors.NoEtcdFound("etcd does not run on this host", why=microk8s.WHY, next_step=microk8s.NEXT_STEP)
    if discovery.server is not None and not discovery.server.has_etcd:
        return errors.NoEtcdFound(
            "this host does not use etcd",
            where=str(discovery.server.directory),
            why=f"{discovery.server.program} stores Kubernetes objects in a different datastore: {discovery.server.datastore}",
            next_step="restore that datastore using its native backup tools",
        )
    if kinds == {InstallationKind.SETTINGS_FILE}:
        return errors.InstallationUnclear(
            "cannot determine how etcd is run on this host",
            where=str(discovery.found[0].found_in),
            why="an etcd configuration was found, but no systemd unit or container uses it",
            next_step=advice(
                "create a systemd unit for etcd, or restore only the data: `backstay snapshot restore FILE --data-dir DIR`"
            ),
        )
    if kinds:
        manifest = discovery.manifests / KUBEADM_MANIFEST
        return errors.InstallationUnclear(
            "cannot determine how etcd is run on this host",
            where=str(manifest),
            why=f"found {'; '.join(map(str, discovery.found))} on this host, but no etcd manifest or systemd unit",
            next_step=f"move the etcd manifest back to {manifest} (it may have been moved to a nearby directory), "
            "then rerun the command",
        )
    return errors.NoEtcdFound(
        "no etcd was found on this host",
        details=f"searched {', '.join(discovery.looked_at)}",
        next_step=advice(
            "run the command on a control-plane host. If you run etcd or `backstay serve` manually, start the server "
            "as usual (an empty data directory is fine) and rerun the command. To rebuild a lost host on this "
            "machine, run `sudo backstay recover --from REPO --identity KEYFILE`, where REPO contains that host's "
            "backups. Add --join if the cluster is already running. To restore only the data, use `backstay snapshot "
            "restore FILE --data-dir DIR`"
        ),
    )
