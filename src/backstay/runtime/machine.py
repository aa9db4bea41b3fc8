"""The defaults of this machine: what a command uses if no option, setting or variable of backstay names something else.

`BACKSTAY_SANDBOX=DIRECTORY` replaces all of them, so that tests, the demo and the labs never touch a real installation. In a
sandbox, every user has root's places below that directory, and there is no default endpoint.

`BACKSTAY_HOST_ROOT` moves only the host, on which etcd is installed. A container that sees its host at /host keeps its own
configuration and state.
"""

import os
from collections.abc import Mapping
from pathlib import Path

SANDBOX_VARIABLE = "BACKSTAY_SANDBOX"
SYSTEM_CONFIGURATION = Path("/etc/backstay/backstay.toml")
SYSTEM_STATE = "/var/lib/backstay"
"""These two are the paths on any host. For this machine, call `system_configuration` and `system_state`."""


def sandbox() -> Path | None:
    """The directory that stands for this machine; None on the real one.

    It holds for the whole process, so that a caller with its own set of variables cannot leave it by accident.
    """
    directory = os.environ.get(SANDBOX_VARIABLE)
    return Path(directory) if directory else None


def root() -> Path:
    """The root directory of this machine."""
    return sandbox() or Path("/")


def system_configuration() -> Path:
    """The backstay.toml that every user finds."""
    return root() / SYSTEM_CONFIGURATION.relative_to("/")


def personal_configuration(environment: Mapping[str, str]) -> Path | None:
    """The backstay.toml of this user; None without a home directory."""
    if sandbox():
        return None
    for base in (Path(environment.get("XDG_CONFIG_HOME", "")), Path(environment.get("HOME", ""), ".config")):
        if base.is_absolute():  # the XDG specification says that programs must ignore a relative path
            return base / "backstay" / SYSTEM_CONFIGURATION.name
    return None


def system_state() -> Path:
    """The state directory of root, and so of the units."""
    return root() / SYSTEM_STATE.lstrip("/")


def state_directory(environment: Mapping[str, str]) -> Path:
    """The state directory of this user, which has the keys of this host."""
    if sandbox() or os.geteuid() == 0:
        return system_state()
    base = environment.get("XDG_STATE_HOME") or Path(environment.get("HOME") or "/", ".local/state")
    return Path(base, "backstay")


def cache_directory(environment: Mapping[str, str]) -> Path | None:
    """The cache of remote repositories; None without a home directory."""
    base = environment.get("XDG_CACHE_HOME")
    if not base and not environment.get("HOME"):
        return None
    if sandbox():
        return root() / "var/cache/backstay"
    return Path(base or home(environment) / ".cache", "backstay")


def home(environment: Mapping[str, str]) -> Path:
    """The directory in which other programs keep this user's files, such as the kubeconfig and the keys of ssh."""
    return Path(environment.get("HOME") or sandbox() or "~").expanduser()


def scratch_directory() -> Path:
    """The directory for large temporary files. /tmp is in memory on many systems."""
    return sandbox() or Path("/var/tmp")


def shared_memory() -> Path:
    """The directory for files that must not survive a reboot."""
    return sandbox() or Path("/dev/shm")


def default_endpoint() -> str | None:
    """The address that etcdctl tries if nobody names one."""
    return None if sandbox() else "127.0.0.1:2379"
