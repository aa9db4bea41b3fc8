"""Helpers that modify a snapshot file while a command is reading it.

Example:

    old, new = snapshot_of(b"o"), snapshot_of(b"n")     # two snapshots with the same page layout
    with ConcurrentChange(path, new, change, seconds):  # modifies `path` after `seconds`
        ...
"""

import hashlib
import os
import threading
import time
from collections.abc import Callable
from functools import cache
from pathlib import Path
from types import TracebackType

from backstay.snapshot.canonical import build_canonical
from backstay.snapshot.opened import open_file
from tests.support.backups.sample_repository import PAGE_SIZE, Cluster

KEYS, VALUE_BYTES = 1500, 1800
_PIECE_BYTES = 1 << 16


@cache
def snapshot_of(letter: bytes, *, keys: int = KEYS) -> bytes:
    """Return a snapshot in which every value is `letter` repeated."""
    cluster = Cluster()
    for number in range(keys):
        cluster.put(b"/registry/configmaps/%06d" % number, letter * VALUE_BYTES)
    pages: list[bytes] = []
    built = build_canonical(cluster.entries(), cluster.elements(), page_size=PAGE_SIZE, sink=pages.extend)
    content = built.meta_pages + b"".join(pages)
    return content + hashlib.sha256(content).digest()


def letters_in(database: Path) -> set[int]:
    """Return the distinct letters in the database's values. Each test snapshot fills its values with a single letter,
    so two letters mean that two snapshots were mixed.
    """
    with open_file(database) as store:
        return {each for record in store.records() for each in record.item.value}


def overwrite(path: Path, content: bytes) -> None:
    """Overwrite the file in place, chunk by chunk, like `cp` or `rsync --inplace`."""
    with path.open("r+b", buffering=0) as file:
        for start in range(0, len(content), _PIECE_BYTES):
            file.write(content[start : start + _PIECE_BYTES])


def overwrite_at_once(path: Path, content: bytes) -> None:
    """Overwrite the file in a single write, then restore its modification time."""
    before = path.stat()
    with path.open("r+b", buffering=0) as file:
        file.write(content)
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


def cut_short(path: Path, content: bytes) -> None:
    """Truncate the file to a third of the length of `content`."""
    os.truncate(path, len(content) // 3)


def replace(path: Path, content: bytes) -> None:
    """Replace the file atomically by renaming a new file over it."""
    new = path.with_name("new")
    new.write_bytes(content)
    new.replace(path)


def leave_alone(path: Path, content: bytes) -> None:
    """Leave the file unchanged."""


def give_another_name(path: Path, content: bytes) -> None:
    """Rename the file, like a script that moves old backups aside."""
    path.rename(path.with_name("moved"))


def link(path: Path, content: bytes) -> None:
    """Create a hard link to the file, like backup tools that use hard links to save disk space."""
    path.with_name("linked").hardlink_to(path)


def restrict(path: Path, content: bytes) -> None:
    """Make the file accessible only to its owner."""
    path.chmod(0o600)


Change = Callable[[Path, bytes], None]
DAMAGING: tuple[Change, ...] = (overwrite, overwrite_at_once, cut_short)
HARMLESS: tuple[Change, ...] = (replace, leave_alone)


class ConcurrentChange:
    """A context manager that modifies a file from a background thread after a delay. On exit, it waits for the
    modification to finish.
    """

    def __init__(self, path: Path, content: bytes, change: Change, seconds: float) -> None:
        self._thread = threading.Thread(target=self._run, args=(path, content, change, seconds))

    def _run(self, path: Path, content: bytes, change: Change, seconds: float) -> None:
        time.sleep(seconds)
        change(path, content)

    def __enter__(self) -> None:
        self._thread.start()

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._thread.join()
