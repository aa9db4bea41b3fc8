"""Space and inodes of the disks under the data, the log and the backups."""

from __future__ import annotations

from collections.abc import Iterator

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity
from backstay.host import DiskSpace
from backstay.text.values import size_text

FULL_BYTES = 64 << 20
"""etcd preallocates log segments of 64,000,000 bytes. If there is no space for the next segment, etcd stops."""
LOW_SHARE = 0.10
INODES_LOW_SHARE = 0.05
FEWEST_INODES = 16
"""etcd creates few files. But if it cannot create a file, it stops."""

DISK_FULL = findings.declare(
    "disk-full",
    Severity.ERROR,
    "The disk with etcd's data is full, so etcd stops. The file that etcd was writing may be damaged.",
    "delete old logs, images or backups on this file system, then start etcd; if etcd does not start, run `sudo backstay "
    "doctor` again",
)
DISK_LOW = findings.declare(
    "disk-low",
    Severity.WARNING,
    "The disk with etcd's data is nearly full. When it is full, etcd stops.",
    "free space on this file system, or enlarge it",
)
DISK_READ_ONLY = findings.declare(
    "disk-read-only",
    Severity.ERROR,
    "etcd cannot write, because the file system with its data is mounted read-only. The kernel does that after a disk "
    "error.",
    "look for the disk error with `sudo dmesg`, and repair or replace the disk; if etcd's data is damaged, restore the "
    "newest backup",
)
DISK_FAILING = findings.declare(
    "disk-failing",
    Severity.ERROR,
    "The kernel cannot read a file of etcd, because the disk fails or its file system is damaged.",
    "look for the error with `sudo dmesg`; replace a failing disk, and repair a damaged file system with fsck while it is not "
    "mounted; then run `sudo backstay doctor` again, because data may be missing",
)
INODES_GONE = findings.declare(
    "inodes-gone",
    Severity.ERROR,
    "The file system with etcd's data has no free inodes, so etcd cannot create a file and stops. Free space does not help.",
    "delete small files that nobody needs; `sudo du --inodes -x -d 3 DIR`, where DIR is the mount point, counts the "
    "files of each directory",
)
INODES_LOW = findings.declare(
    "inodes-low",
    Severity.WARNING,
    "The file system with etcd's data has few free inodes. Without free inodes, etcd cannot create a file and stops, "
    "even if there is free space.",
    "delete small files that nobody needs; `sudo du --inodes -x -d 3 DIR`, where DIR is the mount point, counts the "
    "files of each directory",
)
BACKUP_DISK_LOW = findings.declare(
    "backup-disk-low",
    Severity.WARNING,
    "The disk with the backups has no space for two more backups, so the next backups may fail.",
    "free space on this disk, or keep fewer backups: `backstay snapshot rotate DIR --keep 14d` saves a new backup and "
    "deletes those older than 14 days",
)


def examine(facts: Facts) -> Iterator[Finding]:
    """Check every disk that etcd or its backups use."""
    if facts.start.disk_error:
        yield DISK_FAILING.at(f"data directory {facts.data_dir}", facts.start.disk_error)
    if facts.data_disk is not None:
        yield from _data_disk(f"data directory {facts.data_dir}", facts.data_disk)
    if facts.wal_disk is not None and facts.wal_disk != facts.data_disk:
        yield from _data_disk("write-ahead log", facts.wal_disk)
    for backups in facts.backups:
        newest = backups.files[0].size if backups.files else 0
        if backups.disk is not None and backups.disk.available < 2 * newest:
            yield BACKUP_DISK_LOW.at(
                f"backups in {backups.directory}",
                f"{size_text(backups.disk.available)} left on the disk; the newest backup has {size_text(newest)}",
            )


def _data_disk(subject: str, disk: DiskSpace) -> Iterator[Finding]:
    evidence = f"{size_text(disk.available)} of {size_text(disk.total)} left on {disk.mount_point}"
    if disk.is_read_only:
        yield DISK_READ_ONLY.at(subject, f"{disk.mount_point} ({disk.file_system}) is read-only")
    if disk.available < FULL_BYTES:
        yield DISK_FULL.at(subject, evidence)
    elif disk.available < LOW_SHARE * disk.total:
        yield DISK_LOW.at(subject, evidence)
    inodes = f"{disk.inodes_available} of {disk.inodes_total} inodes left on {disk.mount_point}"
    if disk.inodes_total and disk.inodes_available < FEWEST_INODES:
        yield INODES_GONE.at(subject, inodes)
    elif disk.inodes_total and disk.inodes_available < INODES_LOW_SHARE * disk.inodes_total:
        yield INODES_LOW.at(subject, inodes)


CHECK = Check("space", "space and inodes of the data and backup disks", examine)
