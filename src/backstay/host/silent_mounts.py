"""Detects mounts whose server is unresponsive, so that `doctor` and `recover` do not hang on them.

A call on an unresponsive mount cannot be interrupted, so it runs in its own thread, which is abandoned if it does not
return. `Host.silent_mounts` caches the result for the duration of the command. Detection only works on Linux, which
lists its mounts in /proc.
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
"""The file system types that are served by another machine or process."""


class Mount(NamedTuple):
    """A mounted file system. For NFS, `source` is `SERVER:/PATH`."""

    source: str
    place: Path
    kind: str


def find(table: Path) -> tuple[Mount, ...]:
    """Return the mounts in `table` (/proc/mounts) that do not respond in time. A mount that returns an error, such as
    permission denied, is considered responsive.
    """
    asked = {mount: threading.Thread(target=_ask, args=(mount.place,), daemon=True) for mount in _with_server(table)}
    for thread in asked.values():
        thread.start()
    deadline = time.monotonic() + ANSWER_SECONDS
    for thread in asked.values():
        thread.join(max(0.0, deadline - time.monotonic()))
    return tuple(mount for mount, thread in asked.items() if thread.is_alive())


def is_below(path: Path, mounts: Iterable[Mount]) -> bool:
    """Check whether resolving `path` would enter one of `mounts`. Symlinks are resolved one at a time to avoid
    accessing those mounts.
    """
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
        with contextlib.suppress(OSError):  # `readlink` fails if the path is not a symlink.
            remaining[:0] = current.readlink().parts
            current = current.parent
            links += 1
    return False


def _with_server(table: Path) -> list[Mount]:
    served = (entry for entry in read_mount_table(table) if WITH_SERVER.match(entry.file_system))
    return [Mount(entry.source, Path(entry.point), entry.file_system) for entry in served]


def _ask(path: Path) -> None:
    with contextlib.suppress(OSError):
        os.statvfs(path)  # On NFS, `statvfs` always contacts the server, whereas `stat` may be served from the cache.
