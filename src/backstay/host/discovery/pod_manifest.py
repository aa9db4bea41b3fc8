"""Parses the parts of a pod manifest that determine how etcd and the API server run.

Flags contain container paths, which the volume mounts map to host paths. The two often differ after a restore, because
many guides restore to a new directory and change only the mount. This module does no I/O and is used by `static_pod`
and `kubelet`.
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
    """A volume mount. `inside` is the container path, and `outside` is the host path, or empty if the volume is not
    from the host.
    """

    inside: str
    outside: str


@dataclass(frozen=True, slots=True)
class Container:
    """A container in a pod or in a `docker run` command.

    `mounts` is sorted by path length, longest first. `user` and `group` are numeric IDs, or empty if no such ID is
    specified.
    """

    name: str
    image: str
    words: Sequence[str]
    variables: Mapping[str, str]
    mounts: Sequence[Mount]
    user: str = ""
    group: str = ""
    liveness_url: str = ""
    """The host and port of the container's HTTP liveness probe as a URL, or empty if it has none. Without a host, the
    kubelet sends the probe to the pod's address.
    """

    @property
    def program(self) -> str:
        """The base name of the binary that the container runs."""
        return posixpath.basename(self.words[0]) if self.words else ""

    def arguments_of(self, program: str) -> list[str] | None:
        """Return the arguments passed to `program`, or None if this container does not run it."""
        found = command_lines.arguments_of(program, self.words)
        return command_lines.expand_variables(found, self.variables) if found is not None else None

    def on_host(self, path: str) -> str | None:
        """Translate a container path to a host path. Return None if the path exists only inside the container."""
        for inside, outside in self.mounts:
            if f"{path}/".startswith(f"{inside.rstrip('/')}/"):
                return posixpath.normpath(f"{outside}/{path[len(inside.rstrip('/')) :]}") if outside else None
        return None

    def inside(self, host_path: str) -> str | None:
        """Translate a host path to a container path. Return None if the file is not mounted in the container. If the
        container has no host mounts, the path is returned unchanged.
        """
        if not self.sees_host:
            return host_path
        relative = ((inside, posixpath.relpath(host_path, outside)) for inside, outside in self.mounts if outside)
        paths = (posixpath.normpath(f"{inside}/{rest}") for inside, rest in relative)
        return next((path for path in paths if self.on_host(path) == host_path), None)

    @property
    def sees_host(self) -> bool:
        """Whether the container mounts any host paths. If not, the paths in its flags are treated as host paths."""
        return any(mount.outside for mount in self.mounts)


@dataclass(frozen=True, slots=True)
class Pod:
    """The metadata and containers parsed from a pod manifest."""

    name: str
    namespace: str
    annotations: Mapping[str, object]
    containers: Sequence[Container]

    def container_of(self, program: str) -> Container:
        """Return the container that runs `program`. Raises `ValueError` if there is none.

        A container whose name or binary is `program` is preferred over one that starts it indirectly, such as through a
        shell.
        """
        named = [container for container in self.containers if program in (container.name, container.program)]
        starting = [container for container in self.containers if container.arguments_of(program) is not None]
        if not (found := [*named, *starting]):
            raise ValueError(f"none of the pod's containers runs {program}")
        return found[0]

    @property
    def programs(self) -> frozenset[str]:
        """The names of the containers and of the binaries that they run, excluding etcd proxies. Control-plane
        components that are started through a shell are also included.
        """
        containers = (container for container in self.containers if not is_proxy(container.words))
        names = {name for container in containers for name in (container.name, container.program) if name}
        return frozenset(names.union(name for name in CONTROL_PLANE if any(map(_starts(name), self.containers))))


def read_pod(content: bytes | str) -> Pod:
    """Parse a pod manifest in YAML or JSON. Raises `ValueError` if `content` is not a pod manifest."""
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
    """Extract the version from an image tag. Return an empty string if the tag does not contain one."""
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
    """Return the base URL of a container's HTTP liveness probe, or `""` if it has none."""
    request = mapping_of(mapping_of(container.get("livenessProbe")).get("httpGet"))
    named = {port.get("name"): port.get("containerPort") for port in _mappings(container.get("ports"))}
    port = request.get("port")
    host = str(request.get("host", ""))
    if isinstance(port, str):
        port = named.get(port)
    return f"http://{f'[{host}]' if ':' in host else host}:{port}" if isinstance(port, int) else ""


def mapping_of(value: object) -> Mapping[str, object]:
    """Return `value` if it is a mapping, otherwise an empty mapping."""
    return value if isinstance(value, Mapping) else {}


def list_of(value: object) -> list[object]:
    """Return `value` if it is a list, otherwise an empty list."""
    return value if isinstance(value, list) else []


def _mappings(value: object) -> Iterator[Mapping[str, object]]:
    return (mapping_of(entry) for entry in list_of(value))
