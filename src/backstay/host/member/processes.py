"""Determines whether an etcd process uses a given data directory. A host may run other etcd instances, which backstay
must not touch.
"""

import os
import posixpath
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path, PurePosixPath

from backstay.errors.suggest import READ_ONLY, suggest
from backstay.errors.unknown import Maybe, Unknown
from backstay.host import Host, Process
from backstay.host.discovery import HostFiles, etcd_flags
from backstay.runtime import file_status

_DELETED = " (deleted)"
_OUTSIDE_OF_MOUNT = PurePosixPath("/")
"""Linux reports this path for a container's open file if the file has been moved out of the container's volume."""
_LOCK_OF_DESCRIPTOR = -1
"""The placeholder that Linux reports instead of a PID as the holder of etcd's WAL locks. Only the database lock is
reported with etcd's real PID.
"""


class FileRole(StrEnum):
    """The role of a file that etcd has open."""

    DATABASE = "database"
    LOG = "write-ahead log"


@dataclass(frozen=True, slots=True)
class RemovedFile:
    """A file that was deleted, moved or replaced while etcd had it open. It is still accessible through `link`."""

    role: FileRole
    link: Path


def unknown_owner(process: Process, why: str) -> Unknown:
    """Return the `Unknown` result for a process that may or may not belong to the member."""
    return Unknown(
        what=f"whether process {process.pid} is part of this host's control plane",
        why=why,
        inspect_command=suggest(READ_ONLY, "ps -o pid,cgroup,args -ww -p {}", process.pid),
    )


def _working_directory_of(process: Process) -> str:
    return process.working_directory or process.variables.get("PWD", "")


def _settings_of(process: Process) -> Maybe[Mapping[str, str]]:
    settings = etcd_flags.of_variables(process.variables) | etcd_flags.of_words(process.arguments[1:])
    if file := settings.get("config-file"):
        files = HostFiles(process.container_root or Path("/"))
        try:
            return etcd_flags.of_yaml(files.read_bytes(posixpath.join(_working_directory_of(process), file)))
        except OSError, ValueError:
            return unknown_owner(process, f"its configuration file {file} cannot be read")
    return settings


def data_directory_of(process: Process) -> Maybe[str]:
    """Return the data directory of `process`, as set by its configuration file, flags or environment variables, or
    etcd's default.
    """
    settings = _settings_of(process)
    if isinstance(settings, Unknown):
        return settings
    default = f"{settings.get('name', etcd_flags.DEFAULT_NAME)}.etcd"
    directory = posixpath.join(_working_directory_of(process), settings.get("data-dir") or default)
    if not posixpath.isabs(directory):
        return unknown_owner(process, "its environment variables and working directory cannot be read")
    return posixpath.normpath(directory)


def has_data_directory(host: Host, process: Process, names: Sequence[str]) -> Maybe[bool]:
    """Check whether `process` uses the given data directory. `names` lists the directory's paths, with the host path last."""
    if not names:
        return unknown_owner(process, "the etcd data directory is unknown")
    ours = Path(names[-1])
    lock = host.lock_holder(ours / "member" / "snap" / "db")
    if lock is not None and process.pid in (lock.pid, *lock.waiting):
        return True
    named = data_directory_of(process)
    if isinstance(named, Unknown):
        return named
    if process.container_root is None and ours in (Path(named), host.path(named)):
        return True
    if named not in map(posixpath.normpath, names):
        return False
    if process.container_root is None and process.working_directory:
        return False  # The process runs on the host, where the container path refers to a different directory.
    if process.container_root is None:
        return unknown_owner(process, "the current user does not have permission to inspect its files")
    try:
        return ours.samefile(process.container_root / named.lstrip("/"))
    except OSError as problem:
        return unknown_owner(process, f"its data directory cannot be compared with {ours}: {problem.strerror}")


def removed_file(host: Host, process: Process, names: Sequence[str]) -> RemovedFile | None:
    """Return a database or WAL file that `process` has open but that will be missing when etcd restarts.

    Return None unless this is certain. For example, a startup script may have given the process a different data
    directory from the expected one, whose paths are in `names`.
    """
    if not names:
        return None
    files = host.open_files(process.pid)
    paths = {link: PurePosixPath(name.removesuffix(_DELETED)) for link, name in files.items()}
    roles = {link: _role_of(host, link, path) for link, path in paths.items()}
    directories = _directories_of_files(process, names)

    def is_removed(link: Path, role: FileRole) -> bool:
        if files[link].endswith(_DELETED) or paths[link] == _OUTSIDE_OF_MOUNT:
            return True
        directory = directories.get(role)
        return directory is not None and _is_elsewhere(link, directory / paths[link].name)

    # After receiving a snapshot from the leader, etcd briefly has both the old and the new database open.
    databases = [link for link, role in roles.items() if role is FileRole.DATABASE]
    if databases and all(is_removed(link, FileRole.DATABASE) for link in databases):
        return RemovedFile(FileRole.DATABASE, databases[0])
    # etcd keeps a WAL segment open for as long as it would be needed for a restart.
    segments = (link for link, role in roles.items() if role is FileRole.LOG)
    return next((RemovedFile(FileRole.LOG, link) for link in segments if is_removed(link, FileRole.LOG)), None)


def _role_of(host: Host, link: Path, path: PurePosixPath) -> FileRole | None:
    if path == _OUTSIDE_OF_MOUNT:
        lock = host.lock_holder(link)
        if lock is None:
            return None
        return FileRole.LOG if lock.pid == _LOCK_OF_DESCRIPTOR else FileRole.DATABASE
    if path.name == "db":
        return FileRole.DATABASE
    # etcd creates its first WAL segment in a temporary directory.
    return FileRole.LOG if path.suffix == ".wal" and path.parent.suffix != ".tmp" else None


def _directories_of_files(process: Process, names: Sequence[str]) -> dict[FileRole, Path | None]:
    """Return the directories in which `process` will look for its database and WAL, where these are known."""
    settings, named = _settings_of(process), data_directory_of(process)
    if isinstance(settings, Unknown) or isinstance(named, Unknown) or named not in map(posixpath.normpath, names):
        return {}
    data = Path(names[-1])
    log = Path(_working_directory_of(process), settings.get("wal-dir") or f"{named}/member/wal")
    if process.container_root is None:
        log = log if settings.get("wal-dir") else data / "member/wal"
        return {FileRole.DATABASE: data / "member/snap", FileRole.LOG: log if log.is_absolute() else None}
    # In a container, the WAL may be on a separate volume that is not visible under the host's data directory.
    return {
        FileRole.DATABASE: _without_links(data, ("member", "snap")),
        FileRole.LOG: _without_links(process.container_root, log.parts[1:]) if log.is_absolute() else None,
    }


def _without_links(directory: Path, parts: Sequence[str]) -> Path | None:
    """Join `parts` to `directory`. Return None if the path contains a symlink, because it would resolve differently
    inside a container.
    """
    for part in parts:
        directory /= part
        if os.path.islink(directory):
            return None
    return directory


def _is_elsewhere(link: Path, expected: Path) -> bool:
    try:
        return not (file_status.exists(expected) and expected.samefile(link))
    except OSError:
        return False  # The descriptor has since been closed, or permission was denied.
