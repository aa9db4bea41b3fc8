"""Checks backstay.toml for settings that are recommended for a Kubernetes cluster but missing."""

from backstay.backups.companions.paths import LAYOUTS
from backstay.config.model import Cluster

_LAYOUTS_BY_DIRECTORY = {
    "/etc/kubernetes/static-pod-resources": "openshift",
    "/etc/kubernetes": "kubeadm",
    "/etc/ssl/etcd/ssl": "kubespray",
    "/var/lib/rancher/k3s": "k3s",
    "/var/lib/rancher/rke2": "rke2",
    "/var/lib/k0s": "k0s",
    "/system/secrets": "",
}
"""The name of the control-plane file layout for each directory in which a Kubernetes distribution keeps etcd's
certificates. The name is empty for Talos, which has no layout.
"""


def kubernetes_gaps(cluster: Cluster) -> list[str]:
    """Return a warning if a Kubernetes cluster's control-plane files are neither backed up nor stored elsewhere, and
    another if changes between backups are not archived.
    """
    files = [file for file in (cluster.cacert, cluster.cert) if file is not None]
    layouts = [
        layout
        for directory, layout in _LAYOUTS_BY_DIRECTORY.items()
        if any(file.is_relative_to(directory) for file in files)
    ]
    if not layouts and LAYOUTS.keys().isdisjoint(cluster.companions):
        return []
    gaps = []
    if not cluster.companions and not cluster.keys_elsewhere:
        setting = f'`companions = ["{layouts[0]}"]`' if layouts[0] in LAYOUTS else "their paths to `companions`"
        gaps.append(
            "the backups do not include the control-plane files, which are required to recover on a new machine; add "
            f"{setting}, or set `keys_elsewhere = true` if you store them elsewhere"
        )
    if cluster.keep_changes is None and cluster.tier.archive is None:
        gaps.append('changes between backups are not archived; add `keep_changes = "7d"`')
    return gaps
