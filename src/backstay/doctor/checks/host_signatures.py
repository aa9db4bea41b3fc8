"""Patterns for messages about the host: its file systems, limits, C library, cgroups, and the units that etcd's unit needs.

Pure. `etcd_signatures` tries these patterns first. For such a problem, etcd often writes a general message, such as `failed to open
database`, which otherwise looks like damaged data.
"""

from __future__ import annotations

import re

from backstay.doctor.checks import machine, space
from backstay.doctor.checks.directories import LOG_DIRECTORY_MOUNTED
from backstay.doctor.checks.log_signature import Refusal
from backstay.doctor.facts import Facts
from backstay.doctor.log_tail import BEGINS
from backstay.errors.findings import Severity, declare
from backstay.host.silent_mounts import WITH_SERVER

FILE_SYSTEM_UNSUITABLE = declare(
    "file-system-unsuitable",
    Severity.ERROR,
    "etcd cannot work on the file system with its data, because file locks, syncs or memory maps fail there. This happens on "
    "network file systems, and on directories that a virtual machine shares with its host.",
    "stop etcd, copy its data directory to a local disk with ext4 or XFS, and write the new path into --data-dir; do not "
    "restore a backup, because nothing is lost",
)
SPACE_REFUSED = declare(
    "space-refused",
    Severity.ERROR,
    "The file system with etcd's data has free space, but refuses it to etcd: a quota is used up, or btrfs has no space for its "
    "metadata.",
    "raise the quota, or free space for btrfs with `sudo btrfs balance start -dusage=20 DIR`; then start etcd",
)
WRITE_FORBIDDEN = declare(
    "write-forbidden",
    Severity.ERROR,
    "etcd cannot write to its data directory, because a setting of its unit or container makes this directory read-only.",
    "in a unit with ProtectSystem=, add ReadWritePaths= with the data directory; in a container, mount the data directory "
    "without `ro`",
)
MEMORY_REFUSED = declare(
    "memory-refused",
    Severity.ERROR,
    "The kernel refuses to map etcd's database into memory. etcd reserves 10 GiB of addresses for it, but uses few of them.",
    "set vm.overcommit_memory to 0 with sysctl, and remove LimitAS= from etcd's unit; then start etcd",
)
THREADS_REFUSED = declare(
    "threads-refused",
    Severity.ERROR,
    "etcd cannot create threads, because the limit of its unit, its user or its container is too low, or because an old container "
    "runtime forbids the system call.",
    "set TasksMax=infinity in etcd's unit; for a container, raise its limit of processes, or update docker and libseccomp",
)
PROGRAM_INCOMPATIBLE = declare(
    "program-incompatible",
    Severity.ERROR,
    "The program of etcd does not run on this host: it is built for another processor, or it needs another C library.",
    "install etcd's official release for the processor of this host, which needs no C library; in a virtual machine, the CPU type "
    "`host` may help",
)
DEPENDENCY_FAILED = declare(
    "dependency-failed",
    Severity.ERROR,
    "systemd has not started etcd, because another unit that etcd's unit needs has failed, such as the mount of a disk.",
    "`systemctl list-units --failed` shows the other unit: repair and start it, then start etcd",
)
CGROUPS_UNSUITABLE = declare(
    "cgroups-unsuitable",
    Severity.ERROR,
    "The Kubernetes server that contains etcd ends at once, because this host's kernel does not offer the cgroups that it needs.",
    "add the missing cgroup to the kernel's command line, or boot with cgroup v2; then restart the host",
)
NOTICE_IGNORED = declare(
    "notice-ignored",
    Severity.ERROR,
    "systemd ends etcd after the start timeout. etcd has reported that it is ready, but systemd ignores this, because a shell or "
    "another program has started etcd.",
    "set NotifyAccess=all in etcd's unit, run `sudo systemctl daemon-reload`, then start etcd",
)
UNIT_COMMAND_FAILED = declare(
    "unit-command-failed",
    Severity.ERROR,
    "systemd does not start etcd, or ends it again, because another command of its unit fails (ExecStartPre=, ExecStartPost=).",
    "`systemctl status UNIT` shows the command and its message: repair what it needs, or correct the unit; then start etcd",
)

OF_SETTINGS = frozenset(
    kind.code
    for kind in (
        WRITE_FORBIDDEN,
        THREADS_REFUSED,
        PROGRAM_INCOMPATIBLE,
        NOTICE_IGNORED,
        LOG_DIRECTORY_MOUNTED,
        UNIT_COMMAND_FAILED,
    )
)
"""Findings that a change of etcd's settings or program can solve."""
_DEPENDENCY = "Dependency failed for |failed with result 'dependency'"

_TIMEOUT = "start operation timed out"
_STARTING, _CONTROL = "Starting ", "Control process exited"
_STEP = re.compile(f"^{_STARTING}|^Started |^Stopping |Main process exited|{_CONTROL}")
"""systemd's messages about the steps of a unit."""


def disk_is_full(facts: Facts) -> bool:
    """Whether a disk of etcd has no space or no inodes. True if the disks are unknown."""
    return not facts.disks or any(
        disk.available < space.FULL_BYTES or (disk.inodes_total and disk.inodes_available < space.FEWEST_INODES)
        for disk in facts.disks
    )


def _is_shared(facts: Facts) -> bool:
    """Whether etcd's data is on a network file system or on a directory that a virtual machine shares with its host."""
    return any(WITH_SERVER.match(disk.file_system) for disk in facts.disks)


def _has_own_log_directory(facts: Facts) -> bool:
    return facts.installation is not None and facts.installation.wal_dir is not None


def _is_btrfs_with_space(facts: Facts) -> bool:
    return any(disk.file_system == "btrfs" for disk in facts.disks) and not disk_is_full(facts)


def _has_not_begun_since(facts: Facts) -> bool:
    """Whether etcd has not started since systemd reported the failed dependency."""
    newest = next(
        (line for line in reversed(facts.start.lines) if BEGINS.search(line) or re.search(_DEPENDENCY, line)), ""
    )
    return not BEGINS.search(newest)


def _has_failed_at_start(facts: Facts) -> bool:
    """Whether a command has failed before etcd's newest start, or after etcd was ready, but before systemd called it started.

    systemd reports a failed ExecStop= in the same words. A command that waits for an etcd without a leader is no cause either.
    """
    steps = [found[0] for line in facts.start.lines if (found := _STEP.search(line) or BEGINS.search(line))]
    while steps[-1:] == [_STARTING]:  # systemd tries again
        steps.pop()
    has_served = facts.start.last_words is not None and facts.start.last_words.has_served
    is_unstarted = any(line.startswith("Failed to start") for line in facts.start.lines)
    return steps[-2:] == [_STARTING, _CONTROL] or (steps[:1] == [_CONTROL] and has_served and is_unstarted)


def _was_ready_in_vain(facts: Facts) -> bool:
    """Whether systemd's start timeout has ended an etcd that served clients."""
    words, installation = facts.start.last_words, facts.installation
    if words is None or not words.has_served or installation is None or installation.service_type != "notify":
        return False
    return _TIMEOUT in next(
        (line for line in words.lines if _TIMEOUT in line or _STEP.search(line) or BEGINS.search(line)), ""
    )


_REFUSALS = (
    Refusal(r"flocked by another process|file already locked", FILE_SYSTEM_UNSUITABLE, applies=_is_shared),
    Refusal(r"file already locked", machine.DATABASE_LOCKED),
    Refusal(
        r"no locks available|errno 524|sync \S+: invalid argument|(?:WAL|wal error|open database).*(?:bad file descriptor"
        r"|invalid argument|no such device|operation not supported|function not implemented)",
        FILE_SYSTEM_UNSUITABLE,
    ),
    Refusal(r"(?:unlinkat|rename) \S+: device or resource busy", LOG_DIRECTORY_MOUNTED),
    Refusal(r"mkdir \S+\.tmp: (?:permission denied|read-only)", LOG_DIRECTORY_MOUNTED, applies=_has_own_log_directory),
    Refusal(r"disk quota exceeded", SPACE_REFUSED, applies=lambda facts: not disk_is_full(facts)),
    Refusal(r"no space left on device", SPACE_REFUSED, applies=_is_btrfs_with_space),
    Refusal(
        r"read-only file system",
        WRITE_FORBIDDEN,
        applies=lambda facts: bool(facts.start.forbids_writing) and not any(disk.is_read_only for disk in facts.disks),
    ),
    Refusal(r"cannot allocate memory", MEMORY_REFUSED),
    Refusal(r"failed to create new OS thread|pthread_create failed|fatal error: newosproc", THREADS_REFUSED),
    Refusal(r"too many open files(?! in system)", machine.FEW_FILES),
    Refusal(
        r"GLIBC_[\d.]+' not found|Fatal glibc error|error while loading shared libraries|exec format error"
        r"|cannot execute binary file",
        PROGRAM_INCOMPATIBLE,
    ),
    Refusal(r"exec /\S+(?: failed)?: permission denied", machine.PROGRAM_UNUSABLE),  # of k0s and k3s
    Refusal(r"find memory cgroup|host using cgroup v1", CGROUPS_UNSUITABLE),
    Refusal(r"reception only permitted for main PID", NOTICE_IGNORED),
    Refusal(_TIMEOUT, NOTICE_IGNORED, applies=_was_ready_in_vain),
    Refusal(_CONTROL, UNIT_COMMAND_FAILED, applies=_has_failed_at_start),
    Refusal(_DEPENDENCY, DEPENDENCY_FAILED, _has_not_begun_since),
)
_COMPILED = tuple((re.compile(refusal.words), refusal) for refusal in _REFUSALS)


def refusal_in(line: str, facts: Facts) -> Refusal | None:
    """The problem of the host that a line of the log names; None if it names none."""
    return next((refusal for words, refusal in _COMPILED if words.search(line) and refusal.applies(facts)), None)
