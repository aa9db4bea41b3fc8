"""Commands for a disk or file system that the kernel cannot read. Pure. Called by `rules_of_files`."""

from __future__ import annotations

from backstay.doctor.facts import Facts
from backstay.errors.suggest import Command
from backstay.errors.suggest import fragment as suggest

_REPAIRS = {"xfs": "xfs_repair", "btrfs": "btrfs check"}
"""`fsck` does nothing for these file systems."""


def repair_disk(facts: Facts) -> str:
    """Show the errors of a disk that the kernel cannot read."""
    disk = facts.data_disk
    where, kind = (disk.mount_point, disk.file_system) if disk is not None else ("/", "")
    if kind == "zfs":
        return suggest("sudo zpool status -v", note="replace the disk that fails; then run doctor again")
    if kind.startswith("nfs"):
        why = "mounts the directory of the NFS server again; first stop etcd, and start it afterwards"
        return suggest("sudo umount -l {} && sudo mount {}", where, where, note=why)
    program = _REPAIRS.get(kind, "fsck")
    repair = (
        f"replace the disk if it fails; to repair the file system, stop etcd and run {program} while it is not mounted"
    )
    if where != "/":
        found = suggest(
            "d=$(findmnt -no SOURCE {}) && sudo umount {} && sudo {} $d && sudo mount $d {}",
            where,
            where,
            Command(program),
            where,
        )
        repair = f"replace the disk if it fails; to repair the file system, stop etcd, then: {found}"
    return suggest("sudo dmesg -T | grep -iE {} | tail -20", "error|corrupt", note=f"{repair}; then run doctor again")
