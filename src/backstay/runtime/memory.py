"""Determine how much memory is available to this process, and adjust its priority for the OOM killer."""

import contextlib
import errno
import os
from collections.abc import Iterator
from pathlib import Path
lazy import ctypes

HIGHEST_OOM_SCORE = 1000
_CLOSE_ON_EXEC = 1
_RWF_NOWAIT = 8


def raise_oom_score() -> None:
    """Make the OOM killer select this process and its children before etcd. This does not require privileges, so it
    also works in pods.
    """
    with contextlib.suppress(OSError):  # The OOM score exists only on Linux.
        Path("/proc/self/oom_score_adj").write_text(str(HIGHEST_OOM_SCORE), encoding="ascii")


def create_in_memory(name: str) -> int:
    """Create an anonymous in-memory file and return its descriptor. Raises `OSError` on failure, including on systems
    other than Linux.

    If `os.memfd_create` is missing, the C library is called directly. The conda-forge and older uv builds of Python
    lack that function because they are compiled against an old glibc.
    """
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name)
    create = getattr(ctypes.CDLL(None, use_errno=True), "memfd_create", None)
    if create is None:
        raise OSError(errno.ENOSYS, "this system does not support in-memory files")
    descriptor = int(create(name.encode(), _CLOSE_ON_EXEC))
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor


def is_in_memory(descriptor: int) -> bool:
    """Check whether the file was created by `create_in_memory`."""
    return os.path.realpath(f"/proc/self/fd/{descriptor}").startswith("/memfd:")


def is_in_page_cache(descriptor: int, offset: int) -> bool:
    """Check whether the byte at `offset` can be read without waiting for the disk. Return False if this cannot be
    determined.

    This calls the C library because the conda-forge and uv builds of Python do not provide `os.RWF_NOWAIT`.
    """
    preadv2 = getattr(ctypes.CDLL(None), "preadv64v2", None)
    if preadv2 is None:
        return False
    byte = ctypes.c_char()
    vector = (ctypes.c_size_t * 2)(ctypes.addressof(byte), 1)
    return int(preadv2(descriptor, vector, 1, ctypes.c_int64(offset), _RWF_NOWAIT)) >= 0


def available_memory(root: Path = Path("/")) -> int:
    """Return the available memory in bytes, taking both the machine and this process's cgroups into account, or 0 if it
    is unknown.
    """
    of_machine = _figures(root / "proc/meminfo").get("MemAvailable:", 0) << 10
    return max(0, min([of_machine, *_left_in_control_groups(root)]))


def _left_in_control_groups(root: Path) -> Iterator[int]:
    """Yield each cgroup's memory limit minus its unreclaimable usage. In a container, the top-level directory is the
    container's own cgroup.
    """
    top = root / "sys/fs/cgroup"
    for line in _text(root / "proc/self/cgroup").splitlines():
        _, controllers, path = line.split(":", 2)
        own = Path(path.lstrip("/"))
        for group in (own, *own.parents):
            if not controllers:
                yield from _left_in_version_2(top / group)
            elif "memory" in controllers.split(","):
                yield from _left_in_version_1(top / "memory" / group)


def _left_in_version_2(group: Path) -> Iterator[int]:
    for name in ("memory.max", "memory.high"):
        if (limit := _text(group / name).strip()).isdecimal():
            used = _figures(group / "memory.stat")
            yield int(limit) - used.get("anon", 0) - used.get("shmem", 0)


def _left_in_version_1(group: Path) -> Iterator[int]:
    figures = _figures(group / "memory.stat")
    if limit := figures.get("hierarchical_memory_limit"):
        yield limit - figures.get("total_rss", 0) - figures.get("total_shmem", 0)


def _figures(file: Path) -> dict[str, int]:
    rows = map(str.split, _text(file).splitlines())
    return {row[0]: int(row[1]) for row in rows if len(row) > 1 and row[1].isdecimal()}


def _text(file: Path) -> str:
    try:
        return file.read_text(errors="replace")
    except OSError:
        return ""
