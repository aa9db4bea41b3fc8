"""Decides whether a process of etcd has a certain data directory. A host may run other etcds, which backstay must leave alone."""

from __future__ import annotations

import posixpath
from collections.abc import Sequence
from pathlib import Path

from backstay.errors.suggest import READ_ONLY, suggest
from backstay.errors.unknown import Maybe, Unknown
from backstay.host import Host, Process
from backstay.host.discovery import HostFiles, etcd_flags

_DELETED = " (deleted)"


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


def data_directory_of(process: Process) -> Maybe[str]:
    """The data directory as `process` names it: in its file of settings, its flags or its variables, or by etcd's default."""
    settings = etcd_flags.of_variables(process.variables) | etcd_flags.of_words(process.arguments[1:])
    working_directory = process.working_directory or process.variables.get("PWD", "")
    if file := settings.get("config-file"):
        files = HostFiles(process.container_root or Path("/"))
        try:
            settings = etcd_flags.of_yaml(files.read(posixpath.join(working_directory, file)))
        except (OSError, ValueError):
            return unknown_owner(process, f"its settings in {file} cannot be read")
    default = f"{settings.get('name', etcd_flags.DEFAULT_NAME)}.etcd"
    directory = posixpath.join(working_directory, settings.get("data-dir") or default)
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


def removed_database(host: Host, process: Process, names: Sequence[str]) -> Path | None:
    """A link to the database that `process` has open, if that file was deleted, or is no longer in the directory with `names`.

    None without proof: a start script may have given the process another directory than the one that we know. After a snapshot
    from the leader, etcd has the old and the new database open for a while.
    """
    files = host.open_files(process.pid)
    links = [link for link, name in files.items() if name.removesuffix(_DELETED).endswith("/snap/db")]
    if not links or not names:
        return None
    if all(files[link].endswith(_DELETED) for link in links):
        return links[0]
    named = data_directory_of(process)
    if isinstance(named, Unknown) or named not in map(posixpath.normpath, names):
        return None
    database = Path(names[-1], "member", "snap", "db")
    try:
        return None if database.exists() and any(map(database.samefile, links)) else links[0]
    except OSError:
        return None
