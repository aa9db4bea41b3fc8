"""Probes for the disks that hold etcd's data: free space, mounts, file modes and owners, read errors and fsync latency."""

import contextlib
import errno
import os
import re
import stat
import tempfile
import time
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path

from backstay.doctor.facts import ClosedPath, Facts, PrivatePath
from backstay.host import Host
from backstay.host.accounts import groups_of, ids_of
from backstay.host.discovery import Installation, etcd_flags
from backstay.host.discovery.k0s_snap import is_of_k0s
from backstay.recover.host.intact_data import has_operating_system, unmounted_disk
from backstay.runtime import file_status

SYNC_ROUNDS = 100
SYNC_BYTES = 8192
SYNC_SECONDS = 10.0

_ACCESS_LIST = "system.posix_acl_access"
_OF_DISKS = frozenset({errno.EIO, errno.EUCLEAN, errno.EBADMSG, errno.ENXIO, errno.ESTALE})
_FORBIDS_WRITING = re.compile(
    r"^[ \t]*(?:ProtectSystem|ProtectHome|ReadOnlyPaths|ReadOnlyDirectories)=(?!no\b|false\b)\S+"
    r"|\S+:ro\b|--read-only\b|read_only: *true|readOnly(?:RootFilesystem)?: *true",
    re.MULTILINE,
)


def with_disks(facts: Facts, host: Host) -> Facts:
    """Add the facts about disks and files. Access problems are investigated only if etcd is not serving requests."""
    etcd, data_dir = facts.installation, facts.data_dir
    if data_dir is None:
        return replace(facts, private_paths=tuple(private_paths(etcd, None, host.root)))
    facts = replace(facts, data_disk=host.disk(data_dir))
    if etcd is None or facts.unreadable:
        return facts
    is_system = has_operating_system(data_dir)  # The ownership of an operating system disk must never be changed.
    facts = replace(
        facts,
        wal_disk=host.disk(etcd.wal_dir) if etcd.wal_dir is not None else None,
        unmounted=unmounted_disk(host, data_dir, etcd.wal_dir),
        is_system_disk=is_system and not facts.serves,
        private_paths=tuple(private_paths(etcd, None if is_system else data_dir, host.root)),
    )
    if facts.serves or is_system:
        return facts
    settings = (found for source in etcd.sources if (found := _FORBIDS_WRITING.search(_text(source))))
    return replace(
        facts,
        closed=tuple(closed_paths(host, etcd, data_dir)),
        is_log_mounted=etcd.wal_dir is not None and os.path.ismount(etcd.wal_dir),
        disk_error=next(_read_errors(data_dir, etcd.wal_dir), ""),
        forbids_writing=next((found[0].strip() for found in settings), ""),
    )


def private_paths(etcd: Installation | None, data_dir: Path | None, root: Path) -> Iterator[PrivatePath]:
    """Yield the modes of etcd's data files and private keys, which give access to all of the cluster's Secrets."""
    wanted: dict[Path, str] = {}
    if data_dir is not None:
        wanted = {data_dir / name: "directory" for name in (".", "member", "member/snap", "member/wal")}
        wanted[data_dir / "member/snap/db"] = "database"
    if etcd is not None:
        keys = (etcd.paths.get("key-file"), etcd.paths.get("peer-key-file"), etcd.credentials.key)
        wanted |= {Path(key): "private key" for key in keys if key}
    for path, what in wanted.items():
        with contextlib.suppress(OSError):
            status = path.stat()
            mode = stat.S_IMODE(status.st_mode)
            # Do not report k0s private keys that have mode 0640 and the root group, because k0s rewrites them that way
            # on every start.
            if not (etcd is not None and is_of_k0s(etcd) and (what, mode, status.st_gid) == ("private key", 0o640, 0)):
                yield PrivatePath(path, what, mode, is_shielded=_is_shielded(path, root))


def _is_shielded(path: Path, root: Path) -> bool:
    """Check whether `path` is effectively protected from other users. It is protected if its mode at most allows them
    to list it, or if they cannot traverse one of its parent directories below `root`.
    """
    harmful = stat.S_IWOTH if file_status.is_dir(path) else stat.S_IROTH | stat.S_IWOTH
    parents = (parent for parent in path.resolve().parents if root.resolve() in parent.parents)
    return not _rights_of_others(path) & harmful or any(not _rights_of_others(one) & stat.S_IXOTH for one in parents)


def _rights_of_others(path: Path) -> int:
    """Return the rwx permission bits that apply to users other than the owner and the root group."""
    status = path.stat()
    has_other_users = status.st_gid != 0 or _ACCESS_LIST in os.listxattr(path)
    return (status.st_mode | (status.st_mode >> 3 if has_other_users else 0)) & stat.S_IRWXO


def closed_paths(host: Host, etcd: Installation, data_dir: Path) -> Iterator[ClosedPath]:
    """Yield the data, WAL and certificate paths that the etcd user cannot access. This is inferred from owners and
    modes because `doctor` runs as a different user.
    """
    ids = ids_of(host.root, etcd.user, etcd.group) if etcd.user else None
    if ids is None or ids[0] == 0:
        return
    user, groups = ids[0], groups_of(host.root, etcd.user) | {ids[1]}

    def closed(paths: Iterable[Path], wanted: int) -> Iterator[ClosedPath]:
        for path in paths:
            with contextlib.suppress(OSError):
                status = path.lstat()
                needed = wanted | stat.S_IXUSR if stat.S_ISDIR(status.st_mode) else wanted
                shift = 0 if status.st_uid == user else 3 if status.st_gid in groups else 6
                is_plain = not stat.S_ISLNK(status.st_mode) and _ACCESS_LIST not in os.listxattr(path)
                if is_plain and (needed >> shift) & ~status.st_mode:
                    yield ClosedPath(path, status.st_uid, status.st_gid, stat.S_IMODE(status.st_mode))

    if not file_status.exists(data_dir):
        for parent in closed([next(filter(file_status.is_dir, data_dir.parents))], stat.S_IWUSR):
            yield parent._replace(path=data_dir, is_missing=True)
    tops = [top for top in (data_dir, etcd.wal_dir) if top is not None]
    keys = list(dict.fromkeys(etcd.paths[name] for name in etcd_flags.PATHS if name in etcd.paths and "file" in name))
    yield from closed(dict.fromkeys(path for top in tops for path in _tree(top)), stat.S_IRUSR | stat.S_IWUSR)
    yield from closed(keys, stat.S_IRUSR)
    # Parent directories on the host do not matter for a container, which has its own mounts.
    if etcd.manifest is None and not etcd.image:
        below = [*tops, *keys, *([etcd.working_directory / "file"] if etcd.working_directory else [])]
        parents = {parent for path in below for parent in path.parents if parent.is_relative_to(host.root)}
        yield from (found._replace(is_parent=True) for found in closed(sorted(parents - {*tops}), 0))


def sync_seconds(directory: Path) -> tuple[float, ...]:
    """Time up to `SYNC_ROUNDS` small writes with fsync to an anonymous temporary file, and return the sorted durations.
    The test stops early after `SYNC_SECONDS`. Raise `OSError` on failure.
    """
    seconds: list[float] = []
    deadline = time.monotonic() + SYNC_SECONDS
    with tempfile.TemporaryFile(prefix=".backstay-probe-", dir=directory) as file:
        while len(seconds) < SYNC_ROUNDS and (begun := time.monotonic()) < deadline:
            os.pwrite(file.fileno(), bytes(SYNC_BYTES), 0)
            os.fsync(file.fileno())
            seconds.append(time.monotonic() - begun)
    return tuple(sorted(seconds))


def _tree(top: Path) -> Iterator[Path]:
    """Yield a data or WAL directory and etcd's files in it. Other entries, such as `lost+found`, are skipped because
    etcd ignores them.
    """
    yield from (top, top / "member", *sorted(file_status.glob(top, "*.wal")))
    for folder, folders, files in os.walk(top / "member"):
        yield from (Path(folder) / name for name in sorted([*folders, *files]))


def _read_errors(*directories: Path | None) -> Iterator[str]:
    """Return the I/O errors that occur when reading the files in `directories`. Without this probe, a directory that
    cannot be listed would appear to be empty.
    """
    problems: list[OSError] = []
    for directory in filter(None, directories):
        for folder, _, names in os.walk(directory, onerror=problems.append):
            for path in (os.path.join(folder, name) for name in names):
                try:
                    with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW), "rb", buffering=0) as file:
                        file.read(1)
                except OSError as problem:
                    problems.append(OSError(problem.errno, problem.strerror, path))
    return (f"{problem.filename}: {problem.strerror}" for problem in problems if problem.errno in _OF_DISKS)


def _text(path: Path) -> str:
    with contextlib.suppress(OSError, ValueError):
        return path.read_text()
    return ""
