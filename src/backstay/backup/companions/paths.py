"""The paths of the files that a restore of a control plane needs beside etcd's data, for each distribution.

Patterns are relative to the root of the host; `**` matches everything below. If several patterns match a file, the first decides
its kind.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

PKI = "pki"
ENCRYPTION = "encryption-configuration"
MANIFEST = "manifest"
KUBECONFIG = "kubeconfig"
TOKEN = "token"
CONFIGURATION = "configuration"
OTHER = "other"


@dataclass(frozen=True, slots=True)
class CompanionLayout:
    """One distribution: (pattern, kind) in order, and the kinds that every restore needs."""

    name: str
    places: tuple[tuple[str, str], ...]
    needed: tuple[str, ...]


def _rancher(name: str) -> CompanionLayout:
    server = f"/var/lib/rancher/{name}/server"
    return CompanionLayout(
        name,
        (
            (f"{server}/cred/encryption-config.json", ENCRYPTION),
            (f"{server}/token", TOKEN),
            (f"{server}/node-token", TOKEN),
            (f"{server}/agent-token", TOKEN),
            (f"{server}/tls/**", PKI),
            (f"{server}/cred/*.kubeconfig", KUBECONFIG),
            (f"{server}/cred/**", CONFIGURATION),
            (f"{server}/manifests/**", MANIFEST),
            (f"/var/lib/rancher/{name}/agent/pod-manifests/*", MANIFEST),
            (f"/etc/rancher/{name}/{name}.yaml", KUBECONFIG),
            (f"/etc/rancher/{name}/**", CONFIGURATION),
            (f"/etc/systemd/system/{name}*.service*", CONFIGURATION),
        ),
        (TOKEN, PKI),
    )


LAYOUTS: Mapping[str, CompanionLayout] = {
    layout.name: layout
    for layout in (
        CompanionLayout(
            "kubeadm",
            (
                ("/etc/kubernetes/manifests/*", MANIFEST),
                ("/etc/kubernetes/pki/**", PKI),
                ("/etc/kubernetes/*.conf", KUBECONFIG),
                ("/var/lib/kubelet/config.yaml", CONFIGURATION),
                ("/var/lib/kubelet/kubeadm-flags.env", CONFIGURATION),
            ),
            (PKI, MANIFEST),
        ),
        _rancher("k3s"),
        _rancher("rke2"),
    )
}
"""The layouts by the name for `--with-companions`. `collect` adds files that flags in kubeadm's static manifests name."""
