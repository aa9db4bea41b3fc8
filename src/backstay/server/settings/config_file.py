"""Read etcd's configuration file, a YAML or JSON document in which most keys are flag names. It can also contain three
nested sections.

    name: infra1
    listen-client-urls: https://10.0.0.1:2379
    quota-backend-bytes: 4294967296
    watch-progress-notify-interval: 600000000000     # durations in this file are in nanoseconds
    client-transport-security:
      cert-file: server.crt
      client-cert-auth: true

Values must have the same types as in etcd, so a number in place of a string is an error. Unlike etcd, which silently
ignores unknown keys, backstay reports them.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from backstay import errors
from backstay.formats.go_yaml import load_yaml
from backstay.server.settings.flag_table import FLAGS, RENAMED
from backstay.server.settings.flag_types import FlagType, Given, Notice

_SECURITY_KEYS = {
    "cert-file": "cert-file",
    "key-file": "key-file",
    "client-cert-file": "client-cert-file",
    "client-key-file": "client-key-file",
    "client-cert-auth": "client-cert-auth",
    "trusted-ca-file": "trusted-ca-file",
    "auto-tls": "auto-tls",
    "allowed-cn": "cert-allowed-cn",
    "allowed-hostname": "cert-allowed-hostname",
    "skip-client-san-verification": "skip-client-san-verification",
}
_TABLES: dict[str, dict[str, str]] = {
    "client-transport-security": {
        key: f"client-{name}" if name.startswith("cert-allowed") else name
        for key, name in _SECURITY_KEYS.items()
        if not name.startswith("skip")
    },
    "peer-transport-security": {key: f"peer-{name}" for key, name in _SECURITY_KEYS.items()},
    "socket-options": {"reuse-port": "socket-reuse-port", "reuse-address": "socket-reuse-address"},
}
_LISTS = ("cipher-suites", "log-outputs", "client-cert-allowed-cn", "client-cert-allowed-hostname")
"""Settings that are written as lists in the configuration file. Other multi-valued settings are comma-separated strings."""
_NESTED = frozenset(name for table in _TABLES.values() for name in table.values())
"""Flags that must be set in a nested section of the configuration file. etcd ignores them at the top level."""


def read_settings(content: bytes, path: str) -> tuple[dict[str, Given], list[Notice]]:
    """Parse a configuration file, and return its settings in flag syntax together with any warnings. Raises
    `SettingInvalid` if the file is invalid.
    """
    try:
        document = load_yaml(content)
    except ValueError as problem:
        raise errors.SettingInvalid(f"`{path}` is not valid YAML", where=path, why=str(problem)) from None
    if document is None:
        document = {}
    if not isinstance(document, dict):
        raise errors.SettingInvalid(f"`{path}` must contain lines such as `name: value`", where=path)
    found: dict[str, Given] = {}
    notices: list[Notice] = []
    for key, name, value in _entries(document, path, notices):
        origin = f"{path}, {key}"
        if (text := _text(name, value, origin)) is not None:
            found[name] = Given(text, origin)
    return found, notices


def _entries(document: Mapping[Any, Any], path: str, notices: list[Notice]) -> Iterator[tuple[str, str, Any]]:
    """Yield (key in the file, flag name, value) for each recognised setting."""
    for key, value in document.items():
        table = _TABLES.get(key) if isinstance(key, str) else None
        if table is not None and value is not None:
            if not isinstance(value, dict):
                raise errors.SettingInvalid(
                    f"`{key}:` must be followed by indented lines such as `name: value`", where=f"{path}, {key}"
                )
            for inner, inner_value in value.items():
                if inner in table:
                    yield f"{key}.{inner}", table[inner], inner_value
                else:
                    notices.append(_unknown(path, f"{key}.{inner}"))
        elif key == "discovery-config":
            raise errors.SettingUnsupported(
                "`backstay serve` does not support discovery services",
                where=f"{path}, {key}",
                next_step=FLAGS["discovery-endpoints"].remark,
            )
        elif (name := RENAMED.get(key, key)) in FLAGS and name not in _NESTED:
            yield key, name, value
        elif table is None:
            notices.append(_unknown(path, key))


def _unknown(path: str, key: Any) -> Notice:
    return Notice("unrecognized key in the configuration file", fields={"path": path, "key": str(key)})


def _text(name: str, value: Any, origin: str) -> str | None:
    """Convert a YAML value to flag syntax, or return None if the value is null."""
    kind = FLAGS[name].kind if name in FLAGS else FlagType.WORDS
    wanted: str
    if value is None:
        return None
    if name in _LISTS:
        if isinstance(value, list) and all(isinstance(element, str) for element in value):
            return ",".join(value)
        wanted = "a list of strings"
    elif kind is FlagType.SWITCH:
        if isinstance(value, bool):
            return "true" if value else "false"
        wanted = "true or false"
    elif kind in (FlagType.NUMBER, FlagType.SIGNED, FlagType.DURATION):
        if isinstance(value, int) and not isinstance(value, bool):
            return f"{value}ns" if kind is FlagType.DURATION else str(value)
        wanted = "an integer number of nanoseconds" if kind is FlagType.DURATION else "an integer"
    else:
        if isinstance(value, str):
            return value
        wanted = "a string (enclose it in quotes)"
    raise errors.SettingInvalid(
        f"`{name}` has an invalid value: {value!r}"[:200], where=origin, why=f"it must be {wanted}"
    )
