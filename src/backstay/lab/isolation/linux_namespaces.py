"""Creates Linux namespaces that give a lab a loopback-only network and, if required, a size-limited disk.

    refused = enclose()      moves this process and future children into new namespaces; returns "" or an error
    mount_disk(path, size)   mounts a file system that is visible only inside the namespaces
    enter(pid, room)         joins the namespaces of another process, for use by a second terminal

Commands in the namespaces can reach only the lab's ports, not other machines or other local services. Unprivileged
users can call `enclose` if the kernel allows them to create user namespaces. Without namespaces, `fence` and the lab's
tools reject addresses outside the lab. Call `enclose` and `enter` while the process is single-threaded.
"""

import ctypes
import fcntl
import os
import socket
import struct
import subprocess
import sys
from pathlib import Path

_NEW_USER, _NEW_NET, _NEW_MOUNT = 0x10000000, 0x40000000, 0x00020000
_ROOMS = (("user", _NEW_USER), ("net", _NEW_NET), ("mnt", _NEW_MOUNT))
_NO_SUID, _NO_DEVICES = 2, 4
_SET_INTERFACE_FLAGS = 0x8914
_IS_UP = 1
_REQUEST = struct.Struct("16sH14x")


def enclose() -> str:
    """Create and enter new user, network and mount namespaces. Returns an error message on failure, otherwise an empty string."""
    uid, gid = os.getuid(), os.getgid()
    try:
        _call("unshare", _NEW_USER | _NEW_NET | _NEW_MOUNT)
        Path("/proc/self/setgroups").write_text("deny")
        Path("/proc/self/uid_map").write_text(f"{uid} {uid} 1")
        Path("/proc/self/gid_map").write_text(f"{gid} {gid} 1")
        with socket.socket() as any_socket:
            fcntl.ioctl(any_socket, _SET_INTERFACE_FLAGS, _REQUEST.pack(b"lo", _IS_UP))
    except (OSError, AttributeError) as problem:
        return f"not permitted by the kernel: {problem}"
    return ""


def why_not() -> str:
    """Return the reason why the current user cannot create the lab's namespaces, or an empty string if they can. The
    test runs in a subprocess because it may fail partway through.
    """
    tried = subprocess.run([sys.executable, "-I", "-S", __file__], capture_output=True, text=True, check=False)
    return "" if tried.returncode == 0 else tried.stdout.strip() or "not permitted on this system"


def mount_disk(mount_point: Path, size_mebibytes: int) -> bool:
    """Mount a tmpfs of the given size at `mount_point`. Returns False if the mount fails."""
    options = f"size={size_mebibytes}m,mode=755".encode()
    try:
        _call("mount", b"tmpfs", bytes(mount_point), b"tmpfs", _NO_SUID | _NO_DEVICES, options)
    except OSError, AttributeError:
        return False
    return True


def room_of() -> str:
    """Return the ID of this process's network namespace. The supervisor records the ID because other processes cannot
    always read it.
    """
    return os.readlink("/proc/self/ns/net")


def enter(pid: int, room: str) -> bool:
    """Join the Linux namespaces of process `pid`, and return True on success. `room` is the ID of that process's
    network namespace, and is used to detect that the current process has already joined.
    """
    if room == room_of():
        return True
    descriptors = []
    try:
        for name, _ in _ROOMS:
            descriptors.append(os.open(f"/proc/{pid}/ns/{name}", os.O_RDONLY | os.O_CLOEXEC))
        here = os.getcwd()
        for descriptor, (_, kind) in zip(descriptors, _ROOMS, strict=True):
            _call("setns", descriptor, kind)
        os.chdir(here)
    except OSError, AttributeError:
        return False
    finally:
        for descriptor in descriptors:
            os.close(descriptor)
    return True


def _call(name: str, *arguments: int | bytes) -> None:
    """Call a C library function and raise `OSError` if it fails."""
    if getattr(ctypes.CDLL(None, use_errno=True), name)(*arguments) != 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))


if __name__ == "__main__":
    sys.stdout.write(refused := enclose())
    sys.exit(bool(refused))
