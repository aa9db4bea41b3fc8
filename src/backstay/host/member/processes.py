"""Decides whether a process of etcd has a certain data directory. A host may run other etcds, which backstay must leave alone."""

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
"""The name that Linux shows for an open file after somebody has moved it out of the volume of a container."""
_LOCK_OF_DESCRIPTOR = -1
"""The holder that Linux shows for the locks on etcd's log. The lock on the database has the id of the process."""


class FileRole(StrEnum):
    """What an open file is to etcd."""

    DATABASE = "database"
    LOG = "write-ahead log"


@dataclass(frozen=True, slots=True)
class RemovedFile:
    """A file that somebody has deleted, moved or replaced while etcd has it open. `link` still leads to it."""

    role: FileRole
    link: Path


def unknown_owner(process: Process, why: str) -> Unknown:
    """The answer for a process that may or may not be the member's."""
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
    """The data directory as `process` names it: in its file of settings, its flags or its variables, or by etcd's default."""
    settings = _settings_of(process)
    if isinstance(settings, Unknown):
        return settings
    default = f"{settings.get('name', etcd_flags.DEFAULT_NAME)}.etcd"
    directory = posixpath.join(_working_directory_of(process), settings.get("data-dir") or default)
    if not posixpath.isabs(directory):
        return unknown_owner(process, "its environment variables and working directory cannot be read")
    return posixpath.normpath(directory)


def has_data_directory(host: Host, process: Process, names: Sequence[str]) -> Maybe[bool]:
    """Whether `process` uses the directory with these `names`, of which the last one is the path on the host."""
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
        return False  # it runs on the host, where the path of our container means another directory
    if process.container_root is None:
        return unknown_owner(process, "the current user does not have permission to inspect its files")
    try:
        return ours.samefile(process.container_root / named.lstrip("/"))
    except OSError as problem:
        return unknown_owner(process, f"its data directory cannot be compared with {ours}: {problem.strerror}")


def removed_file(host: Host, process: Process, names: Sequence[str]) -> RemovedFile | None:
    """The database or a segment of the log, if `process` has it open but will not find it at its next start.

    None without proof: a start script may have given the process another directory than the one with `names`.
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

    # After a snapshot from the leader, etcd has the old and the new database open for a while.
    databases = [link for link, role in roles.items() if role is FileRole.DATABASE]
    if databases and all(is_removed(link, FileRole.DATABASE) for link in databases):
        return RemovedFile(FileRole.DATABASE, databases[0])
    # etcd keeps a segment open for as long as a start needs it.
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
    # etcd writes its very first segment in a temporary directory.
    return FileRole.LOG if path.suffix == ".wal" and path.parent.suffix != ".tmp" else None


def _directories_of_files(process: Process, names: Sequence[str]) -> dict[FileRole, Path | None]:
    """Where `process` will look for its database and for its log, as far as that is known."""
    settings, named = _settings_of(process), data_directory_of(process)
    if isinstance(settings, Unknown) or isinstance(named, Unknown) or named not in map(posixpath.normpath, names):
        return {}
    data = Path(names[-1])
    log = Path(_working_directory_of(process), settings.get("wal-dir") or f"{named}/member/wal")
    if process.container_root is None:
        log = log if settings.get("wal-dir") else data / "member/wal"
        return {FileRole.DATABASE: data / "member/snap", FileRole.LOG: log if log.is_absolute() else None}
    # In a container, the log may be on a volume of its own, which the host's data directory does not show.
    return {
        FileRole.DATABASE: _without_links(data, ("member", "snap")),
        FileRole.LOG: _without_links(process.container_root, log.parts[1:]) if log.is_absolute() else None,
    }


def _without_links(directory: Path, parts: Sequence[str]) -> Path | None:
    """The path below `directory`; None if it has a symbolic link, whose target means another place in a container."""
    for part in parts:
        directory /= part
        if os.path.islink(directory):
            return None
    return directory


def _is_elsewhere(link: Path, expected: Path) -> bool:
    try:
        return not (file_status.exists(expected) and expected.samefile(link))
    except OSError:
        return False  # the descriptor was closed in the meantime, or this user may not look
