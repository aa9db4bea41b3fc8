"""Discovers an etcd managed by systemd, using its unit and the configuration files that packages and installation
guides create.
"""

import posixpath
from collections.abc import Mapping, Sequence
from dataclasses import replace

from backstay.host.discovery.host_files import HostFiles
from backstay.host.discovery.installation import Installation, InstallationKind, K0sController
lazy from backstay.host.discovery import (
    command_lines,
    credentials,
    etcd_flags,
    k0s_snap,
    shell_scripts,
    systemd_syntax,
    systemd_unit,
)
lazy from backstay.host.discovery.container_commands import container_of, environment_files, variables_of
lazy from backstay.host.discovery.credentials import Pair
lazy from backstay.host.discovery.pod_manifest import Container, version_of
lazy from backstay.host.discovery.static_pod import describe_api_server
lazy from backstay.host.interface import is_proxy

UNIT = "etcd.service"
_STORE_UNIT = "backstay.service"
"""The unit name suggested by `backstay serve --print-systemd-unit`."""
SETTINGS_FILES = (
    "/etc/default/etcd",
    "/etc/sysconfig/etcd",
    "/etc/etcd.env",
    "/etc/etcd/etcd.conf",
    "/etc/etcd/etcd.conf.yml",
    "/etc/etcd/etcd.conf.yaml",
)
"""The configuration files that packages and installation guides commonly create. Each contains environment variables or
YAML for `--config-file`.
"""

INIT_SCRIPT = "/etc/init.d/etcd"
_RUNNING = "/run/systemd/system"
"""A directory that exists only while systemd is running."""
_USUAL_PLACE = "/var/lib/etcd"
_ROOT = "/"
"""The default working directory of a systemd service."""


def units_of_etcd(files: HostFiles) -> list[str]:
    """Return the unit files that run etcd: `etcd.service`, even if it is invalid, and any other unit that is known to
    run etcd. Units that run an etcd proxy are excluded. If there is no unit, return etcd's init script if it exists.
    """
    found = [path] if (path := systemd_unit.find_unit(files, UNIT)) is not None else []
    for name in [*systemd_unit.unit_names(files, "*etcd*.service"), _STORE_UNIT, k0s_snap.K0S_UNIT]:
        if name != UNIT and (path := systemd_unit.find_unit(files, name)) is not None and _runs_etcd(files, path):
            found.append(path)
    if not found and files.is_file(INIT_SCRIPT):
        found.append(INIT_SCRIPT)
    return [path for path in found if not _runs_proxy(files, path)]


def read_unit(files: HostFiles, host_path: str) -> Installation:
    """Read the etcd installation from a systemd unit. Raises `OSError`, or `ValueError` if the unit is invalid."""
    is_unit = host_path != INIT_SCRIPT
    unit_itself = (
        systemd_unit.read_service(files, host_path) if is_unit else shell_scripts.init_script(files, host_path)
    )
    service = shell_scripts.unwrapped(files, unit_itself) if is_unit else unit_itself
    container = container_of(service.words)
    words: Sequence[str] | None = (
        service.arguments_of("etcd") if container is None else container.arguments_of("etcd") or container.words
    )
    configured = k0s_snap.settings_from_command(files, service.words)
    if words is None and configured is None:
        raise ValueError("the systemd unit's ExecStart= does not run etcd")
    if container is not None:
        variables = dict(container.variables)
        for path in environment_files(service.words):
            variables = {**variables_of(files.read(path)), **variables}
        service = replace(service, variables=variables, files=[*service.files, *environment_files(service.words)])
    typed, from_environment = etcd_flags.of_words(words or ()), etcd_flags.of_variables(service.variables)
    unit = posixpath.basename(host_path) if is_unit else UNIT  # systemd generates a unit for each init script.
    has_systemd = is_unit or files.is_present(_RUNNING)
    kind = InstallationKind.SYSTEMD if has_systemd else InstallationKind.SETTINGS_FILE
    found = describe(files, host_path, kind, configured or {**from_environment, **typed}, service, unit, container)
    named = (word for word in service.words if posixpath.basename(word) == "etcd" and " " not in word)
    program = next(named, "") if container is None else ""
    in_shell = next((path for word in service.words if (path := command_lines.output_of(word))), "")
    return replace(
        found,
        typed=frozenset(typed),
        set_twice=tuple(sorted(typed.keys() & from_environment.keys())) if "config-file" not in found.flags else (),
        program=files.path(program) if program else None,
        is_enabled=systemd_unit.is_enabled(files, unit) or not is_unit,
        is_store=command_lines.serve_arguments(service.words) is not None,
        open_files=service.open_files,
        service_type=service.type,
        strays=etcd_flags.strays(words or ()) if container is None else (),
        working_directory=files.path(service.working_directory) if service.working_directory else None,
        output=files.path(output) if (output := service.output or in_shell) else None,
        image=container.image if container is not None else "",
        version=version_of(container.image) if container is not None else "",
    )


def read_settings(files: HostFiles, host_path: str) -> Installation:
    """Read the etcd installation from a configuration file, for use when no systemd unit was found. Raises `OSError`,
    or `ValueError` if the file is invalid.
    """
    variables = systemd_syntax.variables(files.read_bytes(host_path))
    settings = etcd_flags.of_variables(variables) or (
        {} if variables else etcd_flags.of_yaml(files.read_bytes(host_path))
    )
    if not settings:
        raise ValueError("the file does not contain any etcd settings")
    service = systemd_unit.UnitService([host_path], "", variables, _USUAL_PLACE)
    return describe(files, host_path, InstallationKind.SETTINGS_FILE, settings, service)


def read_k0s(files: HostFiles, controller: K0sController, settings: Mapping[str, str]) -> Installation:
    """Return the etcd installation of a k0s controller that is not managed by systemd."""
    service = systemd_unit.UnitService(list(controller.sources), "", {}, controller.data_dir)
    return describe(files, controller.data_dir, InstallationKind.K0S, settings, service)


def read_api_server_unit(files: HostFiles, host_path: str) -> Installation:
    """Read an API server's systemd unit and return the etcd that it connects to. Raises `OSError`, or `ValueError` if
    the unit is invalid.
    """
    service = systemd_unit.read_service(files, host_path)
    found = describe_api_server(files, host_path, service.arguments_of("kube-apiserver") or ())
    return replace(found, sources=tuple(map(files.path, service.files)))


def _runs_proxy(files: HostFiles, path: str) -> bool:
    try:
        return is_proxy(systemd_unit.read_service(files, path).words)
    except OSError, ValueError:
        return False


def _runs_etcd(files: HostFiles, path: str) -> bool:
    try:
        service = shell_scripts.unwrapped(files, systemd_unit.read_service(files, path))
        started = (
            service.arguments_of("etcd"),
            container_of(service.words),
            k0s_snap.settings_from_command(files, service.words),
        )
    except OSError, ValueError:
        return False
    return any(start is not None for start in started)


def describe(
    files: HostFiles,
    host_path: str,
    kind: InstallationKind,
    settings: Mapping[str, str],
    service: systemd_unit.UnitService,
    unit: str = "",
    container: Container | None = None,
) -> Installation:
    """Build the `Installation` for the etcd that `service` or `container` starts with `settings`."""
    started_in = service.working_directory or _ROOT
    sources = list(service.files)

    def on_host(path: str) -> str | None:
        whole = posixpath.join(started_in, path)
        return whole if container is None else container.on_host(whole)

    settings = dict(settings)
    settings_problem = ""
    if "config-file" in settings:  # With a config file, etcd ignores environment variables and all other flags.
        path = on_host(settings["config-file"]) or settings["config-file"]
        read, settings_problem = etcd_flags.of_file(files.read_bytes(path))
        settings = {"config-file": settings["config-file"], **read}
        sources.append(path)
    own = Pair(service.variables.get("ETCDCTL_CERT", ""), service.variables.get("ETCDCTL_KEY", ""))
    if authority := service.variables.get("ETCDCTL_CACERT", ""):
        settings.setdefault("trusted-ca-file", authority)
    name = settings.get("name", etcd_flags.DEFAULT_NAME)
    named = {flag: settings[flag] for flag in etcd_flags.PATHS if settings.get(flag)}
    configured = named.setdefault("data-dir", f"{name}.etcd")
    outside = {flag: on_host(path) for flag, path in named.items()}
    paths = {flag: path or named[flag] for flag, path in outside.items()}
    choice = credentials.of_server(files, paths, [own] if own.certificate and own.key else [])
    return Installation(
        kind=kind,
        name=name,
        found_in=files.path(host_path),
        client_urls=etcd_flags.client_urls(settings),
        credentials=choice.credentials,
        data_dir=files.path(paths["data-dir"]),
        flags=settings,
        paths=etcd_flags.paths(files, paths),
        problem=choice.problem,
        unit=unit,
        configured_in=(files.last_with(sources, paths["data-dir"]) or files.last_with(sources, configured))
        if "data-dir" in settings
        else None,
        unmounted=tuple(flag for flag, path in outside.items() if path is None),
        mounted=tuple(mount.inside for mount in container.mounts) if container is not None else (),
        user=service.user if container is None else container.user,
        group=service.group if container is None else container.group,
        settings_problem=settings_problem,
        sources=tuple(map(files.path, dict.fromkeys(sources))),
    )
