"""Runs a pod's container from an unpacked image with only the pod's mounts. Requires root but no container engine.

The container's root file system is mounted read-only in a private mount namespace. Unlike a real container runtime,
this does not drop capabilities or apply seccomp.
"""

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from tests.support.harness.sandbox import NO_SANDBOX

START = """
root=$1; shift
mount --bind "$root" "$root"
mount --bind /dev "$root/dev"
mount --bind /proc "$root/proc"
while [ "$1" != -- ]; do
    mount --bind "$1" "$root$2"
    if [ "$3" = ro ]; then mount -o remount,bind,ro "$root$2"; fi
    shift 3
done
shift
mount -o remount,bind,ro "$root"
exec chroot "$root" "$@"
"""
_APART = ("unshare", "--mount", "--propagation", "private", "sh", "-ec", START, "container")


def container_command(
    root: Path, pod: Mapping[str, Any], source_of: Callable[[Mapping[str, Any]], Path]
) -> tuple[list[str], dict[str, str]]:
    """Return the command and environment that start the single container in the pod spec `pod`. `source_of` maps a
    volume to its host path.
    """
    (container,) = pod["containers"]
    volumes = {each["name"]: each for each in pod["volumes"]}
    mounts: list[str] = []
    for mount in container["volumeMounts"]:
        source = source_of(volumes[mount["name"]])
        target = root / mount["mountPath"].lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        target.mkdir(exist_ok=True) if source.is_dir() else target.touch()
        mounts += [str(source), mount["mountPath"], "ro" if mount.get("readOnly") else "rw"]
    environment = {"PATH": "/usr/bin:/usr/sbin:/bin:/sbin"} | {each["name"]: each["value"] for each in container["env"]}
    return [*_APART, str(root), *mounts, "--", *container["command"]], environment | NO_SANDBOX
