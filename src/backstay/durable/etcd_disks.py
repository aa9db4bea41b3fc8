"""Find the file systems that a running etcd uses, based on the kernel's table of file locks.

etcd locks its database and WAL files, even when it is embedded in k3s, and any user can read these locks in
/proc/locks. There is therefore no need to read etcd's configuration or to list its open files, which backstay's systemd
units are not permitted to do. The WAL locks are not owned by a process, so they are visible even from a pod.

Mistaking another application for etcd is harmless, because backstay then only limits its own use of that application's
disk.
"""

import functools
import os
import re
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

from backstay.durable.mounts import mount_of

_EXCLUSIVE_LOCK = re.compile(
    r"^\d+: (?P<kind>OFDLCK|FLOCK) +ADVISORY +WRITE +(?P<pid>-?\d+) (?P<major>\w+):(?P<minor>\w+):\d+ 0 EOF$",
    re.MULTILINE,
)
_LOCKS_OF_A_LOG = 2
"""The minimum number of WAL locks that etcd holds: one on the current segment and one on the next."""
_BORROWING = ("overlay", "zfs")
"""File systems whose underlying device is not reported and may be etcd's disk."""
_VALID_SECONDS = 5
"""How long to cache /proc/locks. Reading it takes milliseconds and blocks all file locking in the meantime."""


def is_etcd_disk(target: Path | int) -> bool:
    """Check whether a running etcd may be writing to the file system of `target`, which is a directory or a file descriptor."""
    devices = _devices(int(time.monotonic() / _VALID_SECONDS))
    mount = mount_of(target) if devices else None
    return mount is not None and (mount.device in devices or mount.file_system in _BORROWING)


def etcd_devices(locks: str, is_server: Callable[[int], bool]) -> set[int]:
    """Return the devices that hold an etcd WAL or database.

    `locks` is the content of /proc/locks, and `is_server` checks whether a PID belongs to etcd.
    """
    logs = Counter[int]()
    databases = set()
    for lock in _EXCLUSIVE_LOCK.finditer(locks):
        device = os.makedev(int(lock["major"], 16), int(lock["minor"], 16))
        if lock["kind"] == "OFDLCK":
            logs[device] += 1
        elif is_server(int(lock["pid"])):
            databases.add(device)
    return databases | {device for device, count in logs.items() if count >= _LOCKS_OF_A_LOG}


@functools.lru_cache(maxsize=1)
def _devices(_period: int) -> set[int]:
    try:
        return etcd_devices(Path("/proc/locks").read_text(encoding="ascii"), _is_server)
    except OSError:
        return set()


def _is_server(pid: int) -> bool:
    """Check whether the process is etcd or `backstay serve`."""
    try:
        words = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
    except OSError:
        return False
    names = [os.path.basename(word) for word in words]
    return names[0].startswith(b"etcd") or {b"backstay", b"serve"} <= set(names)
