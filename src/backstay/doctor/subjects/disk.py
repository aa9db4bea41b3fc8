"""Checks of the disks that hold etcd's data: mounts, free space, I/O errors, fsync latency, and file permissions and ownership."""

import re
from collections.abc import Iterator
from dataclasses import replace

from backstay.doctor import service
from backstay.doctor.chain import Link, Role
from backstay.doctor.facts import ClosedPath, Facts
from backstay.doctor.repairs.steps import MakeDirectory, Repair, SetAccess, Step
from backstay.doctor.rule import Advice, Decision, check, manual, rule
from backstay.doctor.vitals.history import forecast
from backstay.durable.room import SCRATCH_PER_BYTE
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import READ_ONLY, Command, suggest
from backstay.errors.unknown import known
from backstay.findings.doctor_storage import (
    BACKUP_DISK_LOW,
    CHECKS_UNFINISHED,
    CLOSED_TO_ETCD,
    DISK_FAILING,
    DISK_FULL,
    DISK_LOW,
    DISK_READ_ONLY,
    DISK_UNMOUNTED,
    FILE_SYSTEM_UNSUITABLE,
    INODES_GONE,
    INODES_LOW,
    LOG_DIRECTORY_MOUNTED,
    MODE_REFUSED,
    MODE_TOO_OPEN,
    MOUNT_BLOCKS,
    MOUNT_SILENT,
    OTHER_DISK,
    SPACE_REFUSED,
    SYNC_CRITICAL,
    SYNC_SLOW,
    WRITE_FORBIDDEN,
)
from backstay.host import DiskSpace
from backstay.host.accounts import ids_of
from backstay.host.discovery import HostFiles
from backstay.host.silent_mounts import ANSWER_SECONDS
from backstay.runtime import file_status
from backstay.text.plural import counted
from backstay.text.values import size_text

FULL_BYTES = 64 << 20
"""The free space below which a disk is considered full. etcd preallocates WAL segments of 64,000,000 bytes and exits if
there is no space for the next one.
"""
LOW_SHARE = 0.10
EVICTION_MARGIN_SHARE = 0.03
"""The minimum margin between the low disk space warning and the kubelet's eviction threshold, as a fraction of the disk size."""
INODES_LOW_SHARE = 0.05
FEWEST_INODES = 16
"""The number of free inodes below which a disk is considered full. etcd creates few files, but exits if it cannot create one."""
SLOW_SYNC_SECONDS = 0.010
CRITICAL_SYNC_SECONDS = 0.100


_SERVER = re.compile(r"(?://)?(?:\[([\da-f:]+)\]|(\w[\w.-]*)):?/", re.ASCII)
"""Matches the server name in the source of an NFS or SMB mount."""
_DENIED = re.compile(r"(/[^\s:\"]+): permission denied")
_KERNEL_ERRORS = suggest(READ_ONLY, "sudo dmesg -T | grep -i -e error -e corrupt -e read-only | tail -20")


@check("mounts", "unresponsive or unmounted file systems")
def mounts(facts: Facts) -> Iterator[Finding]:
    """Report each mount that is unresponsive, missing or unsuitable for etcd."""
    for mount in facts.silent_mounts:
        kind = MOUNT_BLOCKS if facts.blocked is not None else MOUNT_SILENT
        yield kind.at(str(mount.place), f"{mount.source} ({mount.kind}) did not respond within {ANSWER_SECONDS:.0f} s")
    if facts.blocked is not None and not facts.silent_mounts:
        yield CHECKS_UNFINISHED.at(facts.blocked.what, facts.blocked.why)
    if facts.unmounted is not None:
        yield DISK_UNMOUNTED.at(
            str(facts.unmounted), "a disk is configured to be mounted here at boot, but is not currently mounted"
        )
    if facts.is_log_mounted and facts.has_no_data:
        yield LOG_DIRECTORY_MOUNTED.at(facts.flags.get("wal-dir", ""), "this directory is a mount point")
    if facts.is_system_disk:
        yield OTHER_DISK.at(str(facts.data_dir), "it contains bin, etc and usr directories")


@check("space", "free space and inodes on the data and backup disks")
def space(facts: Facts) -> Iterator[Finding]:
    """Check etcd's disks for free space and inodes, and backup disks for space."""
    if facts.disk_error:
        yield DISK_FAILING.at(f"data directory {facts.data_dir}", facts.disk_error)
    for disk in facts.disks:
        subject = f"data directory {facts.data_dir}" if disk == facts.data_disk else "write-ahead log"
        if disk.is_read_only:
            yield DISK_READ_ONLY.at(subject, f"{disk.mount_point} ({disk.file_system}) is read-only")
        if (trend := _forecast(disk, facts)) or disk.available < _low_bytes(disk, facts):
            left = f"{size_text(disk.available)} of {size_text(disk.total)} free on {disk.mount_point}"
            if disk.eviction_limit and disk.available >= FULL_BYTES:
                left += f"; the kubelet evicts pods below {size_text(disk.eviction_limit)}"
                if (needed := _backup_bytes(facts)) > EVICTION_MARGIN_SHARE * disk.total:
                    left += f", and a backup may temporarily use {size_text(needed)}"
            yield (DISK_FULL if disk.available < FULL_BYTES else DISK_LOW).at(
                subject, "; ".join(filter(None, (left, trend)))
            )
        if disk.inodes_total and disk.inodes_available < max(FEWEST_INODES, INODES_LOW_SHARE * disk.inodes_total):
            left = f"{disk.inodes_available} of {disk.inodes_total} inodes free on {disk.mount_point}"
            yield (INODES_GONE if disk.inodes_available < FEWEST_INODES else INODES_LOW).at(subject, left)
    for backups in known(facts.backups):
        if backups.files and backups.disk is not None and backups.disk.available < 2 * backups.files[0].size:
            left = (
                f"{size_text(backups.disk.available)} free on the disk; the latest backup is "
                f"{size_text(backups.files[0].size)}"
            )
            yield BACKUP_DISK_LOW.at(f"backups in {backups.directory}", left)


@check("sync-latency", "fsync latency of the data disk (only with --probe)")
def sync_latency(facts: Facts) -> Iterator[Finding]:
    """Report a slow disk based on the 99th percentile of the measured fsync latency."""
    seconds = known(facts.sync_seconds)
    if seconds and (slow := seconds[int(len(seconds) * 0.99)]) >= SLOW_SYNC_SECONDS:
        evidence = f"99th-percentile fsync latency was {slow * 1000:.1f} ms over {len(seconds)} test writes"
        yield (SYNC_CRITICAL if slow >= CRITICAL_SYNC_SECONDS else SYNC_SLOW).at("data disk", evidence)


@check("permissions", "permissions of the data and private keys")
def permissions(facts: Facts) -> Iterator[Finding]:
    """Report data and private keys whose permissions grant access to other users. If those users cannot actually reach
    the contents, the finding has only the severity `NOTE`.
    """
    for private in facts.private_paths:
        if private.mode & 0o077:
            evidence = f"mode is {private.mode:04o}, should be {private.mode & 0o700:04o}"
            found = MODE_TOO_OPEN.at(f"{private.what} {private.path}", evidence)
            if private.is_shielded:
                found = replace(
                    found,
                    severity=Severity.NOTE,
                    evidence=f"{evidence}; other users cannot currently access the contents",
                )
            yield found


@check("owners", "files that the etcd user cannot open")
def owners(facts: Facts) -> Iterator[Finding]:
    """Report the files that the etcd user cannot open, combined into one finding."""
    if facts.closed and facts.installation is not None:
        first, more = facts.closed[0], len(facts.closed) - 1
        evidence = f"owned by {first.uid or 'root'}, but etcd runs as {facts.installation.user}"
        yield CLOSED_TO_ETCD.at(
            str(first.path), evidence + (f"; this also affects {counted(more, 'other file')}" if more else "")
        )


def is_full(facts: Facts) -> bool:
    """Check whether any of etcd's disks is out of space or inodes. Also return true if the disks are unknown."""
    return not facts.disks or any(
        disk.available < FULL_BYTES or (disk.inodes_total and disk.inodes_available < FEWEST_INODES)
        for disk in facts.disks
    )


def close_modes(facts: Facts) -> Repair:
    """Return a repair that restricts access to the etcd data and private keys to their owner."""
    too_open = (private for private in facts.private_paths if private.mode & 0o077)
    steps = tuple(SetAccess.mode(private.path, private.mode, private.mode & 0o700) for private in too_open)
    return Repair(
        "restrict the permissions on the etcd data and private keys so that only the owner can access them",
        steps,
        is_safe=True,
    )


def largest_directories(facts: Facts) -> Command:
    """Return a command that lists the largest directories on the etcd disk with the least free space."""
    full = min(facts.disks, key=lambda disk: disk.available, default=None)
    return suggest(READ_ONLY, "sudo du -xh -d 3 {} | sort -h | tail -20", _mount_point(full))


def _low_bytes(disk: DiskSpace, facts: Facts) -> float:
    """Return the number of free bytes below which a disk is reported as low on space.

    A backup can take the disk below the kubelet's eviction threshold, so the limit includes a margin that warns the
    operator before this can happen.
    """
    margin = max(EVICTION_MARGIN_SHARE * disk.total, _backup_bytes(facts) if disk.eviction_limit else 0)
    return max(FULL_BYTES, LOW_SHARE * disk.total, disk.eviction_limit + margin)


def _backup_bytes(facts: Facts) -> int:
    statuses = facts.live.statuses if facts.live is not None else ()
    return SCRATCH_PER_BYTE * max((status.database_size_bytes for _, status in statuses), default=0)


def _forecast(disk: DiskSpace, facts: Facts) -> str:
    samples = (sample for sample in (*facts.samples, facts.sample) if disk.mount_point in sample.free_bytes)
    return forecast([(sample.time, sample.free_bytes[disk.mount_point] - FULL_BYTES) for sample in samples])


def _most_files(facts: Facts) -> Command:
    full = min(
        (disk for disk in facts.disks if disk.inodes_total), key=lambda disk: disk.inodes_available, default=None
    )
    return suggest(READ_ONLY, "sudo du --inodes -x -d 3 {} | sort -n | tail -20", _mount_point(full))


def _file_system(facts: Facts) -> Command:
    return suggest(READ_ONLY, "findmnt -o {} -T {}", "TARGET,SOURCE,FSTYPE,AVAIL,OPTIONS", facts.data_dir or "/")


def _server_of_mount(facts: Facts) -> Command:
    """Return a command that pings the server of an unresponsive mount, or that prints /proc/mounts if the server is
    unknown. Tools that access the mount are avoided because they would also hang.
    """
    server = _SERVER.match(facts.silent_mounts[0].source) if facts.silent_mounts else None
    return (
        suggest(READ_ONLY, "ping -c 3 {}", server[1] or server[2]) if server else suggest(READ_ONLY, "cat /proc/mounts")
    )


def _role_of_slow_disk(facts: Facts, proof: Finding) -> Role:
    """Treat a slow disk as the cause only if etcd is running, because disk latency does not prevent etcd from starting."""
    return Role.CAUSE if facts.etcd_processes else Role.RISK


def _disks(facts: Facts) -> Command:
    return suggest(READ_ONLY, "lsblk -o NAME,UUID,FSTYPE,ROTA,SIZE,MOUNTPOINT")


def _mount_point(disk: DiskSpace | None) -> str:
    return disk.mount_point if disk is not None else "/"


silent_mount = manual(Link.HOST, "mount-silent", MOUNT_BLOCKS, role=Role.URGENT, inspect_command=_server_of_mount)
full = manual(Link.HOST, "disk-full", DISK_FULL, inspect_command=largest_directories)
space_refused = manual(Link.HOST, "disk-full", SPACE_REFUSED, inspect_command=_file_system)
no_inodes = manual(Link.HOST, "inodes-gone", INODES_GONE, inspect_command=_most_files)
read_only = manual(Link.HOST, "disk-read-only", DISK_READ_ONLY, inspect_command=lambda facts: _KERNEL_ERRORS)
failing = manual(Link.HOST, "disk-failing", DISK_FAILING, inspect_command=lambda facts: _KERNEL_ERRORS)
unsuitable = manual(Link.HOST, "wrong-directory", FILE_SYSTEM_UNSUITABLE, inspect_command=_file_system)
wrong_disk = manual(Link.HOST, "wrong-directory", DISK_UNMOUNTED, OTHER_DISK, inspect_command=_disks)
too_slow = manual(Link.HOST, "sync-critical", SYNC_CRITICAL, role=_role_of_slow_disk, inspect_command=_disks)


@rule(Link.HOST, "wrong-directory", LOG_DIRECTORY_MOUNTED)
def log_directory_mounted(facts: Facts, proof: Finding) -> Advice:
    """Move `--wal-dir` to a subdirectory of the mount point so that etcd can create its WAL."""
    if not facts.has_no_data or "wal-dir" not in facts.flags:  # Changing the flag would abandon an existing WAL.
        return service.by_hand(facts, proof)
    inside = f"{facts.flags['wal-dir'].rstrip('/')}/wal"
    return service.repair(facts, proof, f"store the WAL in {inside}", settings={"wal-dir": inside})


@rule(Link.PROCESS, "settings-wrong", WRITE_FORBIDDEN)
def write_forbidden(facts: Facts, proof: Finding) -> Advice:
    """Add a systemd drop-in that allows the etcd unit to write to the data directory."""
    if facts.installation is None or facts.installation.image or facts.data_dir is None:
        return service.by_hand(facts, proof)
    inside = HostFiles(facts.root).host_path(facts.data_dir)
    is_home = facts.forbids_writing.startswith("ProtectHome") and inside.startswith(("/home/", "/root/"))
    line = "ProtectHome=no" if is_home else f"ReadWritePaths={inside}"
    return service.repair(
        facts, proof, "allow etcd to write to its data directory", edit=lambda draft: draft.add_drop_in("writing", line)
    )


@rule(Link.PROCESS, "owner-wrong", CLOSED_TO_ETCD)
def closed_to_etcd(facts: Facts, proof: Finding) -> Advice:
    """Make the etcd user the owner of the files that it needs. The ownership of parent directories is not changed."""
    etcd = facts.installation
    ids = ids_of(facts.root, etcd.user, etcd.group) if etcd is not None and facts.closed else None
    if ids is None:
        denied = _DENIED.search(proof.evidence)
        # etcd tests whether a directory is writable by creating `.touch` in it. That file does not exist if permission
        # was denied, so inspect the directory instead.
        path = denied[1].removesuffix(".touch") if denied else facts.data_dir or "/"
        return Decision(proof.remedy, suggest(READ_ONLY, "sudo ls -ldZ {}", path))
    return service.repair(
        facts,
        proof,
        "change the owner of the etcd files to the user that runs etcd",
        *(_opened(closed, *ids) for closed in facts.closed),
    )


@rule(Link.PROCESS, "owner-wrong", MODE_REFUSED, explains=(MODE_TOO_OPEN,))
def mode_refused(facts: Facts, proof: Finding) -> Advice:
    """Restrict the permissions of the data directory and start etcd."""
    modes = close_modes(facts)
    return service.repair(facts, proof, modes.title, *modes.steps)


def _opened(closed: ClosedPath, uid: int, gid: int) -> Step:
    if closed.is_missing:
        return MakeDirectory(closed.path, uid, gid)
    before = (closed.uid, closed.gid, closed.mode)
    if closed.is_parent:
        return SetAccess(closed.path, before, (closed.uid, closed.gid, closed.mode | 0o111))
    return SetAccess(
        closed.path, before, (uid, gid, closed.mode | (0o700 if file_status.is_dir(closed.path) else 0o600))
    )
