"""The free space below which the kubelet evicts the pods of a node."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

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
_OF_DISKS = ("nodefs.available", "imagefs.available")
_FLAG = re.compile(r"""eviction-(hard|soft)[= ]["']?([^\s"']*)""")
_QUANTITY = re.compile(r"(\d+(?:\.\d+)?)(%|[KMGT]i|[kMGT]|)")
_UNITS = {"Ki": 1 << 10, "Mi": 1 << 20, "Gi": 1 << 30, "Ti": 1 << 40, "k": 1e3, "M": 1e6, "G": 1e9, "T": 1e12}


class SettingsFile(NamedTuple):
    """A file with settings of the kubelet: YAML, JSON or flags."""

    text: str
    is_drop_in: bool = False


def eviction_limit(directory: Path, total_bytes: int, root: Path) -> int:
    """The limit in bytes for the file system of `directory`, on the host at `root`; 0 if no kubelet watches that file system."""
    if not _is_watched(directory, root):
        return 0
    is_rancher = any(os.path.isdir(root / path) for path in _RANCHER)
    return limit_in(_settings(root), total_bytes, _RANCHER_PERCENT if is_rancher else _USUAL_PERCENT)


def limit_in(settings: Iterable[SettingsFile], total_bytes: int, default_percent: int) -> int:
    """The highest threshold for a disk, hard or soft.

    A flag or a configuration file replaces all thresholds of its kind, even those that it does not name. A drop-in adds its own.
    """
    thresholds: dict[str, Mapping[str, object]] = {"hard": dict.fromkeys(_OF_DISKS, f"{default_percent}%"), "soft": {}}
    for text, is_drop_in in settings:
        configuration = _configuration_in(text)
        merges = is_drop_in or configuration.get("mergeDefaultEvictionSettings")
        for kind, before in thresholds.items():
            if isinstance(named := configuration.get(f"eviction{kind.title()}"), dict):
                thresholds[kind] = {**before, **named} if merges else named
        for kind, value in _FLAG.findall(re.sub("#.*", "", text)):
            thresholds[kind] = dict(re.findall(r"([^,<]+)<([^,]+)", value))
    sizes = (_bytes_of(str(named.get(signal)), total_bytes) for named in thresholds.values() for signal in _OF_DISKS)
    return max((size for size in sizes if size < total_bytes), default=0)  # 100% turns it off


def _configuration_in(text: str) -> Mapping[str, object]:
    """Empty unless `text` is YAML or JSON with thresholds."""
    if "evictionHard" not in text and "evictionSoft" not in text:
        return {}
    import yaml  # slow to import

    with contextlib.suppress(yaml.YAMLError, ValueError):
        if isinstance(found := yaml.safe_load(text.expandtabs()), dict):
            return found
    return {}


def _bytes_of(quantity: str, total_bytes: int) -> int:
    units = {**_UNITS, "": 1, "%": total_bytes / 100}
    found = _QUANTITY.fullmatch(quantity)
    return round(float(found[1]) * units[found[2]]) if found else 0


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


def _settings(root: Path) -> Iterator[SettingsFile]:
    for pattern in _SETTINGS:
        with contextlib.suppress(OSError):
            for file in sorted(root.glob(pattern)):
                yield SettingsFile(file.read_text("utf-8", "replace"), is_drop_in=file.parent.suffix == ".d")
