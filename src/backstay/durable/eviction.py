"""Determine the free disk space below which the kubelet evicts pods from a node."""

import os
import re
from collections.abc import Mapping
from pathlib import Path

from backstay.durable.mounts import mount_of
from backstay.runtime.kubelet_settings import KubeletSettings, read_kubelet_settings

_USUAL_PERCENT = 15
"""The kubelet's default eviction threshold for `imagefs.available`. It is higher than the default for `nodefs.available`."""
_RANCHER_PERCENT = 5
"""The default eviction threshold of k3s and RKE2."""
_RANCHER = ("var/lib/rancher/k3s/agent", "var/lib/rancher/rke2/agent")
_KUBELETS = ("var/lib/kubelet", "var/lib/k0s/kubelet", "var/snap/microk8s/common/var/lib/kubelet")
_IMAGES = ("var/lib/containerd", "var/lib/containers", "var/lib/docker", *_RANCHER)
_OF_DISKS = ("nodefs.available", "imagefs.available")
_QUANTITY = re.compile(r"(\d+(?:\.\d+)?)(%|[KMGT]i|[kMGT]|)")
_UNITS = {"Ki": 1 << 10, "Mi": 1 << 20, "Gi": 1 << 30, "Ti": 1 << 40, "k": 1e3, "M": 1e6, "G": 1e9, "T": 1e12}


def eviction_limit(directory: Path, total_bytes: int, root: Path, command_line: Mapping[str, str] | None = None) -> int:
    """Return the kubelet's eviction threshold in bytes for the file system of `directory`, or 0 if no kubelet monitors
    that file system.

    `root` is the host's root directory, and `command_line` contains the kubelet's flags, if known.
    """
    if not _is_watched(directory, root):
        return 0
    is_rancher = any(os.path.isdir(root / path) for path in _RANCHER)
    settings = read_kubelet_settings(root, command_line)
    return _limit_in(settings, total_bytes, _RANCHER_PERCENT if is_rancher else _USUAL_PERCENT)


def _limit_in(settings: KubeletSettings, total_bytes: int, default_percent: int) -> int:
    """Return the highest hard or soft disk eviction threshold, in bytes."""
    hard = _thresholds(settings, "evictionHard", "eviction-hard", dict.fromkeys(_OF_DISKS, f"{default_percent}%"))
    soft = _thresholds(settings, "evictionSoft", "eviction-soft", {})
    sizes = (_bytes_of(str(named.get(signal)), total_bytes) for named in (hard, soft) for signal in _OF_DISKS)
    return max((size for size in sizes if size < total_bytes), default=0)  # A threshold of 100% disables eviction.


def _thresholds(
    settings: KubeletSettings, field: str, flag: str, defaults: Mapping[str, object]
) -> Mapping[str, object]:
    """Return the kubelet's effective hard or soft eviction thresholds.

    A flag or configuration file normally replaces the whole set of thresholds, so any threshold that it omits is unset.
    Drop-in files and files that set `mergeDefaultEvictionSettings` override only the thresholds that they specify.
    """
    if flag in settings.flags:
        return dict(re.findall(r"([^,<]+)<([^,]+)", settings.flags[flag]))
    thresholds = defaults
    for file in settings.files:
        named = file.get(field)
        if isinstance(named, dict):
            merges = file.is_drop_in or file.get("mergeDefaultEvictionSettings")
            thresholds = {**thresholds, **named} if merges else named
    return thresholds


def _bytes_of(quantity: str, total_bytes: int) -> int:
    units = {**_UNITS, "": 1, "%": total_bytes / 100}
    found = _QUANTITY.fullmatch(quantity)
    return round(float(found[1]) * units[found[2]]) if found else 0


def _is_watched(directory: Path, root: Path) -> bool:
    watched = []
    if any(os.path.isdir(root / path) for path in _KUBELETS):
        watched = [mount_of(root / path) for path in (*_KUBELETS, *_IMAGES)]
    # Inside a pod, the kubelet's directories are not visible. The pod's /etc/hosts is mounted from one of them, so use
    # it to identify the kubelet's file system.
    hosts = mount_of(root / "etc/hosts")
    if hosts is not None and hosts.source_path.endswith("/etc-hosts"):
        watched.append(hosts)
    own = mount_of(directory)
    return own is not None and any(mount.device == own.device for mount in watched if mount is not None)
