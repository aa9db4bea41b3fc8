"""Finds an etcd in a docker container that has no unit and no manifest, because a person, compose or RKE has started it.

Docker keeps the settings of each container in /var/lib/docker/containers/ID/config.v2.json, which can be read while docker is down.
"""

from __future__ import annotations

import json
import posixpath
from collections.abc import Iterator, Mapping
from dataclasses import replace

from backstay.host.discovery import etcd_flags, systemd, systemd_unit
from backstay.host.discovery.host_files import HostFiles
from backstay.host.discovery.installation import Installation, InstallationKind
from backstay.host.discovery.pod_manifest import Container, Mount, list_of, mapping_of, version_of

DIRECTORY = "/var/lib/docker/containers"
_SETTINGS = "config.v2.json"
_OF_KUBELET = "k8s_"
"""The kubelet's containers have names with this prefix."""
_COMPOSE = "com.docker.compose.project."
_DATA_OF_BITNAMI = "/bitnami/etcd/data"
"""Bitnami's image sets this directory only in a script."""


def containers_of_etcd(files: HostFiles) -> list[str]:
    """The settings files of the containers that run etcd."""
    paths = [f"{container_dir}/{_SETTINGS}" for container_dir in files.names(DIRECTORY)]
    return [path for path in paths if _runs_etcd(files, path)]


def read_container(files: HostFiles, host_path: str) -> Installation:
    """The etcd of a container. Raises `OSError`, and `ValueError` if its settings cannot be understood."""
    settings = _read(files, host_path)
    container = _container(settings)
    options = mapping_of(settings.get("Config"))
    source = _compose_file(files, mapping_of(options.get("Labels"))) or host_path
    service = systemd_unit.UnitService([source], "", container.variables, str(options.get("WorkingDir") or "/"))
    has_program = not container.words[0].startswith("-")  # without a program, docker cannot start the container
    typed = container.arguments_of("etcd") if has_program else container.words
    told = {**etcd_flags.of_variables(container.variables), **etcd_flags.of_words(typed or ())}
    if "bitnami/" in container.image:
        told.setdefault("data-dir", _DATA_OF_BITNAMI)
    found = systemd.describe(files, source, InstallationKind.CONTAINER, told, service, container=container)
    run_again = tuple(_run_again(files, host_path, container, options))
    return replace(
        found,
        image=container.image,
        version=version_of(container.image),
        container=container.name,
        output=files.path(str(settings["LogPath"])) if settings.get("LogPath") else None,
        start_problem=str(mapping_of(settings.get("State")).get("Error") or ""),
        run_again=run_again,
        has_own_network=bool(run_again) and "host" not in run_again[: run_again.index(container.image)],
    )


def _run_again(files: HostFiles, host_path: str, container: Container, options: Mapping[str, object]) -> Iterator[str]:
    """The arguments of `docker run` for a container with the same name, network, volumes, variables and command."""
    try:
        created = mapping_of(json.loads(files.read(f"{posixpath.dirname(host_path)}/hostconfig.json")))
    except (OSError, ValueError):
        return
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
        container = _container(_read(files, path))
    except (OSError, ValueError):
        return False
    image = posixpath.basename(container.image).partition(":")[0]
    return not container.name.startswith(_OF_KUBELET) and (
        image.endswith("etcd") or container.arguments_of("etcd") is not None
    )


def _read(files: HostFiles, path: str) -> Mapping[str, object]:
    return mapping_of(json.loads(files.read(path)))


def _container(settings: Mapping[str, object]) -> Container:
    options = mapping_of(settings.get("Config"))
    user, _, group = str(options.get("User") or "").partition(":")
    mounts = [
        Mount(str(destination), str(mapping_of(mount).get("Source") or ""))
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
    """The compose file of the container; None if there is none."""
    directory, names = str(labels.get(f"{_COMPOSE}working_dir", "")), str(labels.get(f"{_COMPOSE}config_files", ""))
    path = posixpath.join(directory, names.partition(",")[0])
    return path if directory and files.is_file(path) else None
