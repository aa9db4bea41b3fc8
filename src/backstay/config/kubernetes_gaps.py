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
"""Maps each Kubernetes distribution's etcd certificate directory to the name of its layout, which is a predefined set
of control-plane files to back up. Talos has no layout, so its entry is empty.
"""


def kubernetes_gaps(cluster: Cluster) -> list[str]:
    """Return warnings about what a Kubernetes cluster's backups do not cover: the control-plane files, unless they are
    stored elsewhere, and the changes made between backups.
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
