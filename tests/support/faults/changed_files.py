"""Files that change while a command reads them: two snapshots of the same shape, and somebody who puts one over the other.

old, new = snapshot_of(b"o"), snapshot_of(b"n")        every page of one fits into the other
with ConcurrentChange(path, new, change, seconds): ... after so many seconds it changes the file at `path`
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
    """A snapshot whose values consist of `letter`."""
    cluster = Cluster()
    for number in range(keys):
        cluster.put(b"/registry/configmaps/%06d" % number, letter * VALUE_BYTES)
    pages: list[bytes] = []
    built = build_canonical(cluster.entries(), cluster.elements(), page_size=PAGE_SIZE, sink=pages.extend)
    content = built.meta_pages + b"".join(pages)
    return content + hashlib.sha256(content).digest()


def letters_in(database: Path) -> set[int]:
    """The letters that the values of a database consist of: two are a mixture."""
    with open_file(database) as store:
        return {each for record in store.records() for each in record.item.value}


def overwrite(path: Path, content: bytes) -> None:
    """As `cp` and `rsync --inplace` do: piece by piece."""
    with path.open("r+b", buffering=0) as file:
        for start in range(0, len(content), _PIECE_BYTES):
            file.write(content[start : start + _PIECE_BYTES])


def overwrite_at_once(path: Path, content: bytes) -> None:
    """In a single write, after which the old time of the last write is set again."""
    before = path.stat()
    with path.open("r+b", buffering=0) as file:
        file.write(content)
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


def cut_short(path: Path, content: bytes) -> None:
    """To a third."""
    os.truncate(path, len(content) // 3)


def replace(path: Path, content: bytes) -> None:
    """As whoever is careful does: by a new file that gets the name."""
    new = path.with_name("new")
    new.write_bytes(content)
    new.replace(path)


def leave_alone(path: Path, content: bytes) -> None:
    """Nothing happens."""


def give_another_name(path: Path, content: bytes) -> None:
    """As who moves old backups aside."""
    path.rename(path.with_name("moved"))


def link(path: Path, content: bytes) -> None:
    """As tools that keep many days in little space."""
    path.with_name("linked").hardlink_to(path)


def restrict(path: Path, content: bytes) -> None:
    """To its owner."""
    path.chmod(0o600)


Change = Callable[[Path, bytes], None]
DAMAGING: tuple[Change, ...] = (overwrite, overwrite_at_once, cut_short)
HARMLESS: tuple[Change, ...] = (replace, leave_alone)


class ConcurrentChange:
    """Makes one change on a thread while the `with` block runs, which lasts until it is made."""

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
