"""Reads the parts of a pod's manifest that decide how etcd and the API server run.

Pure. `static_pod` and `kubelet` call it. The flags hold paths inside the container; the volume mounts say where these are on the
host. The two paths often differ after a restore, because many guides restore to a new directory and change only the mount.
"""

import posixpath
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from backstay.host.discovery.installation import CONTROL_PLANE
lazy from backstay.formats.go_yaml import load_yaml
lazy from backstay.host.discovery import command_lines
lazy from backstay.host.interface import is_proxy

EMPTY = "the file is empty"
_VERSION_IN_TAG = re.compile(r"v?(\d+\.\d+\.\d+)")


class Mount(NamedTuple):
    """A path `inside` the container and the host's path `outside` that is mounted there, "" if the volume is not from the host."""

    inside: str
    outside: str


@dataclass(frozen=True, slots=True)
class Container:
    """One container of a pod, or of `docker run`.

    `mounts` are sorted, the longest path first. `user` and `group` are numbers, "" if only the image sets them.
    """

    name: str
    image: str
    words: Sequence[str]
    variables: Mapping[str, str]
    mounts: Sequence[Mount]
    user: str = ""
    group: str = ""
    liveness_url: str = ""
    """The address of its liveness probe, if that uses HTTP. Without a host, the kubelet asks the pod's address."""

    @property
    def program(self) -> str:
        """The name of the program that the container starts, without the directory."""
        return posixpath.basename(self.words[0]) if self.words else ""

    def arguments_of(self, program: str) -> list[str] | None:
        """The arguments of `program`; None if this container does not start it."""
        found = command_lines.arguments_of(program, self.words)
        return command_lines.expand_variables(found, self.variables) if found is not None else None

    def on_host(self, path: str) -> str | None:
        """The path on the host of the container's `path`; None if it exists only inside the container."""
        for inside, outside in self.mounts:
            if f"{path}/".startswith(f"{inside.rstrip('/')}/"):
                return posixpath.normpath(f"{outside}/{path[len(inside.rstrip('/')) :]}") if outside else None
        return None

    def inside(self, host_path: str) -> str | None:
        """The path under which the container sees a file of the host; None if it does not see that file."""
        if not self.sees_host:
            return host_path
        relative = ((inside, posixpath.relpath(host_path, outside)) for inside, outside in self.mounts if outside)
        paths = (posixpath.normpath(f"{inside}/{rest}") for inside, rest in relative)
        return next((path for path in paths if self.on_host(path) == host_path), None)

    @property
    def sees_host(self) -> bool:
        """Whether anything from the host is mounted. If not, the paths in the flags are taken as paths of the host."""
        return any(mount.outside for mount in self.mounts)


@dataclass(frozen=True, slots=True)
class Pod:
    """One pod."""

    name: str
    namespace: str
    annotations: Mapping[str, object]
    containers: Sequence[Container]

    def container_of(self, program: str) -> Container:
        """The container with the name `program`, or else the first container that starts `program`.

        Raises `ValueError` if there is no such container.
        """
        named = [container for container in self.containers if program in (container.name, container.program)]
        starting = [container for container in self.containers if container.arguments_of(program) is not None]
        if not (found := [*named, *starting]):
            raise ValueError(f"none of the pod's containers runs {program}")
        return found[0]

    @property
    def programs(self) -> frozenset[str]:
        """The names of the containers and of the programs that they start, also through a shell."""
        containers = (container for container in self.containers if not is_proxy(container.words))
        names = {name for container in containers for name in (container.name, container.program) if name}
        return frozenset(names.union(name for name in CONTROL_PLANE if any(map(_starts(name), self.containers))))


def read_pod(content: bytes | str) -> Pod:
    """The pod of a manifest in YAML or JSON. Raises `ValueError` if `content` is not a pod's manifest."""
    pod = load_yaml(content)
    if pod is None:
        raise ValueError(EMPTY)
    if not isinstance(pod, Mapping) or pod.get("kind") != "Pod":
        raise ValueError("the file is not a pod manifest")
    metadata, spec = mapping_of(pod.get("metadata")), mapping_of(pod.get("spec"))
    volumes = {
        str(volume.get("name")): str(mapping_of(volume.get("hostPath")).get("path", ""))
        for volume in _mappings(spec.get("volumes"))
    }
    return Pod(
        name=str(metadata.get("name", "")),
        namespace=str(metadata.get("namespace", "")),
        annotations=mapping_of(metadata.get("annotations")),
        containers=tuple(
            _container(entry, volumes, mapping_of(spec.get("securityContext")))
            for entry in _mappings(spec.get("containers"))
        ),
    )


def version_of(image: str) -> str:
    """The version in the tag of an image; "" if the tag has none."""
    found = _VERSION_IN_TAG.search(posixpath.basename(image).partition(":")[2])
    return found[1] if found else ""


def _starts(program: str) -> Callable[[Container], bool]:
    return lambda container: command_lines.arguments_of(program, container.words) is not None


def _container(
    entry: Mapping[str, object], volumes: Mapping[str, str], pods_context: Mapping[str, object]
) -> Container:
    runs_as = {**pods_context, **mapping_of(entry.get("securityContext"))}
    mounts = []
    for mount in _mappings(entry.get("volumeMounts")):
        outside = volumes.get(str(mount.get("name")), "")
        below = str(mount.get("subPath") or "")
        mounts.append(Mount(str(mount.get("mountPath", "")), f"{outside}/{below}" if outside and below else outside))
    return Container(
        name=str(entry.get("name", "")),
        image=str(entry.get("image", "")),
        words=[str(word) for part in ("command", "args") for word in list_of(entry.get(part))],
        variables={
            str(variable.get("name")): str(variable.get("value", "")) for variable in _mappings(entry.get("env"))
        },
        mounts=sorted(mounts, key=lambda mount: -len(mount.inside.rstrip("/"))),
        user=str(runs_as.get("runAsUser", "")),
        group=str(runs_as.get("runAsGroup", "")),
        liveness_url=liveness_url(entry),
    )


def liveness_url(container: Mapping[str, object]) -> str:
    """The address of a container's liveness probe; empty unless that uses HTTP."""
    request = mapping_of(mapping_of(container.get("livenessProbe")).get("httpGet"))
    named = {port.get("name"): port.get("containerPort") for port in _mappings(container.get("ports"))}
    port = request.get("port")
    host = str(request.get("host", ""))
    if isinstance(port, str):
        port = named.get(port)
    return f"http://{f'[{host}]' if ':' in host else host}:{port}" if isinstance(port, int) else ""


def mapping_of(value: object) -> Mapping[str, object]:
    """`value` if it is a mapping, else an empty mapping."""
    return value if isinstance(value, Mapping) else {}


def list_of(value: object) -> list[object]:
    """`value` if it is a list, else an empty list."""
    return value if isinstance(value, list) else []


def _mappings(value: object) -> Iterator[Mapping[str, object]]:
    return (mapping_of(entry) for entry in list_of(value))
