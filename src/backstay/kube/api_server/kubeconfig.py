"""Reads the API server address, CA and credentials for a context from kubeconfig files.

As with kubectl, the specified file is used if there is one. Otherwise, the files in `$KUBECONFIG` are used or, if that
is not set, `~/.kube/config`. On a kubeadm host, root has none of these, so admin.conf is the final fallback.

If several files define an entry with the same name, the first one wins. Relative paths are resolved against the
directory of the kubeconfig.
"""

import base64
import binascii
import os
import reprlib
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from backstay import errors
from backstay.formats.go_yaml import load_yaml
from backstay.https.proxies import named_proxy
from backstay.https.tls import pem_text
from backstay.kube.safe_access import text
from backstay.runtime import file_status, machine
from backstay.runtime.small_files import read_small

_KUBEADM = "etc/kubernetes/admin.conf"
_USUAL = ".kube/config"
LARGEST_BYTES = 8 << 20
"""The maximum size of a kubeconfig, which is enough for a thousand clusters with their certificates."""
_LONGEST_NAME = 4096
_EXTENSION = "client.authentication.k8s.io/exec"
_LISTS = ("clusters", "users", "contexts")


@dataclass(frozen=True, slots=True)
class Plugin:
    """A credential plugin (`exec` in a kubeconfig), as used by many cloud providers."""

    api_version: str
    command: str
    arguments: tuple[str, ...]
    variables: tuple[tuple[str, str], ...]
    cluster: Mapping[str, Any] | None
    """The cluster information passed to the plugin, or None if the plugin does not request it."""
    hint: str = ""
    """Instructions for installing the plugin."""


@dataclass(frozen=True, slots=True)
class Access:
    """The address and credentials of an API server. Certificates and keys are PEM-encoded."""

    server: str
    context: str
    authority: str = ""
    """The CA certificate used to verify the server, or "" to use the system CAs."""
    is_verified: bool = True
    server_name: str = ""
    certificate: str = ""
    key: str = ""
    token: str = ""
    token_file: str = ""
    """The path of a token file that is refreshed by another process."""
    plugin: Plugin | None = None
    acts_as: tuple[tuple[str, str], ...] = ()
    """The impersonation headers to send with each request."""
    proxy: str = ""
    """The proxy URL, or "" for a direct connection."""


def read_access(
    environment: Mapping[str, str], *, file: Path | None = None, context: str = "", root: Path | None = None
) -> Access:
    """Read the server and credentials for `context`, or for the current context if it is empty. `root` is the file
    system root of the host whose admin.conf is used as a fallback.

    Raises `ApiUnreachable` if there is no usable context, and `ConfigurationInvalid` if a kubeconfig is unreadable or
    malformed.
    """
    files = [file] if file is not None else _usual_files(environment, root)
    entries: dict[str, dict[str, Any]] = {section: {} for section in _LISTS}
    current = context
    for path in files:
        document = _read(path)
        for name in _LISTS:
            for entry in _listed(document.get(name)):
                entries[name].setdefault(_name(entry.get("name")), _absolute(entry.get(name[:-1]), path.parent))
        current = current or _name(document.get("current-context") or "")
    if not current:
        raise _unusable("no context is selected", files, next_step="select a context with --context")
    chosen = entries["contexts"].get(current)
    if chosen is None:
        known = ", ".join(sorted(entries["contexts"])) or "none"
        raise _unusable(
            f"the context {current!r} does not exist in the kubeconfig",
            files,
            why=f"available contexts: {known}",
            next_step="select a context with --context, or specify a different kubeconfig with --kubeconfig",
        )
    for kind in ("cluster", "user"):
        if chosen.get(kind) and _name(chosen[kind]) not in entries[f"{kind}s"]:
            known = ", ".join(sorted(entries[f"{kind}s"])) or "none"
            missing = _name(chosen[kind])
            why = (
                f"the context refers to the {kind} {missing!r}, which is not defined in the kubeconfig; available "
                f"{kind}s: {known}"
            )
            raise _unusable(
                f"the context {current!r} cannot be used",
                files,
                why=why,
                next_step="correct the name in the kubeconfig",
            )
    cluster, user = (entries[f"{section}s"].get(_name(chosen.get(section)), {}) for section in ("cluster", "user"))
    try:
        return _access(current, cluster, user, environment)
    except (OSError, ValueError) as problem:
        raise _unusable(
            f"the context {current!r} cannot be used",
            files,
            why=str(problem),
            next_step="correct the context in the kubeconfig, or select a different context with --context",
        ) from problem


def kubeconfig_to_name(environment: Mapping[str, str], root: Path) -> Path | None:
    """Return the kubeconfig file to pass with `--kubeconfig`, so that a command reaches the cluster even from a shell
    without KUBECONFIG. This is the file that KUBECONFIG currently specifies, or otherwise kubeadm's admin.conf.

    Return None if the default `~/.kube/config` is in use, or if there is no kubeconfig file or more than one.
    """
    try:
        files = _usual_files(environment, root)
    except errors.ApiUnreachable:
        return None
    is_unusual = environment.get("KUBECONFIG") or files == [root / _KUBEADM]
    return files[0].absolute() if is_unusual and len(files) == 1 else None


def _usual_files(environment: Mapping[str, str], root: Path | None) -> list[Path]:
    if named := [Path(entry) for entry in environment.get("KUBECONFIG", "").split(os.pathsep) if entry]:
        return [path for path in named if file_status.exists(path)]
    own = machine.home(environment) / _USUAL
    if file_status.exists(own):
        return [own]
    if root is not None and os.path.isfile(root / _KUBEADM):
        return [root / _KUBEADM]
    raise errors.ApiUnreachable(f"no kubeconfig was found: {own} does not exist")


def _read(file: Path) -> dict[str, Any]:
    try:
        document = load_yaml(read_small(file, LARGEST_BYTES))
    except (OSError, ValueError) as problem:
        raise _malformed("the kubeconfig cannot be read", file, why=str(problem)) from problem
    if not isinstance(document, dict):
        why = "the file is empty" if document is None else "it does not contain `clusters:`, `users:` or `contexts:`"
        raise _malformed("the file is not a kubeconfig", file, why=why)
    return document


def _name(value: object) -> str:
    """Convert a name or URL to a string of limited length. Such values appear in error messages, and YAML aliases could
    expand them to megabytes.
    """
    return reprlib.repr(value) if isinstance(value, dict | list) else str(value)[:_LONGEST_NAME]


def _listed(value: object) -> list[dict[str, Any]]:
    return [element for element in value if isinstance(element, dict)] if isinstance(value, list) else []


def _absolute(entry: object, directory: Path) -> dict[str, Any]:
    """Return a kubeconfig entry with its relative paths resolved against `directory`."""
    if not isinstance(entry, dict):
        return {}
    paths = ("certificate-authority", "client-certificate", "client-key", "tokenFile")
    made = {name: str(directory / str(value)) if name in paths and value else value for name, value in entry.items()}
    if os.sep in (command := text(entry, "exec", "command")):  # A command without a directory is looked up in $PATH.
        made["exec"] = {**entry["exec"], "command": str(directory.absolute() / command)}
    return made


def _access(
    context: str, cluster: Mapping[str, Any], user: Mapping[str, Any], environment: Mapping[str, str]
) -> Access:
    server = _name(cluster.get("server") or "")
    if not server.startswith(("https://", "http://")):
        raise ValueError(
            f"the `server` URL for this context does not begin with https://: {server!r}"
            if server
            else "the context's cluster does not specify a `server`"
        )
    for name in ("auth-provider", "username"):
        if cluster.get(name) or user.get(name):
            raise ValueError(f"backstay does not support `{name}` in a kubeconfig")
    authority = _pem(cluster, "certificate-authority")
    headers = [("Impersonate-User", str(user["as"]))] if user.get("as") else []
    headers += [("Impersonate-Group", str(group)) for group in user.get("as-groups") or ()]
    headers += [("Impersonate-Uid", str(user["as-uid"]))] if user.get("as-uid") else []
    return Access(
        server.rstrip("/"),
        context,
        authority,
        not cluster.get("insecure-skip-tls-verify"),
        str(cluster.get("tls-server-name") or ""),
        _pem(user, "client-certificate"),
        _pem(user, "client-key"),
        str(user.get("token") or ""),
        str(user.get("tokenFile") or ""),
        _plugin(user.get("exec"), server, authority, cluster),
        tuple(headers),
        _proxy(server, str(cluster.get("proxy-url") or ""), environment),
    )


def _proxy(server: str, configured: str, environment: Mapping[str, str]) -> str:
    """Return the kubeconfig's `proxy-url`, or else the proxy that the environment sets for `server`. Raises `ValueError`."""
    # Go ignores ALL_PROXY.
    without_all = {name: value for name, value in environment.items() if name.lower() != "all_proxy"}
    named = configured or named_proxy(server, without_all)
    parts = urlsplit(named)
    if named and (parts.scheme not in ("http", "https", "socks5", "socks5h") or not parts.hostname or parts.port == 0):
        raise ValueError("the proxy URL must begin with http://, https:// or socks5:// and include a host")
    return named


def _pem(entry: Mapping[str, Any], name: str) -> str:
    """Return the PEM text from the `NAME-data` field, or else from the file specified by the `NAME` field."""
    if inline := entry.get(f"{name}-data"):
        try:
            return pem_text(base64.b64decode("".join(str(inline).split()), validate=True))
        except (binascii.Error, ValueError) as problem:
            raise ValueError(f"`{name}-data` is not base64-encoded PEM data") from problem
    if not entry.get(name):
        return ""
    content = pem_text(read_small(str(entry[name])))
    if not content.strip():  # An empty CA file would cause the system CAs to be trusted.
        raise ValueError(f"the `{name}` file {entry[name]} is empty")
    return content


def _plugin(entry: object, server: str, authority: str, cluster: Mapping[str, Any]) -> Plugin | None:
    if not isinstance(entry, dict):
        return None
    cluster_info: dict[str, Any] | None = None
    if entry.get("provideClusterInfo"):
        cluster_info = {"server": server, "insecure-skip-tls-verify": bool(cluster.get("insecure-skip-tls-verify"))}
        if authority:
            cluster_info["certificate-authority-data"] = base64.b64encode(authority.encode()).decode()
        cluster_info |= {name: cluster[name] for name in ("tls-server-name", "proxy-url") if cluster.get(name)}
        for extension in _listed(cluster.get("extensions")):
            if extension.get("name") == _EXTENSION:
                cluster_info["config"] = extension.get("extension")
    return Plugin(
        str(entry.get("apiVersion") or ""),
        str(entry.get("command") or ""),
        tuple(str(argument) for argument in entry.get("args") or ()),
        tuple((str(variable.get("name")), str(variable.get("value"))) for variable in _listed(entry.get("env"))),
        cluster_info,
        str(entry.get("installHint") or ""),
    )


def _malformed(what: str, file: Path, *, why: str) -> errors.BackstayError:
    next_step = "check the file and its permissions (only root can read admin.conf), or specify a different file with --kubeconfig"
    return errors.ConfigurationInvalid(what, where=str(file), why=why, next_step=next_step)


def _unusable(what: str, files: list[Path], *, why: str = "", next_step: str = "") -> errors.BackstayError:
    where = ", ".join(str(file) for file in files)
    return errors.ApiUnreachable(what, where=where, why=why, next_step=next_step)
