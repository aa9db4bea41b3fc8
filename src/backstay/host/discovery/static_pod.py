"""Reads etcd's static pod (kubeadm, RKE2, OpenShift), and the address of etcd in the static pod of the API server."""

import re
from collections.abc import Callable, Mapping, Sequence

from backstay.host.discovery import command_lines, credentials, etcd_flags, systemd_syntax
from backstay.host.discovery.credentials import Pair
from backstay.host.discovery.host_files import HostFiles
from backstay.host.discovery.installation import Installation, InstallationKind
from backstay.host.discovery.pod_manifest import Container, Pod, read_pod, version_of

OPENSHIFT_NAMESPACE = "openshift-etcd"

_POD_LOGS = "/var/log/pods"
_ANNOTATED_URLS = "kubeadm.kubernetes.io/etcd.advertise-client-urls"
_EXPORT = re.compile(rb"^\s*export\s+", re.MULTILINE)
_SOURCED = re.compile(r"(?:^|[\s;])(?:source|\.)\s+(/[\w./-]+)", re.MULTILINE)
_EXPORTED = re.compile(r"""^\s*export\s+(ETCD_\w+)=(["']?)([^\s"'`(]+)\2\s*$""", re.MULTILINE)
_API_SERVER_FILES = ("etcd-cafile", "etcd-certfile", "etcd-keyfile")
_SERVING_FILES = ("tls-cert-file", "tls-private-key-file", "client-ca-file")


def read_etcd(files: HostFiles, host_path: str, kind: InstallationKind) -> Installation:
    """The etcd of the static pod in `host_path`. Raises `OSError`, and `ValueError` with the mistake in the file."""
    pod = read_pod(files.read_bytes(host_path))
    container = pod.container_of("etcd")
    settings, settings_problem = _etcd_settings(files, pod, container)
    typed = etcd_flags.of_words(container.arguments_of("etcd") or ())
    variables = etcd_flags.of_variables(container.variables) if "config-file" not in typed else {}
    named = {name: settings[name] for name in etcd_flags.PATHS if settings.get(name)}
    outside = {name: container.on_host(path) for name, path in named.items()}
    on_host = {**settings, **{name: outside[name] or path for name, path in named.items()}}
    own = [container.on_host(container.variables.get(name, "")) for name in ("ETCDCTL_CERT", "ETCDCTL_KEY")]
    choice = credentials.of_server(files, on_host, [Pair(own[0], own[1])] if own[0] and own[1] else [])
    sources = [host_path, on_host["config-file"]] if "config-file" in on_host else [host_path]
    return Installation(
        kind=InstallationKind.OPENSHIFT if pod.namespace == OPENSHIFT_NAMESPACE else kind,
        name=settings.get("name", etcd_flags.DEFAULT_NAME),
        found_in=files.path(host_path),
        client_urls=etcd_flags.client_urls(settings),
        credentials=choice.credentials,
        data_dir=files.path(on_host["data-dir"]) if "data-dir" in on_host else None,
        manifest=files.path(host_path),
        image=container.image,
        version=version_of(container.image),
        flags=settings,
        paths=etcd_flags.paths(files, on_host),
        problem=choice.problem,
        configured_in=files.last_with(sources, on_host.get("data-dir", host_path)),
        unmounted=_unmounted(outside, container, files),
        user=container.user,
        group=container.group,
        typed=frozenset(typed),
        set_twice=tuple(sorted(typed.keys() & variables.keys())),
        settings_problem=settings_problem,
        sources=tuple(map(files.path, sources)),
        liveness_url=container.liveness_url,
    )


def _unmounted(outside: Mapping[str, str | None], container: Container, files: HostFiles) -> tuple[str, ...]:
    """A container without any mount has its certificates in its image, and its data ends with it.

    That holds once a kubelet has run it. Before, a manifest may only describe an etcd that runs without a container.
    """
    names = [name for name, path in outside.items() if path is None]
    if container.sees_host:
        return tuple(names)
    has_run = bool(files.names(_POD_LOGS, "*etcd*"))
    return tuple(name for name in names if has_run and name in ("data-dir", "wal-dir"))


def read_api_server(files: HostFiles, host_path: str) -> Installation:
    """The etcd that an API server uses. Raises the same errors as `read_etcd`."""
    container = read_pod(files.read_bytes(host_path)).container_of("kube-apiserver")
    return describe_api_server(files, host_path, container.arguments_of("kube-apiserver") or (), container.on_host)


def describe_api_server(
    files: HostFiles, host_path: str, words: Sequence[str], on_host: Callable[[str], str | None] = lambda path: path
) -> Installation:
    """The etcd that an API server with the arguments `words` uses. Raises `ValueError` if they name none."""
    settings = etcd_flags.of_words(words)
    servers = tuple(url for part in settings.get("etcd-servers", "").split(",") if (url := part.strip()))
    if not servers:
        raise ValueError("this kube-apiserver is not configured with --etcd-servers")
    named = [name for name in (*_API_SERVER_FILES, *_SERVING_FILES) if settings.get(name)]
    paths = {name: on_host(settings[name]) or settings[name] for name in named}
    pairs = [Pair(paths["etcd-certfile"], paths["etcd-keyfile"])] if paths.keys() >= set(_API_SERVER_FILES[1:]) else []
    choice = credentials.choose(files, paths.get("etcd-cafile", ""), pairs)
    return Installation(
        kind=InstallationKind.EXTERNAL,
        name="",
        found_in=files.path(host_path),
        client_urls=servers,
        credentials=choice.credentials,
        flags={name: value for name, value in settings.items() if name.startswith("etcd-")},
        paths={name: files.path(path) for name, path in paths.items()},
        problem=choice.problem,
    )


def read_flags(files: HostFiles, host_path: str, program: str) -> Mapping[str, str]:
    """The flags of `program` in a static pod. Raises the same errors as `read_etcd`."""
    container = read_pod(files.read_bytes(host_path)).container_of(program)
    return etcd_flags.of_words(container.arguments_of(program) or ())


def _sourced(files: HostFiles, container: Container) -> dict[str, str]:
    """The variables of the files that the container's shell reads before it starts etcd, as in OKD 3."""
    variables: dict[str, str] = {}
    for path in _SOURCED.findall("\n".join(container.words)):
        # These files may contain `export NAME=...`, which `systemd_syntax.variables` ignores.
        text = _EXPORT.sub(b"", files.read_bytes(container.on_host(path) or path))
        variables.update(systemd_syntax.variables(text))
    return variables


def _exported(container: Container, variables: Mapping[str, str]) -> dict[str, str]:
    """The variables that the container's shell exports, as OpenShift does with etcd's name. The output of commands is unknown."""
    found = _EXPORTED.findall("\n".join(container.words))
    return {name: value for name, _, text in found if (value := command_lines.expand_text(text, variables))}


def _etcd_settings(files: HostFiles, pod: Pod, container: Container) -> etcd_flags.SettingsFile:
    """etcd's settings. If --config-file is set, they come only from that file; otherwise from variables and flags."""
    variables = {**container.variables, **_sourced(files, container)}
    variables |= _exported(container, variables)
    settings = etcd_flags.of_variables(variables) | etcd_flags.of_words(container.arguments_of("etcd") or ())
    problem = ""
    if path := settings.get("config-file"):
        read, problem = etcd_flags.of_file(files.read_bytes(container.on_host(path) or path))
        settings = {"config-file": path, **read}
    if isinstance(urls := pod.annotations.get(_ANNOTATED_URLS), str):
        settings.setdefault("advertise-client-urls", urls)
    if not settings:
        raise ValueError("the etcd container has no flags or ETCD_ environment variables")
    return etcd_flags.SettingsFile(settings, problem)
