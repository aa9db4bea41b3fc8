"""Default paths and addresses for this machine, used unless an option, setting or environment variable overrides them.

`BACKSTAY_SANDBOX=DIRECTORY` replaces these defaults so that tests, the demo and the labs never touch a real
installation. In a sandbox, every user uses root's paths under that directory, and there is no default endpoint.

`BACKSTAY_HOST_ROOT` changes where backstay looks for the host's files, but not these defaults. A container that mounts
its host at /host keeps its own configuration and state.
"""

import os
from collections.abc import Mapping
from pathlib import Path

SANDBOX_VARIABLE = "BACKSTAY_SANDBOX"
SYSTEM_CONFIGURATION = Path("/etc/backstay/backstay.toml")
SYSTEM_STATE = "/var/lib/backstay"
"""The standard system paths on any host. For this machine, use `system_configuration` and `system_state` instead."""


def sandbox() -> Path | None:
    """Return the sandbox directory that replaces this machine's root, or None if no sandbox is in use.

    The setting is process-wide so that a caller with its own environment mapping cannot accidentally escape the
    sandbox.
    """
    directory = os.environ.get(SANDBOX_VARIABLE)
    return Path(directory) if directory else None


def root() -> Path:
    """Return this machine's root directory, or the sandbox directory if one is set."""
    return sandbox() or Path("/")


def system_configuration() -> Path:
    """Return the path of the system-wide backstay.toml."""
    return root() / SYSTEM_CONFIGURATION.relative_to("/")


def personal_configuration(environment: Mapping[str, str]) -> Path | None:
    """Return the path of the current user's backstay.toml, or None in a sandbox or if the path is unknown."""
    if sandbox():
        return None
    for base in (Path(environment.get("XDG_CONFIG_HOME", "")), Path(environment.get("HOME", ""), ".config")):
        if base.is_absolute():  # The XDG specification requires relative paths to be ignored.
            return base / "backstay" / SYSTEM_CONFIGURATION.name
    return None


def system_state() -> Path:
    """Return root's state directory, which the systemd units also use."""
    return root() / SYSTEM_STATE.lstrip("/")


def state_directory(environment: Mapping[str, str]) -> Path:
    """Return the current user's state directory, which contains this host's keys."""
    if sandbox() or os.geteuid() == 0:
        return system_state()
    base = environment.get("XDG_STATE_HOME") or Path(environment.get("HOME") or "/", ".local/state")
    return Path(base, "backstay")


def cache_directory(environment: Mapping[str, str]) -> Path | None:
    """Return the cache directory for remote repositories, or None if it cannot be determined."""
    base = environment.get("XDG_CACHE_HOME")
    if not base and not environment.get("HOME"):
        return None
    if sandbox():
        return root() / "var/cache/backstay"
    return Path(base or home(environment) / ".cache", "backstay")


def home(environment: Mapping[str, str]) -> Path:
    """Return the user's home directory, where other tools keep files such as the kubeconfig and SSH keys."""
    return Path(environment.get("HOME") or sandbox() or "~").expanduser()


def scratch_directory() -> Path:
    """Return the directory for large temporary files. /tmp is avoided because it is memory-backed on many systems."""
    return sandbox() or Path("/var/tmp")


def shared_memory() -> Path:
    """Return the directory for files that must not survive a reboot."""
    return sandbox() or Path("/dev/shm")


def default_endpoint() -> str | None:
    """Return etcdctl's default endpoint, or None in a sandbox."""
    return None if sandbox() else "127.0.0.1:2379"
