"""Decides whether a process of etcd has a certain data directory. A host may run other etcds, which backstay must leave alone."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from backstay.errors.suggest import READ_ONLY, suggest
from backstay.errors.unknown import Maybe, Unknown
from backstay.host import Host, Process
from backstay.host.discovery import HostFiles, etcd_flags

_DELETED = " (deleted)"


@dataclass(frozen=True, slots=True)
class RemovedFile:
    """A file that somebody has deleted, moved or replaced while etcd has it open. `link` still leads to it."""

    role: str
    link: Path


def runs_program(process: Process, program: str) -> bool:
    """Whether `process` runs `program` for this host, and not in a user's pod or in a lab."""
    return not process.is_workload and program in (process.name, posixpath.basename(process.arguments[0]))


def unknown_owner(process: Process, why: str) -> Unknown:
    """The answer for a process that may or may not be the member's."""
    return Unknown(
        what=f"whether process {process.pid} belongs to the control plane of this host",
        why=why,
        look=suggest(READ_ONLY, "ps -o pid,cgroup,args -ww -p {}", process.pid),
    )


def _working_directory_of(process: Process) -> str:
    return process.working_directory or process.variables.get("PWD", "")


def _settings_of(process: Process) -> Maybe[Mapping[str, str]]:
    settings = etcd_flags.of_variables(process.variables) | etcd_flags.of_words(process.arguments[1:])
    if file := settings.get("config-file"):
        files = HostFiles(process.container_root or Path("/"))
        try:
            return etcd_flags.of_yaml(files.read(posixpath.join(_working_directory_of(process), file)))
        except (OSError, ValueError):
            return unknown_owner(process, f"its settings in {file} cannot be read")
    return settings


def data_directory_of(process: Process) -> Maybe[str]:
    """The data directory as `process` names it: in its file of settings, its flags or its variables, or by etcd's default."""
    settings = _settings_of(process)
    if isinstance(settings, Unknown):
        return settings
    default = f"{settings.get('name', etcd_flags.DEFAULT_NAME)}.etcd"
    directory = posixpath.join(_working_directory_of(process), settings.get("data-dir") or default)
    if not posixpath.isabs(directory):
        return unknown_owner(process, "its variables and its working directory cannot be read")
    return posixpath.normpath(directory)


def has_data_directory(host: Host, process: Process, names: Sequence[str]) -> Maybe[bool]:
    """Whether `process` uses the directory with these `names`, of which the last one is the path on the host."""
    if not names:
        return unknown_owner(process, "etcd's data directory is not known")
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
        return unknown_owner(process, "this user may not see its files")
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
    # After a snapshot from the leader, etcd has the old and the new database open for a while.
    databases = [link for link, path in paths.items() if path.name == "db"]
    # etcd keeps a segment open for as long as a start needs it. It writes its very first one in a temporary directory.
    segments = [link for link, path in paths.items() if path.suffix == ".wal" and path.parent.suffix != ".tmp"]
    database_directory, log_directory = _directories_of_files(process, names)
    for role, links, directory in (
        ("database", databases, database_directory),
        *(("write-ahead log", [segment], log_directory) for segment in segments),
    ):
        if links and all(
            files[link].endswith(_DELETED)
            or (directory is not None and _is_elsewhere(link, directory / paths[link].name))
            for link in links
        ):
            return RemovedFile(role, links[0])
    return None


def _directories_of_files(process: Process, names: Sequence[str]) -> tuple[Path | None, Path | None]:
    """Where `process` will look for its database and for its log; None if that is not known."""
    settings, named = _settings_of(process), data_directory_of(process)
    if isinstance(settings, Unknown) or isinstance(named, Unknown) or named not in map(posixpath.normpath, names):
        return None, None
    member = Path(names[-1], "member")
    if not settings.get("wal-dir") and process.container_root is None:
        return member / "snap", member / "wal"
    # In a container, the log may be on a volume of its own, which the host's data directory does not show.
    log = posixpath.join(_working_directory_of(process), settings.get("wal-dir") or f"{named}/member/wal")
    return member / "snap", (process.container_root or Path("/")) / log.lstrip("/") if posixpath.isabs(log) else None


def _is_elsewhere(link: Path, expected: Path) -> bool:
    try:
        return not (expected.exists() and expected.samefile(link))
    except OSError:
        return False  # the descriptor was closed in the meantime, or this user may not look
