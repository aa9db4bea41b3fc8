"""The disks under etcd's data: mounts, space, errors and speed, and the modes and owners of the files."""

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
from backstay.errors.findings import Finding, Severity, declare
from backstay.errors.suggest import READ_ONLY, Command, suggest
from backstay.errors.unknown import known
from backstay.host import DiskSpace
from backstay.host.accounts import ids_of
from backstay.host.discovery import HostFiles
from backstay.host.silent_mounts import ANSWER_SECONDS
from backstay.runtime import file_status
from backstay.text.plural import counted
from backstay.text.values import size_text

FULL_BYTES = 64 << 20
"""etcd preallocates log segments of 64,000,000 bytes. If there is no space for the next segment, etcd stops."""
LOW_SHARE = 0.10
EVICTION_MARGIN_SHARE = 0.03
"""The warning comes this much before the kubelet evicts pods."""
INODES_LOW_SHARE = 0.05
FEWEST_INODES = 16
"""etcd creates few files. But if it cannot create a file, it stops."""
SLOW_SYNC_SECONDS = 0.010
CRITICAL_SYNC_SECONDS = 0.100

MOUNT_SILENT = declare(
    "mount-silent",
    Severity.WARNING,
    "The server of a mounted file system, such as NFS, does not answer. doctor has not looked for backups or data there.",
    "start the server of this file system, or repair the network to it; then run doctor again, before you restore anything",
)
MOUNT_BLOCKS = declare(
    "mount-blocks",
    Severity.ERROR,
    "doctor cannot finish its checks, because it waits for a mounted file system whose server does not answer. If etcd's data or "
    "settings are on this file system, etcd may hang too.",
    "start the server of this file system, or repair the network to it; then run doctor again. Until then, do not restore a "
    "backup: etcd's data may be intact",
)
CHECKS_UNFINISHED = declare(
    "checks-unfinished",
    Severity.WARNING,
    "doctor could not finish its checks in time, so it does not know whether something is broken. The host may be overloaded, "
    "or a disk may not answer.",
    "run doctor again before you change anything",
)
DISK_FULL = declare(
    "disk-full",
    Severity.ERROR,
    "The disk with etcd's data is full, so etcd stops. The file that etcd was writing may be damaged.",
    "make room on this file system: for example, move old backups to another disk, or remove container images that you can "
    "download again. Do not delete any file of etcd, not even an old .wal file. Then start etcd; if etcd does not start, run "
    "`sudo backstay doctor` again",
)
DISK_LOW = declare(
    "disk-low",
    Severity.WARNING,
    "The disk with etcd's data is nearly full, or fills quickly. When it is full, etcd stops.",
    "make room on this file system, or enlarge it",
)
DISK_READ_ONLY = declare(
    "disk-read-only",
    Severity.ERROR,
    "etcd cannot write, because the file system with its data is mounted read-only. Often the kernel has done that after a disk "
    "error.",
    "look for the disk error with `sudo dmesg`; if the disk is failing, repair or replace it; if not, mount the file system "
    "for writing again; then run `sudo backstay doctor` again",
)
DISK_FAILING = declare(
    "disk-failing",
    Severity.ERROR,
    "The kernel cannot read a file of etcd, because the disk is failing or its file system is damaged.",
    "look for the error with `sudo dmesg`; replace a failing disk, or unmount a damaged file system and repair it; then run "
    "`sudo backstay doctor` again, because data may be missing",
)
INODES_GONE = declare(
    "inodes-gone",
    Severity.ERROR,
    "The file system with etcd's data has no free inodes, so etcd cannot create a file and stops, even if there is free space.",
    "delete small files that nobody needs. To count the files in each directory, run `sudo du --inodes -x -d 3 DIR`, where DIR is "
    "the mount point",
)
INODES_LOW = declare(
    "inodes-low",
    Severity.WARNING,
    "The file system with etcd's data has few free inodes. Without free inodes, etcd cannot create a file and stops, "
    "even if there is free space.",
    "delete small files that nobody needs. To count the files in each directory, run `sudo du --inodes -x -d 3 DIR`, where DIR is "
    "the mount point",
)
BACKUP_DISK_LOW = declare(
    "backup-disk-low",
    Severity.WARNING,
    "The disk with the backups has space for fewer than two more backups, so the next backups may fail.",
    "make room on this disk, or keep fewer backups. If `snapshot rotate` makes the backups, shorten its --keep, as in `backstay "
    "snapshot rotate DIR --keep 14d`. That command needs space for one more backup, because it saves before it deletes. By "
    "default, it deletes only backups from its own earlier runs, and keeps the newest three",
)
FILE_SYSTEM_UNSUITABLE = declare(
    "file-system-unsuitable",
    Severity.ERROR,
    "etcd cannot work on the file system with its data, because file locking, syncing or memory mapping fails there. This can "
    "happen on network file systems, and on directories that a virtual machine shares with its host.",
    "do not restore a backup: the data is still there. Stop etcd, and copy its data directory to a local disk with ext4 or XFS. "
    "If etcd is a static pod, write the new path into the hostPath of its data volume; otherwise write it into --data-dir",
)
SPACE_REFUSED = declare(
    "space-refused",
    Severity.ERROR,
    "The file system with etcd's data has free space, but etcd cannot use it: a disk quota is used up, or btrfs has no space "
    "for its metadata.",
    "raise the disk quota, or balance btrfs so that it has unallocated space; then start etcd",
)
WRITE_FORBIDDEN = declare(
    "write-forbidden",
    Severity.ERROR,
    "etcd cannot write to its data directory, because a setting of its unit or container makes this directory read-only.",
    "in a unit with ProtectSystem=, add ReadWritePaths= with the data directory; in a container, mount the data directory without "
    "`ro` or `readOnly: true`",
)
OTHER_DISK = declare(
    "other-disk",
    Severity.ERROR,
    "The wrong disk is mounted at etcd's data directory: instead of etcd's data, doctor has found an operating system there. "
    "After a reboot, a device name in /etc/fstab, such as /dev/sdb, may belong to another disk.",
    "unmount the wrong disk, and change nothing on it. Find etcd's disk with `lsblk -f`, name it by its UUID in /etc/fstab, and "
    "mount it",
)
DISK_UNMOUNTED = declare(
    "disk-unmounted",
    Severity.ERROR,
    "The disk with etcd's data is not mounted, although /etc/fstab names it. etcd finds an empty directory, and may create a new, "
    "empty cluster.",
    "stop etcd, mount the disk, then start etcd; do not restore a backup unless the data on that disk is lost",
)
LOG_DIRECTORY_MOUNTED = declare(
    "log-directory-mounted",
    Severity.ERROR,
    "etcd cannot create its write-ahead log, because the directory in --wal-dir is a mount point, or because the directory "
    "above it is not writable.",
    "set --wal-dir to a subdirectory of a directory in which etcd may write. For example, if a disk is mounted at /wal, use "
    "--wal-dir=/wal/log",
)
SYNC_SLOW = declare(
    "sync-slow",
    Severity.WARNING,
    "The disk is too slow for etcd: more than 1 in 100 small writes takes over 10 ms to reach the disk. Slow writes can cause "
    "timeouts and new elections.",
    "put etcd's data on a disk that no other program uses, preferably an SSD whose write cache survives a power cut",
)
SYNC_CRITICAL = declare(
    "sync-critical",
    Severity.ERROR,
    "The disk is far too slow for etcd: some small writes take 100 ms or longer, so the members can lose their leader.",
    "look for a failing or overloaded disk (`sudo dmesg`, `iostat -x 1`); put etcd's data on a disk that no other "
    "program uses",
)
MODE_TOO_OPEN = declare(
    "mode-too-open",
    Severity.WARNING,
    "Other users of this host can read or change etcd's data or private keys.",
    "run `sudo backstay doctor --fix`, which limits access to the owner (mode 0700 for directories, 0600 for files)",
)
MODE_REFUSED = declare(
    "mode-refused",
    Severity.ERROR,
    "This release of etcd does not start, because other users of this host can read its data directory (`exist without "
    "desired file permission`).",
    "give the data directory the mode 0700, then start etcd; `sudo backstay doctor --fix` does both",
)
CLOSED_TO_ETCD = declare(
    "closed-to-etcd",
    Severity.ERROR,
    "etcd has no permission to open a file that it needs. Often root has restored the data, and etcd runs as another user.",
    "make etcd's user the owner of the data and of the private keys, as `sudo backstay doctor --fix` does; if the owners are "
    "right, check the modes of the file and of its parent directories, and the rules of SELinux or AppArmor",
)

_SERVER = re.compile(r"(?://)?(?:\[([\da-f:]+)\]|(\w[\w.-]*)):?/", re.ASCII)
"""The host in the source of an NFS or SMB mount."""
_DENIED = re.compile(r"(/[^\s:\"]+): permission denied")
_KERNEL_ERRORS = suggest(READ_ONLY, "sudo dmesg -T | grep -i -e error -e corrupt -e read-only | tail -20")


@check("mounts", "file systems that do not answer, or are not mounted")
def mounts(facts: Facts) -> Iterator[Finding]:
    """One finding for each mount."""
    for mount in facts.silent_mounts:
        kind = MOUNT_BLOCKS if facts.blocked is not None else MOUNT_SILENT
        yield kind.at(str(mount.place), f"{mount.source} ({mount.kind}) does not answer within {ANSWER_SECONDS:.0f} s")
    if facts.blocked is not None and not facts.silent_mounts:
        yield CHECKS_UNFINISHED.at(facts.blocked.what, facts.blocked.why)
    if facts.unmounted is not None:
        yield DISK_UNMOUNTED.at(str(facts.unmounted), "this host mounts a disk here at boot, but none is mounted now")
    if facts.is_log_mounted and facts.has_no_data:
        yield LOG_DIRECTORY_MOUNTED.at(facts.flags.get("wal-dir", ""), "a disk is mounted here")
    if facts.is_system_disk:
        yield OTHER_DISK.at(str(facts.data_dir), "it contains bin, etc and usr")


@check("space", "space and inodes of the data and backup disks")
def space(facts: Facts) -> Iterator[Finding]:
    """Check every disk that etcd or its backups use."""
    if facts.disk_error:
        yield DISK_FAILING.at(f"data directory {facts.data_dir}", facts.disk_error)
    for disk in facts.disks:
        subject = f"data directory {facts.data_dir}" if disk == facts.data_disk else "write-ahead log"
        if disk.is_read_only:
            yield DISK_READ_ONLY.at(subject, f"{disk.mount_point} ({disk.file_system}) is read-only")
        if (trend := _forecast(disk, facts)) or disk.available < _low_bytes(disk, facts):
            left = f"{size_text(disk.available)} of {size_text(disk.total)} left on {disk.mount_point}"
            if disk.eviction_limit and disk.available >= FULL_BYTES:
                left += f"; the kubelet evicts pods below {size_text(disk.eviction_limit)}"
                if (needed := _backup_bytes(facts)) > EVICTION_MARGIN_SHARE * disk.total:
                    left += f", and a backup may take {size_text(needed)} for a while"
            yield (DISK_FULL if disk.available < FULL_BYTES else DISK_LOW).at(
                subject, "; ".join(filter(None, (left, trend)))
            )
        if disk.inodes_total and disk.inodes_available < max(FEWEST_INODES, INODES_LOW_SHARE * disk.inodes_total):
            left = f"{disk.inodes_available} of {disk.inodes_total} inodes left on {disk.mount_point}"
            yield (INODES_GONE if disk.inodes_available < FEWEST_INODES else INODES_LOW).at(subject, left)
    for backups in known(facts.backups):
        if backups.files and backups.disk is not None and backups.disk.available < 2 * backups.files[0].size:
            left = f"{size_text(backups.disk.available)} left on the disk; the newest backup has {size_text(backups.files[0].size)}"
            yield BACKUP_DISK_LOW.at(f"backups in {backups.directory}", left)


@check("sync-latency", "fsync latency of the data disk (only with --probe)")
def sync_latency(facts: Facts) -> Iterator[Finding]:
    """Judge the 99th percentile of the measurements."""
    seconds = known(facts.sync_seconds)
    if seconds and (slow := seconds[int(len(seconds) * 0.99)]) >= SLOW_SYNC_SECONDS:
        evidence = f"99 % of {len(seconds)} test writes were on the disk within {slow * 1000:.1f} ms"
        yield (SYNC_CRITICAL if slow >= CRITICAL_SYNC_SECONDS else SYNC_SLOW).at("data disk", evidence)


@check("permissions", "modes of data and keys")
def permissions(facts: Facts) -> Iterator[Finding]:
    """Report every path whose mode lets other users in. If something else keeps them out, that is a note."""
    for private in facts.private_paths:
        if private.mode & 0o077:
            evidence = f"mode is {private.mode:04o}, should be {private.mode & 0o700:04o}"
            found = MODE_TOO_OPEN.at(f"{private.what} {private.path}", evidence)
            if private.is_shielded:
                found = replace(
                    found, severity=Severity.NOTE, evidence=f"{evidence}; no other user can reach the content now"
                )
            yield found


@check("owners", "files that etcd's user cannot open")
def owners(facts: Facts) -> Iterator[Finding]:
    """One finding for all such files."""
    if facts.closed and facts.installation is not None:
        first, more = facts.closed[0], len(facts.closed) - 1
        evidence = f"the owner is {first.uid or 'root'}, but etcd runs as {facts.installation.user}"
        yield CLOSED_TO_ETCD.at(
            str(first.path), evidence + (f"; the same for {counted(more, 'other file')}" if more else "")
        )


def is_full(facts: Facts) -> bool:
    """Whether a disk of etcd has no space or no inodes, or its disks are unknown."""
    return not facts.disks or any(
        disk.available < FULL_BYTES or (disk.inodes_total and disk.inodes_available < FEWEST_INODES)
        for disk in facts.disks
    )


def close_modes(facts: Facts) -> Repair:
    """Give only the owner access to the data and the keys."""
    too_open = (private for private in facts.private_paths if private.mode & 0o077)
    steps = tuple(SetAccess.mode(private.path, private.mode, private.mode & 0o700) for private in too_open)
    return Repair("make the data and the keys unreadable for other users", steps, is_safe=True)


def largest_directories(facts: Facts) -> Command:
    """Show what fills the disk under the data or the log."""
    full = min(facts.disks, key=lambda disk: disk.available, default=None)
    return suggest(READ_ONLY, "sudo du -xh -d 3 {} | sort -h | tail -20", _mount_point(full))


def _low_bytes(disk: DiskSpace, facts: Facts) -> float:
    """A backup does not yield to the kubelet's limit, so people must hear of it before one can cross it."""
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
    """Tools that show mounts would wait for the server too."""
    server = _SERVER.match(facts.silent_mounts[0].source) if facts.silent_mounts else None
    return (
        suggest(READ_ONLY, "ping -c 3 {}", server[1] or server[2]) if server else suggest(READ_ONLY, "cat /proc/mounts")
    )


def _role_of_slow_disk(facts: Facts, proof: Finding) -> Role:
    """No disk is so slow that it keeps etcd from starting."""
    return Role.CAUSE if facts.etcd_processes else Role.RISK


def _disks(facts: Facts) -> Command:
    return suggest(READ_ONLY, "lsblk -o NAME,UUID,FSTYPE,ROTA,SIZE,MOUNTPOINT")


def _mount_point(disk: DiskSpace | None) -> str:
    return disk.mount_point if disk is not None else "/"


silent_mount = manual(Link.HOST, "mount-silent", MOUNT_BLOCKS, role=Role.URGENT, look=_server_of_mount)
full = manual(Link.HOST, "disk-full", DISK_FULL, look=largest_directories)
space_refused = manual(Link.HOST, "disk-full", SPACE_REFUSED, look=_file_system)
no_inodes = manual(Link.HOST, "inodes-gone", INODES_GONE, look=_most_files)
read_only = manual(Link.HOST, "disk-read-only", DISK_READ_ONLY, look=lambda facts: _KERNEL_ERRORS)
failing = manual(Link.HOST, "disk-failing", DISK_FAILING, look=lambda facts: _KERNEL_ERRORS)
unsuitable = manual(Link.HOST, "wrong-directory", FILE_SYSTEM_UNSUITABLE, look=_file_system)
wrong_disk = manual(Link.HOST, "wrong-directory", DISK_UNMOUNTED, OTHER_DISK, look=_disks)
too_slow = manual(Link.HOST, "sync-critical", SYNC_CRITICAL, role=_role_of_slow_disk, look=_disks)


@rule(Link.HOST, "wrong-directory", LOG_DIRECTORY_MOUNTED)
def log_directory_mounted(facts: Facts, proof: Finding) -> Advice:
    """Let etcd create its log in a directory inside the present one."""
    if not facts.has_no_data or "wal-dir" not in facts.flags:  # an existing log would be left behind
        return service.by_hand(facts, proof)
    inside = f"{facts.flags['wal-dir'].rstrip('/')}/wal"
    return service.repair(facts, proof, f"keep the write-ahead log in {inside}", settings={"wal-dir": inside})


@rule(Link.PROCESS, "settings-wrong", WRITE_FORBIDDEN)
def write_forbidden(facts: Facts, proof: Finding) -> Advice:
    """Let the unit write to the data directory."""
    if facts.installation is None or facts.installation.image or facts.data_dir is None:
        return service.by_hand(facts, proof)
    inside = HostFiles(facts.root).host_path(facts.data_dir)
    is_home = facts.forbids_writing.startswith("ProtectHome") and inside.startswith(("/home/", "/root/"))
    line = "ProtectHome=no" if is_home else f"ReadWritePaths={inside}"
    return service.repair(
        facts, proof, "let etcd write to its data", edit=lambda draft: draft.add_drop_in("writing", line)
    )


@rule(Link.PROCESS, "owner-wrong", CLOSED_TO_ETCD)
def closed_to_etcd(facts: Facts, proof: Finding) -> Advice:
    """Give etcd's user the files that it needs. The directories above them keep their owners."""
    etcd = facts.installation
    ids = ids_of(facts.root, etcd.user, etcd.group) if etcd is not None and facts.closed else None
    if ids is None:
        denied = _DENIED.search(proof.evidence)
        # etcd tests a directory by creating `.touch` in it. After a refusal, that file does not exist.
        path = denied[1].removesuffix(".touch") if denied else facts.data_dir or "/"
        return Decision(proof.remedy, suggest(READ_ONLY, "sudo ls -ldZ {}", path))
    return service.repair(
        facts, proof, "give etcd's files to its user", *(_opened(closed, *ids) for closed in facts.closed)
    )


@rule(Link.PROCESS, "owner-wrong", MODE_REFUSED, explains=(MODE_TOO_OPEN,))
def mode_refused(facts: Facts, proof: Finding) -> Advice:
    """Close the data directory, and start etcd."""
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
