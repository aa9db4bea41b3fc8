"""Finds the file systems on which an etcd is running, from the kernel's table of file locks.

etcd locks its database and the files of its log, also inside k3s. Every user may read /proc/locks, so this needs neither etcd's
settings nor the right to inspect its process, which our units lack. The locks of the log belong to no process, so even a pod
sees them. If we mistake another program for etcd, we only leave it room too.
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
"""etcd locks at least the current file of its log, and the next one."""
_BORROWING = ("overlay", "zfs")
"""These file systems take their room from a disk that they do not name, which may be etcd's."""
_VALID_SECONDS = 5
"""Reading the table takes milliseconds, in which no program can lock a file."""


def is_etcd_disk(target: Path | int) -> bool:
    """Whether a running etcd writes to the file system of `target`, which is a directory or a file descriptor."""
    devices = _devices(int(time.monotonic() / _VALID_SECONDS))
    mount = mount_of(target) if devices else None
    return mount is not None and (mount.device in devices or mount.file_system in _BORROWING)


def etcd_devices(locks: str, is_server: Callable[[int], bool]) -> set[int]:
    """The devices with a log or a database of etcd. `locks` is the text of /proc/locks, and `is_server` gets a process id."""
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
    """Whether the process is etcd or `backstay serve`."""
    try:
        words = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
    except OSError:
        return False
    names = [os.path.basename(word) for word in words]
    return names[0].startswith(b"etcd") or {b"backstay", b"serve"} <= set(names)
