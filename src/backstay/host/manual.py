"""Finds manually started etcd processes on this host, such as `backstay serve` in a terminal.

The settings of such an etcd exist only in its process, which has usually exited by the time a recovery needs them. Most
backups therefore save the command line as a JSON `ManualStart`, in one file per data directory.
"""

import hashlib
import json
import logging
import os
import pwd
import re
import shutil
from collections.abc import Iterator, Sequence
from pathlib import Path, PurePath, PurePosixPath
from typing import NamedTuple

from backstay.durable import LocalDisk, durable_file, make_directories
from backstay.durable.state_directory import StateDirectory
from backstay.errors import BackstayError
from backstay.host.discovery import Installation
from backstay.host.discovery.identity import with_own_addresses
from backstay.host.discovery.manual_start import FilesOfManualHost, ManualStart
from backstay.host.interface import Host, Process
from backstay.host.local import LocalHost
from backstay.runtime import file_status
from backstay.runtime.machine import SYSTEM_STATE
lazy from backstay.host.accounts import ids_of
lazy from backstay.host.discovery.client_address import with_working_address
lazy from backstay.runtime.small_files import read_small

_log = logging.getLogger(__name__)

_MOST_SAVED = 32
_VARIABLE = re.compile(r"ETCD_[A-Z0-9_]+")
_SECRET_NAME = re.compile(r"PASS|SECRET|CRED|_(PWD?|USER|AUTH|KEY|KEY_ID|TOKEN)$")
_HARMLESS_NAME = re.compile(r"ETCD_(INITIAL_CLUSTER_TOKEN|AUTH_TOKEN|(PEER_)?CLIENT_CERT_AUTH)")
"""Matches etcd settings whose names look like secrets but whose values are not secret."""
_LOGIN_IN_URL = re.compile(r"://[^/,]*@")


class ManualEtcd(NamedTuple):
    """A manually started etcd, with its start command and the backstay.toml files that have been used to back it up."""

    etcd: Installation
    start: ManualStart
    configurations: frozenset[str] = frozenset()
    saved_at: float = 0.0

    @property
    def data_directory(self) -> Path:
        """etcd's data directory, with symlinks resolved."""
        assert self.etcd.data_dir is not None
        return self.etcd.data_dir.resolve()


class ManualHost(LocalHost):
    """The host of a manually started etcd. backstay stores its journals for this host in the user's `state` directory,
    so root is not required.

    `neighbours` lists the data directories of the other known etcd instances. `former` lists the data directories that
    this etcd used previously. If etcd is restarted from a different working directory and appears to have lost its
    data, the data may be in one of those.
    """

    def __init__(
        self, root: Path, etcd: Installation, state: Path, neighbours: frozenset[Path], former: Sequence[Path]
    ) -> None:
        super().__init__(root)
        self.etcd = etcd
        self.files = FilesOfManualHost(root, etcd, neighbours)
        self.former = former
        self._state = state

    def path(self, absolute: str | PurePath) -> Path:
        path = PurePosixPath(absolute)
        if path.is_relative_to(SYSTEM_STATE):
            return self._state / path.relative_to(SYSTEM_STATE)
        return super().path(absolute)


def running_etcds(host: Host) -> list[ManualEtcd]:
    """Return the etcd processes that run outside containers. The caller must determine which of them belong to a systemd unit."""
    found = list(_read_processes(host))
    etcds = with_own_addresses([one.etcd for one in found])
    return [one._replace(etcd=with_working_address(etcd, host.root)) for one, etcd in zip(found, etcds, strict=True)]


def trusted_etcds(host: Host) -> list[ManualEtcd]:
    """Return the running etcd processes whose settings can be trusted.

    Another user's process is trusted only if that user owns its data directory, because a process can claim any
    directory.
    """

    def is_trusted(found: ManualEtcd) -> bool:
        if not found.start.user:
            return True
        ids = ids_of(Path("/"), found.start.user, "")
        try:
            return os.geteuid() == 0 and ids is not None and found.data_directory.stat().st_uid == ids[0]
        except OSError:
            return False

    return list(filter(is_trusted, running_etcds(host)))


def hidden_etcds(host: Host) -> list[Process]:
    """Return the etcd processes whose settings backstay cannot read, apart from the command line, even though it runs
    as root or as the same user.

    This happens when etcd has more Linux capabilities than backstay. Linux then hides the process's environment,
    working directory and open files.
    """
    own = (one for one in _etcd_processes(host) if os.geteuid() in (0, one.uid))
    return [process for process in own if not process.working_directory]


def saved_etcds(state: Path) -> Iterator[ManualEtcd]:
    """Yield the etcd instances recorded by `save_start`, most recently seen first."""
    for path in _saved_files(state):
        try:
            fields = json.loads(read_small(path))
            start = ManualStart(**{name: fields[name] for name in ManualStart._fields})
            configurations = frozenset(filter(os.path.isfile, fields["configurations"]))
            yield ManualEtcd(start.describe(), start, configurations, path.stat().st_mtime)
        except (OSError, ValueError, LookupError, TypeError, AttributeError) as problem:
            _log.info("cannot use %s: %r", path, problem)


def save_start(found: ManualEtcd, state: Path) -> None:
    """Record how a running etcd was started. Errors are only logged, because they must not cause the backup to fail."""
    directory = StateDirectory(state).manual_starts
    path = directory / f"{hashlib.sha256(bytes(found.data_directory)).hexdigest()[:16]}.json"
    content = json.dumps({**found.start._asdict(), "configurations": sorted(found.configurations)}).encode()
    try:
        if _saved_files(state)[:1] == [path] and path.read_bytes() == content:
            return
        make_directories(LocalDisk(), directory, 0o700)
        with durable_file(LocalDisk(), path, replaces=True) as file:
            file.write([content])
        for old in _saved_files(state)[_MOST_SAVED:]:
            old.unlink()
    except (OSError, BackstayError) as problem:
        _log.info("cannot record the etcd command line in %s: %s", path, problem)


def is_printable_setting(name: str, value: str) -> bool:
    """Check whether an environment variable is an `ETCD_` setting that is safe to save and print.

    etcd itself rarely reads secrets from its environment, but wrapper scripts and clients do.
    """
    if not _VARIABLE.fullmatch(name) or _LOGIN_IN_URL.search(value):
        return False
    return bool(_HARMLESS_NAME.fullmatch(name)) or not _SECRET_NAME.search(name)


def _saved_files(state: Path) -> list[Path]:
    try:
        return sorted(
            file_status.glob(StateDirectory(state).manual_starts, "*.json"), key=os.path.getmtime, reverse=True
        )
    except OSError:
        return []


def _etcd_processes(host: Host) -> Iterator[Process]:
    return (process for process in host.processes() if process.name == "etcd" and process.runs("etcd"))


def _read_processes(host: Host) -> Iterator[ManualEtcd]:
    for process in _etcd_processes(host):
        root = host.path(f"/proc/{process.pid}/root")
        try:
            if not os.path.lexists(root) or root.samefile(host.root):
                start = _start_of(process, host)
                yield ManualEtcd(start.describe(process.pid), start)
        except (OSError, ValueError) as problem:
            _log.info("cannot read the configuration of process %d: %s", process.pid, problem)


def _start_of(process: Process, host: Host) -> ManualStart:
    log = host.path(f"/proc/{process.pid}/fd/2")
    directory = process.working_directory or process.variables.get("PWD", "/")
    return ManualStart(
        arguments=_as_typed(process.arguments, process.variables.get("PATH", "")),
        variables={name: value for name, value in process.variables.items() if is_printable_setting(name, value)},
        working_directory=directory,
        user="" if process.uid == os.geteuid() else _user_name(process.uid),
        output=str(log.resolve()) if file_status.is_file(log) else "",
    )


def _as_typed(arguments: Sequence[str], search_path: str) -> tuple[str, ...]:
    """Return the command line as the user typed it. If it runs the `backstay` script on PATH, remove the interpreter
    that the kernel inserted before it.
    """
    script = shutil.which("backstay", path=search_path)
    if script is not None and script in arguments[1:2]:
        return ("backstay", *arguments[2:])
    return tuple(arguments)


def _user_name(uid: int) -> str:
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return str(uid)
