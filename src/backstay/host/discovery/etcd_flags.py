"""Parses etcd's settings from flags, `ETCD_*` environment variables or the YAML file given by `--config-file`.

This module does no I/O. All three sources produce the same mapping from flag name (without leading dashes) to string
value:

    --listen-client-urls=http://127.0.0.1:2379        {"listen-client-urls": "http://127.0.0.1:2379"}
    ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:2379
    listen-client-urls: http://127.0.0.1:2379
"""

import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

from backstay.host.discovery.host_files import HostFiles
lazy from backstay.formats.go_yaml import load_yaml
lazy from backstay.text import go_syntax

VARIABLE_PREFIX = "ETCD_"
DEFAULT_CLIENT_URL = "http://127.0.0.1:2379"
DEFAULT_NAME = "default"

PATHS = (
    "data-dir",
    "wal-dir",
    "config-file",
    "cert-file",
    "key-file",
    "trusted-ca-file",
    "peer-cert-file",
    "peer-key-file",
    "peer-trusted-ca-file",
)
"""The etcd flags whose file or directory paths discovery resolves."""

_OF_BITNAMI = {"data-dir": "/bitnami/etcd/data", "listen-client-urls": "http://0.0.0.0:2379"}
_NEGATIVE = re.compile(r"-[0-9]+")
"""Matches a negative value, as in `--quota-backend-bytes -1`. This is unambiguous because no etcd flag starts with a digit."""
_SIMPLE_LINE = re.compile(r"""^\s*([a-z][a-z-]+):\s+["']?([^"'#\n]*?)["']?\s*(?:#.*)?$""", re.MULTILINE)

_TRANSPORTS = {"client-transport-security": "", "peer-transport-security": "peer-"}
EVERYWHERE = ("0.0.0.0", "::", "")
LOOPBACK = ("localhost", "127.0.0.1", "::1")


def paths(files: HostFiles, settings: Mapping[str, str]) -> dict[str, Path]:
    """Return the path settings, translated from host paths to paths that this process can open."""
    return {name: files.path(settings[name]) for name in PATHS if settings.get(name)}


def is_on(flags: Mapping[str, str], name: str) -> bool:
    """Check whether the boolean flag `name` is set to a value that Go does not parse as false."""
    return flags.get(name, "false") not in go_syntax.FALSE_WORDS


def number(flags: Mapping[str, str], name: str, default: int = 0) -> int | None:
    """Parse a numeric flag the way etcd does. Return None if the value is not an integer."""
    try:
        return go_syntax.signed(flags[name].strip()) if name in flags else default
    except ValueError:
        return None


def of_words(words: Sequence[str]) -> dict[str, str]:
    """Parse the flags in a command line. A flag without a value is set to `true`."""
    flags: dict[str, str] = {}
    position = 0
    while position < len(words):
        word = words[position]
        position += 1
        if not word.startswith("-") or word in ("-", "--"):
            continue
        name, equals, value = word.lstrip("-").partition("=")
        if not equals and position < len(words) and _is_value(words[position]):
            value, equals = words[position], "="
            position += 1
        flags[name] = value if equals else "true"
    return flags


def without(words: Sequence[str], names: re.Pattern[str]) -> list[str]:
    """Return the flags and values in a command line, omitting positional arguments and flags that match `names`."""
    kept: list[str] = []
    for word, following in zip(words, [*words[1:], "-"], strict=False):
        name, equals, _ = word.lstrip("-").partition("=")
        if not _is_value(word) and names.fullmatch(name) is None:
            kept += [word, following] if not equals and _is_value(following) else [word]
    return kept


def _is_value(word: str) -> bool:
    """Check whether the word that follows a flag without `=` is that flag's value."""
    return not word.startswith("-") or _NEGATIVE.fullmatch(word) is not None


def strays(words: Sequence[str]) -> tuple[str, ...]:
    """Return the arguments that are neither flags nor flag values, which etcd rejects."""
    return tuple(
        word
        for index, word in enumerate(words)
        if not word.startswith("-") and (index == 0 or not words[index - 1].startswith("-") or "=" in words[index - 1])
    )


def of_variables(variables: Mapping[str, str]) -> dict[str, str]:
    """Convert `ETCD_*` environment variables to the corresponding flags. Empty variables are ignored."""
    return {
        name.removeprefix(VARIABLE_PREFIX).lower().replace("_", "-"): value
        for name, value in variables.items()
        if name.startswith(VARIABLE_PREFIX) and value
    }


def of_image(image: str) -> dict[str, str]:
    """Return the default flags set by the entrypoint script of a well-known image, such as Bitnami's."""
    return dict(_OF_BITNAMI) if re.search(r"bitnami\w*/", image) else {}


def of_yaml(content: bytes | str) -> dict[str, str]:
    """Parse an etcd `--config-file` into flags. Raises `ValueError` if it is not a valid configuration file."""
    settings = load_yaml(content)
    if not isinstance(settings, Mapping):
        raise ValueError("the file does not contain any etcd settings")
    flags: dict[str, str] = {}
    for name, value in settings.items():
        prefix = _TRANSPORTS.get(str(name))
        if prefix is not None and isinstance(value, Mapping):
            flags.update(
                {
                    f"{prefix}{inner}": _text(inner_value)
                    for inner, inner_value in value.items()
                    if inner_value is not None
                }
            )
        elif isinstance(value, str | int | float):
            flags[str(name)] = _text(value)
        elif isinstance(value, list) and name == "log-outputs":
            flags[name] = ",".join(map(_text, value))
    return flags


class SettingsFile(NamedTuple):
    """The settings read from etcd's `--config-file`. If the file is not valid YAML, `problem` describes the error and
    `settings` may be incomplete.
    """

    settings: dict[str, str]
    problem: str = ""


def of_file(content: bytes) -> SettingsFile:
    """Parse an etcd `--config-file`. If it is not valid YAML, fall back to reading simple `name: value` lines."""
    try:
        return SettingsFile(of_yaml(content))
    except ValueError as problem:
        return SettingsFile(dict(_SIMPLE_LINE.findall(content.decode("utf-8-sig", "replace"))), str(problem))


def _text(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)


def client_urls(flags: Mapping[str, str]) -> tuple[str, ...]:
    """Return a member's client URLs in the order in which a local client should try them.

    Specific listen addresses come before the advertised address, which a firewall may block. If etcd listens on all
    interfaces, the advertised address comes before 127.0.0.1, for which etcd's certificate may not be valid. Unix
    sockets normally come last.
    """
    listening = _urls(flags.get("listen-client-urls", "")) or [DEFAULT_CLIENT_URL]
    advertised = [url for url in _urls(flags.get("advertise-client-urls", "")) if _host(url) not in EVERYWHERE]
    sockets = [url for url in listening if url.startswith("unix")]
    everywhere = [url for url in listening if url not in sockets and _host(url) in EVERYWHERE]
    explicit = [url for url in listening if url not in sockets and url not in everywhere]
    loopback = [url for url in explicit if _host(url) in LOOPBACK]
    others = [url for url in explicit if url not in loopback]
    own = [_on_loopback(url) for url in everywhere]
    return tuple(dict.fromkeys([*loopback, *others, *advertised, *own, *sockets]))


def _urls(text: str) -> list[str]:
    return [url.rstrip("/") for part in text.split(",") if (url := part.strip())]


def _host(url: str) -> str:
    try:
        return urlsplit(url).hostname or ""
    except ValueError:
        return ""


def _on_loopback(url: str) -> str:
    scheme, _, rest = url.partition("://")
    _, colon, port = rest.rpartition(":")
    return f"{scheme}://127.0.0.1:{port}" if colon and port.isdigit() else f"{scheme}://127.0.0.1:2379"


def hosts_of_cluster(flags: Mapping[str, str]) -> frozenset[str]:
    """Return the hosts of all members that appear in the flags. The same credentials are valid for all of them."""
    peers = [part.partition("=")[2] for part in flags.get("initial-cluster", "").split(",")]
    return frozenset(host for url in [*peers, *client_urls(flags)] if (host := _host(url)))
