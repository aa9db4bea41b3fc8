"""Whether etcd uses the directory that has the data. After a manual restore, a flag or a mount often names another directory."""

from __future__ import annotations

from collections.abc import Iterator

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity
from backstay.host.discovery import InstallationKind
from backstay.recover.bootstrap.old_cluster import FRESH_SHARE

DATA_ELSEWHERE = findings.declare(
    "data-elsewhere",
    Severity.ERROR,
    "etcd's settings name a data directory that is missing or nearly empty, but another directory on this host has "
    "far more data. Often somebody has moved the data without changing --data-dir, or has changed --data-dir without "
    "moving the data.",
    "in etcd's manifest or unit, change --data-dir (and the volume mount) to the path of the directory with the data; do not "
    "restore a backup, because nothing is lost",
)
DATA_UNMOUNTED = findings.declare(
    "data-unmounted",
    Severity.ERROR,
    "etcd's data exists only inside its container, because the manifest mounts no directory of the host at --data-dir. "
    "If the container is deleted, all data is lost.",
    "while etcd runs, save its data with `sudo backstay snapshot save FILE`; then correct --data-dir or its volume mount "
    "in the manifest, and restore the data with `sudo backstay recover --from FILE`",
)
OTHER_DISK = findings.declare(
    "other-disk",
    Severity.ERROR,
    "The wrong disk is mounted at etcd's data directory: this disk contains an operating system. After a reboot, "
    "Linux may give a disk another name (such as /dev/sdb) than the one in /etc/fstab.",
    "find etcd's disk with `lsblk -f`, name it by its UUID in /etc/fstab, and mount it; do not change owners or modes below "
    "this directory, because they belong to the operating system",
)
DISK_UNMOUNTED = findings.declare(
    "disk-unmounted",
    Severity.ERROR,
    "The disk with etcd's data is not mounted, although /etc/fstab names it. etcd finds an empty directory, and may create a new, "
    "empty cluster.",
    "stop etcd, mount the disk with `sudo mount DIR`, then start etcd; do not restore a backup, because nothing is lost",
)
LOG_DIRECTORY_MOUNTED = findings.declare(
    "log-directory-mounted",
    Severity.ERROR,
    "etcd cannot create its write-ahead log. It creates the log beside --wal-dir and then renames it, which fails if a disk or "
    "volume is mounted exactly at --wal-dir, or if etcd may not write to the directory above.",
    "set --wal-dir to a new directory inside the present one",
)


def examine(facts: Facts) -> Iterator[Finding]:
    """Compare the directories in etcd's flags with the data directories on the disk."""
    installation = facts.installation
    if installation is None:
        yield from _of_server(facts)
        return
    for name in installation.unmounted:
        is_new = (
            installation.kind is InstallationKind.CONTAINER and not facts.etcd_processes
        )  # a container that does not run has no data that this finding could save
        if name in ("data-dir", "wal-dir") and not is_new:
            origin = (
                f"--{name}={installation.flags[name]}" if name in installation.flags else f"the default of --{name}"
            )
            yield DATA_UNMOUNTED.at(str(installation.found_in), f"no directory of the host is mounted at {origin}")
    if facts.start.unmounted is not None:
        yield DISK_UNMOUNTED.at(
            f"{facts.data_dir}",
            f"this host mounts a disk at {facts.start.unmounted} at boot, but none is mounted there now",
        )
    if facts.start.is_log_mounted and facts.has_no_data:
        yield LOG_DIRECTORY_MOUNTED.at(f"{installation.wal_dir}", "a disk is mounted here")
    if facts.start.is_other_disk:
        yield OTHER_DISK.at(f"{facts.data_dir}", "it contains bin, etc and usr")
    revision = facts.revision
    newest = facts.other_stores[0] if facts.other_stores else None
    if revision is not None and newest is not None and revision < FRESH_SHARE * newest.revision:
        here = f"is at revision {revision}" if revision else "has no data"
        yield DATA_ELSEWHERE.at(
            f"{facts.data_dir}", f"this directory {here}, but {newest.directory} is at revision {newest.revision}"
        )


def _of_server(facts: Facts) -> Iterator[Finding]:
    """Report a stopped k3s or RKE2 that would start with an empty etcd, because its data is in another directory."""
    server = facts.discovery.server if facts.discovery is not None else None
    if server is not None and facts.other_stores and not facts.server_processes:
        newest = facts.other_stores[0]
        yield DATA_ELSEWHERE.at(
            f"{server.directory}", f"no data of etcd here, but {newest.directory} is at revision {newest.revision}"
        )


CHECK = Check("directories", "the directories that etcd uses", examine)
