"""Reads manifests like the kubelet: every file of the directory, with any extension, unless its name begins with a dot.

A container accesses the host through its volumes. If no volume covers a path in its flags, the path exists only inside the
container and is gone at the next start. This is the most common mistake in manual restores.
"""

import functools
import hashlib
import json
import stat
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from backstay.runtime import file_status

_DIRECTORY_MODE, _FILE_MODE = 0o755, 0o644
"""The modes of what the kubelet creates for a hostPath. etcd warns about a data directory with this mode."""


@dataclass(frozen=True, slots=True)
class Volume:
    """A directory or file of the host, and its path in the container."""

    inside: str
    outside: str
    kind: str = ""


@dataclass(frozen=True, slots=True)
class Pod:
    """One manifest. `identity` is a hash of its path and its content, so it stays the same if the same content is written again."""

    path: Path
    name: str
    identity: str
    words: tuple[str, ...]
    volumes: tuple[Volume, ...]
    problem: str = ""
    """Why the pod cannot be started; "" if it can."""


def read_pods(directory: Path) -> list[Pod]:
    """The pods of a directory of manifests, in the order of the file names. Files without a pod are skipped, as by the kubelet."""
    try:
        files = sorted(path for path in directory.iterdir() if not path.name.startswith("."))
    except OSError:
        return []
    return [pod for file in files if (pod := _read_once(file)) is not None]


def _read_once(path: Path) -> Pod | None:
    """Parse a file, but only if it has changed: the kubelet reads the directory all the time."""
    try:
        status = path.stat()
    except OSError:
        return None  # it was removed in the meantime
    return _read(path, status.st_ino, status.st_mtime_ns, status.st_size) if stat.S_ISREG(status.st_mode) else None


@functools.lru_cache(maxsize=256)
def _read(path: Path, inode: int, modified: int, size: int) -> Pod | None:
    try:
        body = yaml.safe_load(path.read_text("utf-8"))
        name = str(body["metadata"]["name"])
        container = body["spec"]["containers"][0]
        words = tuple(str(word) for part in ("command", "args") for word in container.get(part) or ())
    except OSError, ValueError, yaml.YAMLError, TypeError, KeyError, IndexError, AttributeError:
        return None  # the real kubelet logs this and continues
    if (body.get("apiVersion"), body.get("kind")) != ("v1", "Pod") or not container.get("image"):
        return None
    identity = hashlib.sha256(f"{path}\n{json.dumps(body, sort_keys=True, default=str)}".encode()).hexdigest()
    volumes, problem = _volumes(body["spec"], container)
    return Pod(path, name, identity, words, volumes, problem if words else "the container has no command")


def _volumes(spec: Mapping[str, Any], container: Mapping[str, Any]) -> tuple[tuple[Volume, ...], str]:
    """The mounts, the deepest first, and the problem with them, if any."""
    try:
        known = {volume["name"]: volume.get("hostPath") or {} for volume in spec.get("volumes") or ()}
        found = []
        for mount in container.get("volumeMounts") or ():
            if mount["name"] not in known:
                return (), f'volume mount "{mount["name"]}" refers to a volume that is not defined in the pod'
            host = known[mount["name"]]
            found.append(
                Volume(str(mount["mountPath"]).rstrip("/"), str(host.get("path", "")), str(host.get("type") or ""))
            )
    except (TypeError, KeyError, AttributeError) as problem:
        return (), f"its volumes cannot be read: {problem}"
    return tuple(sorted(found, key=lambda volume: -len(volume.inside))), ""


def command_of(pod: Pod, root: Path, private: Path) -> list[str]:
    """The pod's command, with the container's paths translated to this machine.

    A path that a volume covers becomes a path below `root`; every other path becomes a path below `private`. Raises `OSError`
    in the kubelet's words if the path of a volume does not have its type.
    """
    for volume in pod.volumes:
        if volume.outside:
            _prepare(volume, root / volume.outside.lstrip("/"))
    return [pod.words[0], *(_mapped(word, pod.volumes, root, private) for word in pod.words[1:])]


def _prepare(volume: Volume, path: Path) -> None:
    """Create a missing hostPath if its type allows that, and check the type."""
    if not file_status.exists(path) and volume.kind in ("", "DirectoryOrCreate"):
        path.mkdir(parents=True)
        path.chmod(_DIRECTORY_MODE)
    elif not file_status.exists(path) and volume.kind == "FileOrCreate":
        path.touch()  # the kubelet does not create the parents of a file
        path.chmod(_FILE_MODE)
    wanted = volume.kind.removesuffix("OrCreate").lower()
    if not {"directory": path.is_dir, "file": path.is_file}.get(wanted, path.exists)():
        raise OSError(f"hostPath type check failed: {volume.outside} is not a {wanted}")


def _mapped(word: str, volumes: tuple[Volume, ...], root: Path, private: Path) -> str:
    flag, equals, value = word.partition("=") if word.startswith("-") else ("", "", word)
    if not value.startswith("/"):
        return word
    for volume in volumes:
        if volume.outside and f"{value}/".startswith(f"{volume.inside}/"):
            return f"{flag}{equals}{root}{volume.outside.rstrip('/')}{value[len(volume.inside) :]}"
    return f"{flag}{equals}{private}{value}"
