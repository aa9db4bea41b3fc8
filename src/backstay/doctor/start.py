"""Gathers the facts that decide whether this host's etcd starts.

Called by `gather`; changes nothing. etcd and doctor may run as different users. So this module does not try to open etcd's files,
but finds out from their owners and modes whether etcd's user can open them.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from pathlib import Path

from backstay.cluster.etcd_binary import find_etcd
from backstay.doctor import cgroup_drivers, data_history, disk_errors, log_tail, mounts, protections
from backstay.doctor.start_facts import ClosedPath, StartFacts
from backstay.errors import BackstayError
from backstay.host import Host
from backstay.host.accounts import groups_of, ids_of
from backstay.host.control_plane import KUBELET
from backstay.host.discovery import Installation
from backstay.recover.bootstrap.old_cluster import FIRST_REVISION, stored
from backstay.recover.bootstrap.survivors import NO_LOG, end_of_log

KUBELET_LINES = 300
_READ = (
    "config-file",
    "cert-file",
    "key-file",
    "trusted-ca-file",
    "peer-cert-file",
    "peer-key-file",
    "peer-trusted-ca-file",
)
"""Flags for files that etcd only reads."""
_ELF = b"\x7fELF"
_PROCESSORS = {3: "i686", 21: "ppc64le", 22: "s390x", 40: "armv7l", 62: "x86_64", 183: "aarch64", 243: "riscv64"}
"""Processors by their number in the header of an ELF file."""
_ALSO_RUN_BY = {"i686": "x86_64", "armv7l": "aarch64"}
"""Processors that also run the programs of an older one, such as a Raspberry Pi with a 64-bit kernel and 32-bit programs."""
_DOWNLOADS = (b"<", b"Not ", b"\x1f\x8b", b"PK")
"""The first bytes of web pages and archives, which somebody has saved in place of the program."""
_ACCESS_LIST = "system.posix_acl_access"


def look(
    host: Host,
    installation: Installation,
    data_dir: Path,
    *,
    serves: bool,
    is_split: bool = False,
    upgrade_to: str = "",
) -> StartFacts:
    """Gather the facts. If etcd `serves`, only its data is examined, and its log if a member has lost the others (`is_split`)."""
    release = release_of(installation)
    log_dir = installation.wal_dir or data_dir / "member" / "wal"
    if serves:
        found = data_history.whole(data_dir, log_dir) if upgrade_to else data_history.of_running(data_dir)
        wrong = cgroup_drivers.wrong_settings(host) if installation.manifest is not None else None
        return StartFacts(
            release=release,
            user=installation.user,
            history=found,
            upgrade_to=upgrade_to,
            container_settings=wrong,
            last_words=log_tail.read(host, installation) if wrong is not None or is_split else None,
            unmounted=mounts.unmounted(host, data_dir),
        )
    own = end_of_log(log_dir)
    return StartFacts(
        release=release,
        machine=os.uname().machine,
        user=installation.user,
        owner=_owner_for_chown(host, installation),
        last_words=log_tail.read(host, installation),
        closed=tuple(_closed(host, installation, data_dir)),
        addresses=host.addresses(),
        lock=host.lock_holder(data_dir / "member" / "snap" / "db"),
        history=data_history.whole(data_dir, log_dir),
        own=own.owner,
        is_log_empty=bool(own.owner.node_id)
        and own.last == NO_LOG.last
        and stored(data_dir).revision <= FIRST_REVISION,
        is_log_mounted=installation.wal_dir is not None and not own.owner.node_id and os.path.ismount(log_dir),
        other_log=data_history.other_log(data_dir, log_dir, own),
        upgrade_to=upgrade_to,
        program_problem=_why_not_started(host, installation),
        has_no_container=log_tail.lacks_container(host, installation),
        kubelet_lines=host.journal(KUBELET)[-KUBELET_LINES:] if installation.manifest is not None else (),
        container_settings=cgroup_drivers.wrong_settings(host) if installation.manifest is not None else None,
        is_other_disk=holds_system(data_dir),
        changed=_last_change(installation, data_dir),
        forbids_writing=protections.forbids_writing(installation),
        unmounted=mounts.unmounted(host, data_dir),
        disk_error=disk_errors.first_error((data_dir, log_dir)) if not holds_system(data_dir) else "",
    )


def _last_change(installation: Installation, data_dir: Path) -> datetime | None:
    """When somebody last changed a file with settings, a certificate, the program, or the owner of the data directory.

    None if unknown. Docker writes to the settings of a container whenever the container ends, so their time is meaningless.
    """
    if installation.container:
        return None
    program = [installation.program] if installation.program is not None else []
    drop_ins = {file.parent for file in installation.sources if file.parent.suffix == ".d"}
    times = []
    for path in {*installation.sources, *drop_ins, *installation.paths.values(), *program, data_dir}:
        try:
            times.append(path.stat().st_ctime)
        except OSError:
            continue  # missing files are reported by other checks
    return datetime.fromtimestamp(max(times), UTC) if times else None


def holds_system(directory: Path) -> bool:
    """Whether `directory` has an operating system. Its owners and modes must never change."""
    return all((directory / name).is_dir() for name in ("bin", "etc", "usr"))


def _why_not_started(host: Host, installation: Installation) -> str:
    """Why systemd cannot run the unit's command, "" if it can."""
    directory = installation.working_directory
    if directory is not None and not directory.is_dir():
        return f"WorkingDirectory={directory} does not exist"
    if installation.unit and installation.user and ids_of(host.root, installation.user, installation.group) is None:
        is_group = ids_of(host.root, installation.user) is not None
        missing = f"Group={installation.group}" if is_group else f"User={installation.user}"
        return f"{missing} does not exist on this host"
    return why_not_run(installation.program) if installation.program is not None else ""


def why_not_run(program: Path) -> str:
    """The reason why the system cannot execute `program`, "" if it can."""
    try:
        with program.open("rb") as file:
            head = file.read(20)
    except OSError as problem:
        return f"{problem.strerror}"
    if not os.access(program, os.X_OK):
        is_noexec = os.statvfs(program).f_flag & getattr(os, "ST_NOEXEC", 0)
        return "its file system is mounted with noexec" if is_noexec else "it is not executable"
    if head.startswith(_DOWNLOADS):
        return "it is an archive or a web page, and not a program"
    made_for = _PROCESSORS.get(int.from_bytes(head[18:20], "little")) if head.startswith(_ELF) else None
    own = os.uname().machine
    if made_for is not None and own not in (made_for, _ALSO_RUN_BY.get(made_for)):
        return f"it is made for {made_for}, and this host is {own}"
    return ""


def release_of(installation: Installation) -> str:
    """The release from the name of the image, else from the program itself; "" if unknown.

    A script is not run, because it may start etcd.
    """
    if installation.version or installation.program is None or not _is_binary(installation.program):
        return installation.version
    try:
        program = find_etcd(installation.program, "")
    except BackstayError:
        return ""
    return program.version if program is not None and not program.is_backstay else ""


def _is_binary(program: Path) -> bool:
    try:
        with program.open("rb") as file:
            return file.read(4) == _ELF
    except OSError:
        return False


def _owner_for_chown(host: Host, installation: Installation) -> str:
    """The argument for chown: `USER:GROUP`. For `USER:` without a group, chown uses the login group of the user."""
    if not installation.user.isdigit():
        return f"{installation.user}:{installation.group}"
    user, group = ids_of(host.root, installation.user, installation.group) or (0, 0)
    return f"{user}:{group}"


def _closed(host: Host, installation: Installation, data_dir: Path) -> Iterator[ClosedPath]:
    """Data, logs and certificates that etcd's user cannot open. Yields only the first such file of a directory tree."""
    ids = ids_of(host.root, installation.user, installation.group) if installation.user else None
    if ids is None or ids[0] == 0:
        return
    user, groups = ids[0], groups_of(host.root, installation.user) | {ids[1]}
    if not data_dir.exists():  # etcd must create it
        parent = next(ancestor for ancestor in data_dir.parents if ancestor.is_dir())
        for found in _unusable([parent], data_dir, user, groups, stat.S_IWUSR):
            yield found._replace(is_missing=True)
    tops = [
        candidate
        for candidate in (data_dir, installation.wal_dir)
        if candidate is not None and not holds_system(candidate)
    ]
    for top in tops:
        yield from _first(_unusable(_tree(top), top, user, groups, stat.S_IRUSR | stat.S_IWUSR))
    keys = list(dict.fromkeys(installation.paths[name] for name in _READ if name in installation.paths))
    for key in keys:
        yield from _first(_unusable([key], key, user, groups, stat.S_IRUSR))
    if installation.manifest is None and not installation.image:  # a container mounts the parent directories itself
        directory = installation.working_directory
        folders = {ancestor for path in (*tops, *keys) for ancestor in path.parents} | (
            {directory, *directory.parents} if directory else set()
        )
        inside = sorted(folder for folder in folders if folder.is_relative_to(host.root))
        for found in _unusable(inside, None, user, groups, 0):
            yield found._replace(is_parent=True)


def _tree(top: Path) -> Iterator[Path]:
    """A directory of data or of the log, and etcd's files in it. etcd ignores others, such as `lost+found`."""
    yield from (top, top / "member", *sorted(top.glob("*.wal")))
    for folder, folders, files in os.walk(top / "member"):
        yield from (Path(folder) / name for name in sorted([*folders, *files]))


def _unusable(
    paths: Iterable[Path], top: Path | None, user: int, groups: frozenset[int], wanted: int
) -> Iterator[ClosedPath]:
    for path in paths:
        try:
            status = path.lstat()
            if stat.S_ISLNK(status.st_mode) or _ACCESS_LIST in os.listxattr(path):
                continue
        except OSError:
            continue
        needed = wanted | stat.S_IXUSR if stat.S_ISDIR(status.st_mode) else wanted
        shift = 0 if status.st_uid == user else 3 if status.st_gid in groups else 6
        if (needed >> shift) & ~status.st_mode:
            yield ClosedPath(path, _owner(status), top or path)


def _owner(status: os.stat_result) -> str:
    return "root" if status.st_uid == 0 else str(status.st_uid)


def _first(found: Iterator[ClosedPath]) -> Iterator[ClosedPath]:
    if (first := next(found, None)) is not None:
        yield first
