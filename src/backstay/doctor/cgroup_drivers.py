"""Finds out whether containerd and the kubelet use the same cgroup driver. If not, pods end within minutes of each start.

Called by `start`. kubeadm configures the kubelet for systemd's driver, but containerd uses the driver `cgroupfs` by default.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

from backstay.formats.go_yaml import load_yaml
from backstay.host import Host
from backstay.host.discovery import HostFiles

SETTINGS = "/etc/containerd/config.toml"
_PROGRAM = "/usr/bin/containerd"
_KUBELET = "/var/lib/kubelet/config.yaml"
_USES_SYSTEMD = re.compile(r"^\s*SystemdCgroup\s*=\s*true\b", re.MULTILINE)


def wrong_settings(host: Host) -> Path | None:
    """containerd's settings file if it must be corrected; None if the drivers match, or if this is unknown."""
    files = HostFiles(host.root)
    if not files.is_file(_PROGRAM):
        return None
    try:
        kubelet = load_yaml(files.read(_KUBELET))
        containerd = files.read(SETTINGS) if files.is_file(SETTINGS) else ""
    except (OSError, ValueError):
        return None
    driver = kubelet.get("cgroupDriver", "systemd") if isinstance(kubelet, Mapping) else "systemd"
    return files.path(SETTINGS) if driver == "systemd" and not _USES_SYSTEMD.search(containerd) else None
