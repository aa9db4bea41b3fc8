"""The free space below which the kubelet evicts the pods of a node."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from backstay.durable.mounts import mount_of

_USUAL_PERCENT = 15
"""The kubelet's default for `imagefs.available`, which is higher than that for `nodefs.available`."""
_RANCHER_PERCENT = 5
"""The default of k3s and RKE2."""
_RANCHER = ("var/lib/rancher/k3s/agent", "var/lib/rancher/rke2/agent")
_KUBELETS = ("var/lib/kubelet", "var/lib/k0s/kubelet", "var/snap/microk8s/common/var/lib/kubelet")
_IMAGES = ("var/lib/containerd", "var/lib/containers", "var/lib/docker", *_RANCHER)
_SETTINGS = (
    "var/lib/kubelet/config.yaml",
    "etc/kubernetes/kubelet.conf",
    "etc/kubernetes/kubelet-config.yaml",
    "etc/kubernetes/kubelet.conf.d/*.conf",
    "var/lib/rancher/*/agent/etc/kubelet.conf.d/*.conf",
    "var/lib/kubelet/kubeadm-flags.env",
    "etc/default/kubelet",
    "etc/sysconfig/kubelet",
    "etc/rancher/*/config.yaml",
    "var/snap/microk8s/current/args/kubelet",
)
"""The files with settings of the kubelet. A later one overrides an earlier one."""
_THRESHOLD = re.compile(
    r"""(?:nodefs|imagefs)\.available["']?\s*[:<]\s*["']?(?P<number>\d+(?:\.\d+)?)(?P<unit>%|[KMGT]i|[kMGT])"""
)
_UNITS = {"Ki": 1 << 10, "Mi": 1 << 20, "Gi": 1 << 30, "Ti": 1 << 40, "k": 1e3, "M": 1e6, "G": 1e9, "T": 1e12}


def eviction_limit(directory: Path, total_bytes: int, root: Path) -> int:
    """The limit in bytes for the file system of `directory`, on the host at `root`; 0 if no kubelet watches that file system."""
    if not _is_watched(directory, root):
        return 0
    is_rancher = any(os.path.isdir(root / path) for path in _RANCHER)
    return limit_in(_settings(root), total_bytes, _RANCHER_PERCENT if is_rancher else _USUAL_PERCENT)


def limit_in(settings: Iterable[str], total_bytes: int, default_percent: int) -> int:
    """The highest threshold in the last of the `settings` that has one. They are YAML, JSON or flags."""
    units = {**_UNITS, "%": total_bytes / 100}
    limit = default_percent * units["%"]
    for text in settings:
        thresholds = [float(number) * units[unit] for number, unit in _THRESHOLD.findall(re.sub("#.*", "", text))]
        if thresholds:
            limit = max((size for size in thresholds if round(size) < total_bytes), default=0)  # 100% turns it off
    return round(limit)


def _is_watched(directory: Path, root: Path) -> bool:
    watched = []
    if any(os.path.isdir(root / path) for path in _KUBELETS):
        watched = [mount_of(root / path) for path in (*_KUBELETS, *_IMAGES)]
    # A pod does not see those directories, but its /etc/hosts is a file in the kubelet's directory.
    hosts = mount_of(root / "etc/hosts")
    if hosts is not None and hosts.source_path.endswith("/etc-hosts"):
        watched.append(hosts)
    own = mount_of(directory)
    return own is not None and any(mount.device == own.device for mount in watched if mount is not None)


def _settings(root: Path) -> Iterator[str]:
    for pattern in _SETTINGS:
        with contextlib.suppress(OSError):
            for file in sorted(root.glob(pattern)):
                yield file.read_text(encoding="utf-8", errors="replace")
