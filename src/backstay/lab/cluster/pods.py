"""Reads static pod manifests as the kubelet does: every file in the directory is read, whatever its extension, unless
its name starts with a dot.

A container accesses the host through its volumes. A path in its flags that is not backed by a volume exists only inside
the container, so the data is lost on restart. This is the most common mistake in manual restores.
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
"""The permissions with which the kubelet creates a missing hostPath directory or file. etcd logs a warning if its data
directory has these permissions.
"""


@dataclass(frozen=True, slots=True)
class Volume:
    """A hostPath volume: a directory or file on the host and its mount path in the container."""

    inside: str
    outside: str
    kind: str = ""


@dataclass(frozen=True, slots=True)
class Pod:
    """A static pod manifest. `identity` is a hash of the file's path and content, so it does not change if the file is
    rewritten with the same content.
    """

    path: Path
    name: str
    identity: str
    words: tuple[str, ...]
    volumes: tuple[Volume, ...]
    problem: str = ""
    """The manifest error that keeps the pod from starting, if there is one."""


def read_pods(directory: Path) -> list[Pod]:
    """Return the pods in a manifest directory, sorted by file name. Like the kubelet, this function skips files that do
    not define a pod.
    """
    try:
        files = sorted(path for path in directory.iterdir() if not path.name.startswith("."))
    except OSError:
        return []
    return [pod for file in files if (pod := _read_once(file)) is not None]


def _read_once(path: Path) -> Pod | None:
    """Parse a manifest, reusing the cached result if the file has not changed, because the kubelet polls the directory
    continuously.
    """
    try:
        status = path.stat()
    except OSError:
        return None  # The file was removed after the directory was listed.
    return _read(path, status.st_ino, status.st_mtime_ns, status.st_size) if stat.S_ISREG(status.st_mode) else None


@functools.lru_cache(maxsize=256)
def _read(path: Path, inode: int, modified: int, size: int) -> Pod | None:
    try:
        body = yaml.safe_load(path.read_text("utf-8"))
        name = str(body["metadata"]["name"])
        container = body["spec"]["containers"][0]
        words = tuple(str(word) for part in ("command", "args") for word in container.get(part) or ())
    except OSError, ValueError, yaml.YAMLError, TypeError, KeyError, IndexError, AttributeError:
        return None  # The real kubelet logs the error and skips the file.
    if (body.get("apiVersion"), body.get("kind")) != ("v1", "Pod") or not container.get("image"):
        return None
    identity = hashlib.sha256(f"{path}\n{json.dumps(body, sort_keys=True, default=str)}".encode()).hexdigest()
    volumes, problem = _volumes(body["spec"], container)
    return Pod(path, name, identity, words, volumes, problem if words else "the container has no command")


def _volumes(spec: Mapping[str, Any], container: Mapping[str, Any]) -> tuple[tuple[Volume, ...], str]:
    """Return the container's volume mounts, longest path first, and an error message that is empty if the mounts are valid."""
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
    """Return the pod's command with container paths translated to local paths.

    Paths that are backed by a volume are mapped under `root`, and other paths are mapped under `private`. Raises
    `OSError` with the kubelet's error message if a hostPath does not match its declared type.
    """
    for volume in pod.volumes:
        if volume.outside:
            _prepare(volume, root / volume.outside.lstrip("/"))
    return [pod.words[0], *(_mapped(word, pod.volumes, root, private) for word in pod.words[1:])]


def _prepare(volume: Volume, path: Path) -> None:
    """Create a missing hostPath if its type permits creation, then check that the path matches the type."""
    if not file_status.exists(path) and volume.kind in ("", "DirectoryOrCreate"):
        path.mkdir(parents=True)
        path.chmod(_DIRECTORY_MODE)
    elif not file_status.exists(path) and volume.kind == "FileOrCreate":
        path.touch()  # The kubelet does not create the file's parent directories.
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
