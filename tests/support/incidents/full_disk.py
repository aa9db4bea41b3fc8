"""Simulates an outage in which etcd's disk fills up, etcd crashes and its database is then corrupted.

    with small_disk(root / "var/lib") as is_mounted, ControlPlane(root, peer) as plane:
        fill_disk(plane)            # etcd runs out of space
        damage_pages(plane)         # its database is corrupted

A tmpfs is mounted if the user has permission. Otherwise the caller sets an etcd quota, which `fill_disk` exhausts
instead.
"""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from backstay.errors import BackstayError
from backstay.store.durable.wal_replay import read_segments
from tests.support.hosts.kubelet import ControlPlane

DISK_MEBIBYTES = 512
"""The size of the test disk. It fits two data directories with two WAL segments each, because the old directory is kept
next to the new one.
"""
LEFT_FOR_ETCD = 6 << 20
QUOTA_BYTES = 8 << 20
BALLAST = "crash-dump.core"
VALUE = b"x" * 100_000
COMMAND_SECONDS = 120


@contextmanager
def small_disk(place: Path) -> Iterator[bool]:
    """Mount a small tmpfs at `place` for the duration of the block. Yields False if mounting is not permitted."""
    place.mkdir(parents=True)
    size = f"size={DISK_MEBIBYTES}m,mode=755"
    try:
        is_mounted = (
            subprocess.run(["mount", "-t", "tmpfs", "-o", size, "tmpfs", place], capture_output=True).returncode == 0
        )
    except OSError:
        is_mounted = False
    try:
        yield is_mounted
    finally:
        if is_mounted:
            # Unmount lazily, because a process that is still exiting may hold the mount.
            subprocess.run(["umount", "-l", place], check=True)


def fill_disk(plane: ControlPlane) -> set[bytes]:
    """Fill the test disk, if it is mounted, with an unrelated file. Write to etcd until it fails, then pause the
    kubelet and kill all pods.

    Return the keys whose writes were acknowledged. If etcd crashed partway through a WAL record, the partial record is
    erased.
    """
    disk = plane.data.parent
    if os.path.ismount(disk):
        # Wait for etcd to preallocate its next WAL segment in the background, so that the filler file does not take
        # that space.
        plane.wait_for(lambda: any((plane.data / "member/wal").glob("*.tmp")), "etcd reserves no log segment")
        plane.wait_for(lambda: _free(disk) < _total(disk) - (120 << 20), "the segment is not complete")
        with (disk / BALLAST).open("wb") as ballast:
            os.posix_fallocate(ballast.fileno(), 0, _free(disk) - LEFT_FOR_ETCD)
    refused, acknowledged = None, set[bytes]()
    with plane.client() as client:
        for number in range(1000):
            try:
                client.kv.put(key := f"/registry/events/default/{number:05}".encode(), VALUE)
                acknowledged.add(key)
            except BackstayError as problem:
                refused = problem
                break
    assert refused is not None, "the disk never filled up"
    if os.path.ismount(disk):
        plane.wait_for(lambda: "no space left on device" in plane.log("etcd"), "etcd did not notice")
    plane.kubelet.pause()
    plane.kubelet.kill_all()
    if torn := read_segments(plane.data / "member/wal", 0).torn:
        _overwrite_log(plane, torn.segment, torn.offset, bytes(2 * len(VALUE)))
    return acknowledged


def begin_a_record(plane: ControlPlane) -> None:
    """Append a partial record to the WAL, as if etcd had crashed after writing the first pages of a large record."""
    end = read_segments(plane.data / "member/wal", 0).end
    assert end is not None
    _overwrite_log(plane, end.segment, end.offset, len(VALUE).to_bytes(8, "little") + VALUE[:8192])


def damage_pages(plane: ControlPlane) -> None:
    """Corrupt the database by overwriting existing pages, because a full disk has no space for new ones."""
    with (plane.data / "member/snap/db").open("r+b") as database:
        for page in range(2, 12):
            database.seek(page * 4096)
            database.write(b"\xde\xad" * 100)


def free_space(plane: ControlPlane) -> None:
    """Delete the file that filled the disk, or remove the quota that simulated a full disk."""
    (plane.data.parent / BALLAST).unlink(missing_ok=True)
    if not os.path.ismount(plane.data.parent):
        plane.write_manifest("etcd", plane.etcd_command())


def backstay(plane: ControlPlane, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run a backstay command in a subprocess, as an administrator would on the simulated host."""
    environment = {
        **os.environ,
        "BACKSTAY_HOST_ROOT": str(plane.root),
        "PATH": f"{plane.peer.etcd.parent}{os.pathsep}{os.environ['PATH']}",
    }
    command = [sys.executable, "-m", "backstay", *arguments]
    return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=COMMAND_SECONDS)


def _overwrite_log(plane: ControlPlane, segment: str, offset: int, content: bytes) -> None:
    with (plane.data / "member/wal" / segment).open("r+b") as file:
        file.seek(offset)
        file.write(content)


def _free(path: Path) -> int:
    status = os.statvfs(path)
    return status.f_bavail * status.f_frsize


def _total(path: Path) -> int:
    status = os.statvfs(path)
    return status.f_blocks * status.f_frsize
