"""Removes the time limits for starting etcd while a new member copies the whole store from the others.

    static pod    the probes in its manifest: kubeadm's startupProbe stops etcd after four minutes, and a learner is never ready
    unit          systemd's start timeout, 90 seconds by default: etcd reports its start only when it has copied everything

If a limit stops etcd while it copies, the copy begins again, and the limit stops it again. recover uses this module.
"""

from pathlib import Path

import yaml

from backstay.durable import Disk, rewrite
from backstay.formats.go_yaml import load_yaml
from backstay.host.discovery import HostFiles, systemd_unit
from backstay.runtime import file_status

PROBES = ("startupProbe", "livenessProbe", "readinessProbe")
MARK = "# Written by `backstay recover`: without probes, until this member has copied everything.\n"
DROP_IN = "slow-start-by-backstay.conf"
"""The last drop-in in alphabetical order takes precedence, so this name comes after `override.conf` of `systemctl edit`."""

_UNLIMITED = f"{MARK.replace('probes', 'a start timeout')}[Service]\nTimeoutStartSec=infinity\n"


def without_probes(manifest: str) -> str:
    """The manifest of a pod without its probes; "" if the pod has no probes. Raises `ValueError` if `manifest` does not describe
    a pod.
    """
    pod = load_yaml(manifest)
    spec = pod.get("spec") if isinstance(pod, dict) else None
    containers = spec.get("containers") if isinstance(spec, dict) else None
    if not isinstance(containers, list):
        raise ValueError("the file is not a pod manifest")
    removed = [
        container.pop(name)
        for container in containers
        for name in PROBES
        if isinstance(container, dict) and name in container
    ]
    return MARK + yaml.safe_dump(pod, sort_keys=False) if removed else ""


def is_without_probes(path: Path) -> bool:
    """Whether the manifest at `path` was written by `without_probes`."""
    try:
        return path.read_text().startswith(MARK)
    except OSError, ValueError:
        return False


def lift_timeout(files: HostFiles, unit: str, disk: Disk) -> None:
    """Remove the start timeout of `unit`. The caller must then make systemd reload its units."""
    rewrite(disk, _drop_in(files, unit), _UNLIMITED.encode())


def restore_timeout(files: HostFiles, unit: str) -> bool:
    """Undo `lift_timeout`; returns False if there was nothing to undo."""
    drop_in = _drop_in(files, unit)
    if not file_status.exists(drop_in):
        return False
    drop_in.unlink()
    return True


def _drop_in(files: HostFiles, unit: str) -> Path:
    return files.path(f"{systemd_unit.DIRECTORIES[0]}/{unit}.d/{DROP_IN}")
