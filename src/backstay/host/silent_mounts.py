"""Finds mounted file systems whose server does not answer, and keeps `doctor` and `recover` from waiting for them for ever.

A call on such a file system cannot be interrupted. So it runs in a thread of its own, which is left behind if it does not return.
`Host.silent_mounts` keeps the result for the whole command. Only Linux lists its mounts in /proc.
"""

import contextlib
import os
import re
import threading
import time
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from backstay.durable.mounts import read_mount_table

ANSWER_SECONDS = 3.0
_MOST_LINKS = 40
WITH_SERVER = re.compile(r"nfs4?$|cifs|smb|9p|vboxsf|virtiofs|fuse(?!ctl)|gluster|ceph|vmhgfs|prl_fs|lustre")
"""The types of file systems whose files are kept by another machine or process."""


class Mount(NamedTuple):
    """A mounted file system. For NFS, `source` is `SERVER:/PATH`."""

    source: str
    place: Path
    kind: str


def find(table: Path) -> tuple[Mount, ...]:
    """The mounts in `table` (/proc/mounts) that do not answer in time. An error, such as a missing permission, is an answer."""
    asked = {mount: threading.Thread(target=_ask, args=(mount.place,), daemon=True) for mount in _with_server(table)}
    for thread in asked.values():
        thread.start()
    deadline = time.monotonic() + ANSWER_SECONDS
    for thread in asked.values():
        thread.join(max(0.0, deadline - time.monotonic()))
    return tuple(mount for mount, thread in asked.items() if thread.is_alive())


def is_below(path: Path, mounts: Iterable[Mount]) -> bool:
    """Whether the way to `path` leads into one of `mounts`. Links are followed one by one, so that no such mount is touched."""
    places = {mount.place for mount in mounts}
    if not places:
        return False
    current = Path("/")
    remaining = list(path.absolute().parts)
    links = 0
    while remaining and links <= _MOST_LINKS:
        current = Path(os.path.normpath(current / remaining.pop(0)))
        if current in places:
            return True
        with contextlib.suppress(OSError):  # it is not a link
            remaining[:0] = current.readlink().parts
            current = current.parent
            links += 1
    return False


def _with_server(table: Path) -> list[Mount]:
    served = (entry for entry in read_mount_table(table) if WITH_SERVER.match(entry.file_system))
    return [Mount(entry.source, Path(entry.point), entry.file_system) for entry in served]


def _ask(path: Path) -> None:
    with contextlib.suppress(OSError):
        os.statvfs(path)  # NFS always asks its server for this, whereas it may answer `stat` from its cache
