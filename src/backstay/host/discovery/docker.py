"""Discovers etcd and Kubernetes components in Docker containers started manually, by Compose or by RKE, without a
systemd unit or static pod manifest.

Docker stores each container's configuration in `/var/lib/docker/containers/ID/config.v2.json`, which can be read while
Docker is down.
"""

import contextlib
import json
import posixpath
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from backstay import errors
from backstay.etcd.connection_options import CONTAINER_DOMAIN, Endpoint
from backstay.host.discovery import etcd_flags, systemd, systemd_unit
from backstay.host.discovery.etcd_flags import EVERYWHERE, LOOPBACK
from backstay.host.discovery.host_files import HostFiles
from backstay.host.discovery.installation import Installation, InstallationKind
lazy from backstay.host.discovery.pod_manifest import Container, Mount, list_of, mapping_of, version_of
lazy from backstay.host.interface import is_proxy

_SETTINGS = "config.v2.json"
_OF_KUBELET = "k8s_"
"""The name prefix of containers created by the kubelet."""
_COMPOSE = "com.docker.compose.project."
_DAEMONS = {
    "/etc/docker/daemon.json": "/var/lib/docker",
    "/var/snap/docker/current/config/daemon.json": "/var/snap/docker/common/var-lib-docker",
}
"""The daemon configuration file and default data directory for Docker installed from a package or as a snap."""
_OF_SWARM = "com.docker.swarm.task.id"
_OF_CLUSTER_NODES = {"io.x-k8s.kind.role": "control-plane", "created_by.minikube.sigs.k8s.io": "true"}
"""The container labels that identify kind and minikube nodes."""


class ProgramContainer(NamedTuple):
    """A Docker container that runs a Kubernetes component. `path` is its configuration file. If Docker would remove the
    container when it stops, `stop_problem` describes the reason.
    """

    path: str
    container: Container
    arguments: Sequence[str]
    stop_problem: str


def containers_of_etcd(files: HostFiles) -> list[str]:
    """Return the paths of the configuration files of the containers that run etcd, excluding etcd proxies and
    containers created by the kubelet.
    """
    return [path for path in _settings_files(files) if _runs_etcd(files, path)]


def cluster_node(files: HostFiles) -> str:
    """Return the name of a running kind or minikube node container, preferring the control plane, or an empty string if
    none exists.
    """
    names = []
    for settings in (_read_if_present(files, path) for path in _settings_files(files)):
        labels = mapping_of(mapping_of(settings.get("Config")).get("Labels"))
        is_node = any(labels.get(name) == value for name, value in _OF_CLUSTER_NODES.items())
        if is_node and _is_running(settings):
            names.append(str(settings.get("Name", "")).lstrip("/"))
    return min(names, default="")  # minikube names its workers by adding a suffix to the control-plane node's name.


def hint_about_node(name: str) -> tuple[str, str]:
    """Return the explanation and next step to show when etcd is running inside the kind or minikube node `name`."""
    return (
        f"etcd is running inside container {name}, which is a kind or minikube node",
        "copy the backstay .tar.gz into that container and run it there; see docs/guide/distributions.md#kind-and-minikube",
    )


def _settings_files(files: HostFiles) -> list[str]:
    return [f"{container_dir}/{_SETTINGS}" for container_dir in files.names(f"{_data_root(files)}/containers")]


def find_container(files: HostFiles, name: str) -> Installation | None:
    """Read the current configuration of the etcd in the named container. Return None if it is not found."""
    for path in containers_of_etcd(files):
        with contextlib.suppress(OSError, ValueError):
            if (etcd := read_container(files, path)).container.lower() == name.lower():
                return etcd
    return None


def first_process_of(files: HostFiles, name: str) -> int | None:
    """Return the PID that Docker recorded for the named container's main process, or None if the container is not running."""
    settings = settings_of(files, name)
    pid = mapping_of(settings.get("State")).get("Pid")
    return pid if isinstance(pid, int) and _is_running(settings) else None


def settings_of(files: HostFiles, name: str) -> Mapping[str, object]:
    """Return Docker's stored configuration for the named container, or an empty mapping if it does not exist."""
    found = (_read_if_present(files, path) for path in _settings_files(files))
    named = [settings for settings in found if _container(files, settings).name.lower() == name.lower()]
    return max(named, key=_is_running, default={})


def find_program(files: HostFiles, program: str) -> ProgramContainer | None:
    """Find the container that runs a Kubernetes component.

    A stopped container matches only if it is named after the component, as in RKE. Other stopped containers may be left
    over from an upgrade and must not be started.
    """
    found = []
    for path in _settings_files(files):
        settings = _read_if_present(files, path)
        container = _container(files, settings)
        is_current = _is_running(settings) or container.name == program
        with contextlib.suppress(ValueError):
            if is_current and not container.name.startswith(_OF_KUBELET) and (words := container.arguments_of(program)):
                removal = _why_removed(settings, _creation_settings(files, path))
                found.append((not _is_running(settings), ProgramContainer(path, container, words, removal)))
    return min(found, key=lambda ranked: ranked[0])[1] if found else None


def _is_running(settings: Mapping[str, object]) -> bool:
    return bool(mapping_of(settings.get("State")).get("Running"))


def _creation_settings(files: HostFiles, host_path: str) -> Mapping[str, object]:
    return _read_if_present(files, f"{posixpath.dirname(host_path)}/hostconfig.json")


def read_container(files: HostFiles, host_path: str) -> Installation:
    """Read the etcd installation from a container's configuration file. Raises `OSError`, or `ValueError` if the file
    cannot be parsed.
    """
    settings = _read(files, host_path)
    container = _container(files, settings)
    created = _creation_settings(files, host_path)
    options = mapping_of(settings.get("Config"))
    source = _compose_file(files, mapping_of(options.get("Labels"))) or host_path
    service = systemd_unit.UnitService([source], "", container.variables, str(options.get("WorkingDir") or "/"))
    # Docker cannot start a container whose command begins with a flag instead of a binary.
    has_program = not container.words[0].startswith("-")
    typed = container.arguments_of("etcd") if has_program else container.words
    configured = {
        **etcd_flags.of_image(container.image),
        **etcd_flags.of_variables(container.variables),
        **etcd_flags.of_words(typed or ()),
    }
    found = systemd.describe(files, source, InstallationKind.CONTAINER, configured, service, container=container)
    run_again = tuple(_run_again(created, container, options)) if created else ()
    etcd = replace(
        found,
        image=container.image,
        version=version_of(container.image),
        container=container.name,
        output=files.path(str(settings["LogPath"])) if settings.get("LogPath") else None,
        start_problem=str(mapping_of(settings.get("State")).get("Error") or ""),
        run_again=run_again,
        has_own_network=bool(created) and created.get("NetworkMode") != "host",
        stop_problem=_stop_problem(files, settings, created, found),
    )
    if not etcd.has_own_network:
        return etcd
    networks = mapping_of(mapping_of(settings.get("NetworkSettings")).get("Networks"))
    return seen_from_host(etcd, mapping_of(created.get("PortBindings")), networks)


def _why_removed(settings: Mapping[str, object], created: Mapping[str, object]) -> str:
    if created.get("AutoRemove"):
        return "Docker deletes this container when it stops (--rm)"
    if _OF_SWARM in mapping_of(mapping_of(settings.get("Config")).get("Labels")):
        return "Docker Swarm replaces this container when it stops"
    return ""


def _stop_problem(
    files: HostFiles, settings: Mapping[str, object], created: Mapping[str, object], etcd: Installation
) -> str:
    if removal := _why_removed(settings, created):
        return removal
    for mount in map(mapping_of, mapping_of(settings.get("MountPoints")).values()):
        source = _source(files, mount)
        if mount.get("Type") == "volume" and etcd.data_dir and etcd.data_dir.is_relative_to(files.path(source)):
            device = _volume_options(files, mount).get("MountDevice")
            if mount.get("Driver", "local") != "local" or device not in (None, "", source):
                return f"Docker unmounts volume {mount.get('Name')} when this container stops"
    return ""


def _source(files: HostFiles, mount: Mapping[str, object]) -> str:
    """Return the host directory of a mount. Docker does not record it for every volume, so it may have to be derived."""
    if mount.get("Type") != "volume" or mount.get("Driver") != "local":
        return str(mount.get("Source") or "")
    options = _volume_options(files, mount)
    if "bind" in str(options.get("MountOpts")).split(","):
        return str(options.get("MountDevice"))
    return str(mount.get("Source") or f"{_data_root(files)}/volumes/{mount.get('Name')}/_data")


def _volume_options(files: HostFiles, mount: Mapping[str, object]) -> Mapping[str, object]:
    return _read_if_present(files, f"{_data_root(files)}/volumes/{mount.get('Name')}/opts.json")


def _data_root(files: HostFiles) -> str:
    roots = [str(_read_if_present(files, settings).get("data-root") or usual) for settings, usual in _DAEMONS.items()]
    return next((root for root in roots if files.names(f"{root}/containers")), roots[0])


def _read_if_present(files: HostFiles, path: str) -> Mapping[str, object]:
    try:
        return _read(files, path)
    except OSError, ValueError:
        return {}


def _run_again(created: Mapping[str, object], container: Container, options: Mapping[str, object]) -> Iterator[str]:
    """Yield the `docker run` arguments that re-create the container with the same name, network, volumes, environment
    and command.
    """
    yield from ("-d", "--name", container.name, "--network", str(created.get("NetworkMode") or "default"))
    if (policy := str(mapping_of(created.get("RestartPolicy")).get("Name") or "no")) != "no":
        yield from ("--restart", policy)
    for port, bindings in mapping_of(created.get("PortBindings")).items():
        for binding in map(mapping_of, list_of(bindings)):
            yield from (
                "-p",
                ":".join(filter(None, (str(binding.get("HostIp", "")), str(binding.get("HostPort", "")), port))),
            )
    for inside, outside in container.mounts:
        yield from ("-v", f"{outside}:{inside}")
    for name, value in container.variables.items():
        if name != "PATH":
            yield from ("-e", f"{name}={value}")
    yield container.image
    if container.words[0].startswith("-"):
        yield "etcd"
    yield from map(str, list_of(options.get("Cmd")))


def _runs_etcd(files: HostFiles, path: str) -> bool:
    try:
        container = _container(files, _read(files, path))
    except OSError, ValueError:
        return False
    image = posixpath.basename(container.image).partition(":")[0]
    if container.name.startswith(_OF_KUBELET) or is_proxy(container.words):
        return False
    return image.endswith("etcd") or container.arguments_of("etcd") is not None


def _read(files: HostFiles, path: str) -> Mapping[str, object]:
    return mapping_of(json.loads(files.read(path)))


def _container(files: HostFiles, settings: Mapping[str, object]) -> Container:
    options = mapping_of(settings.get("Config"))
    user, _, group = str(options.get("User") or "").partition(":")
    mounts = [
        Mount(str(destination), _source(files, mapping_of(mount)))
        for destination, mount in mapping_of(settings.get("MountPoints")).items()
    ]
    return Container(
        name=str(settings.get("Name", "")).lstrip("/"),
        image=str(options.get("Image", "")),
        words=[str(settings.get("Path", "")), *map(str, list_of(settings.get("Args")))],
        variables=dict(str(assignment).partition("=")[::2] for assignment in list_of(options.get("Env"))),
        mounts=sorted(mounts, key=lambda mount: -len(mount.inside.rstrip("/"))),
        user=user if user.isdigit() else "",
        group=group if group.isdigit() else "",
    )


def _compose_file(files: HostFiles, labels: Mapping[str, object]) -> str | None:
    """Return the path of the container's Compose file, or None if there is none."""
    directory, names = str(labels.get(f"{_COMPOSE}working_dir", "")), str(labels.get(f"{_COMPOSE}config_files", ""))
    path = posixpath.join(directory, names.partition(",")[0])
    return path if directory and files.is_file(path) else None


def seen_from_host(etcd: Installation, ports: Mapping[str, object], networks: Mapping[str, object]) -> Installation:
    """Return `etcd` with client URLs that work from the host. The published ports come first, followed by the
    container's current IP addresses and its name in `CONTAINER_DOMAIN`.

    The addresses in etcd's flags are valid only inside the container's network. On the host, 127.0.0.1:2379 may be a
    different etcd.
    """
    inside = list(_endpoints(etcd.client_urls))
    if not inside:
        return etcd
    addresses = filter(None, (mapping_of(network).get("IPAddress") for network in networks.values()))
    first = next((endpoint for endpoint in inside if endpoint.host not in LOOPBACK), inside[0])
    direct = [replace(first, host=str(host)) for host in (*addresses, etcd.container.lower() + CONTAINER_DOMAIN)]
    endpoints = [*_published(inside, ports), *direct]
    has_other_name = first.is_tls and all(endpoints[0].host != endpoint.host for endpoint in (first, inside[0]))
    return replace(
        etcd,
        client_urls=tuple(dict.fromkeys(map(str, endpoints))),
        credentials=replace(etcd.credentials, server_name=first.host if has_other_name else ""),
        lasting_url=str(direct[-1]) if endpoints[0] in direct else "",
    )


def _endpoints(urls: Sequence[str]) -> Iterator[Endpoint]:
    for url in urls:
        with contextlib.suppress(errors.Usage):  # Skip invalid URLs, which `doctor` reports.
            if not (endpoint := Endpoint.parse(url)).is_unix:
                yield endpoint


def _published(inside: Sequence[Endpoint], ports: Mapping[str, object]) -> Iterator[Endpoint]:
    for endpoint in inside:
        for binding in map(mapping_of, list_of(ports.get(f"{endpoint.port}/tcp"))):
            address, port = str(binding.get("HostIp") or ""), str(binding.get("HostPort"))
            if not port.isdigit() or not int(port):
                continue  # Docker assigns a different port on every start.
            is_name_of_host = ("." in endpoint.host and int(port) == endpoint.port) or endpoint.host in LOOPBACK
            if address in EVERYWHERE:
                address = endpoint.host if is_name_of_host else "127.0.0.1"
            yield replace(endpoint, host=address, port=int(port))
