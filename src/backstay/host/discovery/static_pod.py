"""Parses etcd's static pod manifest (kubeadm, RKE2, OpenShift), and reads etcd's address from the API server's manifest."""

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
    """Read the etcd installation from the static pod manifest at `host_path`. Raises `OSError`, or `ValueError` if the
    manifest is invalid.
    """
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
    """Return the etcd flags whose paths are not mounted from the host.

    If the container has no host mounts at all, its certificates are assumed to be in the image, so only the data and
    WAL directories are reported. Such a manifest may also merely describe an etcd that runs outside a container, so
    nothing is reported until a kubelet has run the pod.
    """
    names = [name for name, path in outside.items() if path is None]
    if container.sees_host:
        return tuple(names)
    has_run = bool(files.names(_POD_LOGS, "*etcd*"))
    return tuple(name for name in names if has_run and name in ("data-dir", "wal-dir"))


def read_api_server(files: HostFiles, host_path: str) -> Installation:
    """Read an API server's static pod manifest and return the etcd that it connects to. Raises `OSError`, or
    `ValueError` if the manifest is invalid.
    """
    container = read_pod(files.read_bytes(host_path)).container_of("kube-apiserver")
    return describe_api_server(files, host_path, container.arguments_of("kube-apiserver") or (), container.on_host)


def describe_api_server(
    files: HostFiles, host_path: str, words: Sequence[str], on_host: Callable[[str], str | None] = lambda path: path
) -> Installation:
    """Return the etcd that an API server connects to, given its arguments in `words`. Raises `ValueError` if
    `--etcd-servers` is not set.
    """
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
    """Read the flags of `program` from a static pod manifest. Raises `OSError`, or `ValueError` if the manifest is invalid."""
    container = read_pod(files.read_bytes(host_path)).container_of(program)
    return etcd_flags.of_words(container.arguments_of(program) or ())


def _sourced(files: HostFiles, container: Container) -> dict[str, str]:
    """Return the environment variables from the files that the container's shell sources before starting etcd, as in OKD 3."""
    variables: dict[str, str] = {}
    for path in _SOURCED.findall("\n".join(container.words)):
        # Strip `export` prefixes, because `systemd_syntax.variables` ignores lines of the form `export NAME=...`.
        text = _EXPORT.sub(b"", files.read_bytes(container.on_host(path) or path))
        variables.update(systemd_syntax.variables(text))
    return variables


def _exported(container: Container, variables: Mapping[str, str]) -> dict[str, str]:
    """Return the `ETCD_*` variables that the container's shell exports, as OpenShift does for the member name. Command
    substitutions are skipped.
    """
    found = _EXPORTED.findall("\n".join(container.words))
    return {name: value for name, _, text in found if (value := command_lines.expand_text(text, variables))}


def _etcd_settings(files: HostFiles, pod: Pod, container: Container) -> etcd_flags.SettingsFile:
    """Return etcd's settings from `--config-file` if it is set, and otherwise from environment variables and flags."""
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
