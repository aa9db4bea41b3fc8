"""Checks the fourth guarantee of the lifecycle test: only recoveries and repairs use the disk space reserved for etcd,
and the manual lists every file that backstay leaves on a host.
"""

import contextlib
import fnmatch
import os
import re
import threading
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from tests.support.hosts.kubelet import DATA
from tests.support.life.machine import USER, Machine
from tests.support.samples.released_program import ROOT

MARK = "marked-Vq7xK2mZp9Lw4Rt8"
"""A canary value that reveals plaintext cluster data in files. It is stored in both a Secret and a ConfigMap, because
the API server may encrypt Secrets.
"""
_SEARCHED = ("/var/lib", "/var/tmp", "/var/log", "/tmp", "/dev/shm", "/run", "/home", "/mnt")
_SEARCHED_SETTINGS = ("/etc/backstay", "/etc/kubernetes", "/etc/systemd/system")
_OF_OTHERS = (
    *(DATA, "/var/lib/tmp", "/var/lib/application.log", "/var/lib/kubelet", "/var/lib/sudo", "/mnt/share/cron"),
    *("/var/log/*.log", "/var/log/*.service", "/run/kubelet", "/run/sudo"),
    *("/etc/kubernetes/pki", "/etc/kubernetes/manifests", "/etc/kubernetes/*.conf", "/etc/kubernetes/enc*"),
    *(f"/home/{USER}/.bash*", f"/home/{USER}/.profile", f"/home/{USER}/.sudo*"),
)
_PLACEHOLDERS = {
    "STATE": "/var/lib/backstay",
    "SCRATCH": "/var/tmp",
    "DATA": DATA,
    "REPOSITORY": "[0-9a-f]" * 16 + "*",
    "~": f"/home/{USER}",
}
_NOTES_BYTES = 2 << 20
"""The disk space allowed per step for backstay's state files and the test client's writes."""


class Row(NamedTuple):
    """A path pattern from the manual's table of files. `is_plain` is true if matching files may contain plaintext
    values, and `is_unfinished` is true if they are temporary.
    """

    pattern: str
    is_plain: bool
    is_unfinished: bool = False


def table_of_manual() -> list[Row]:
    section = (ROOT / "docs/reference/host.md").read_text().split("\n## ")[1]
    rows = []
    for line in section.splitlines():
        if line.startswith("| `"):
            where, _, _, values, _ = (cell.strip() for cell in line.strip("|").split("|"))
            where = re.sub("|".join(_PLACEHOLDERS), lambda name: _PLACEHOLDERS[name[0]], where)
            rows += [Row(pattern, values == "plain", ".part-" in pattern) for pattern in re.findall("`(.+?)`", where)]
    return rows


def faults_of_files(root: Path, *, is_after_kill: bool = False) -> Iterator[str]:
    """Yield a message for each file under `root` that is undocumented, leaks the Secret or was left behind.

    A killed command may leave temporary files, but they must not contain the canary value.
    """
    rows = [*table_of_manual(), Row("/mnt", is_plain=False)]
    for name, content in _files(root):
        row = next((row for row in rows if _is_within(name, row.pattern)), None)
        if row is None:
            yield f"the manual does not list {name}"
        elif MARK.encode() in content and (row.is_unfinished or not row.is_plain):
            yield f"{name} has the Secret in plain text"
        elif name.startswith("/var/tmp/") and not is_after_kill:
            yield f"{name} was left behind"


def _files(root: Path) -> Iterator[tuple[str, bytes]]:
    for top in (*_SEARCHED, *_SEARCHED_SETTINGS):
        for directory, _, names in os.walk(f"{root}{top}"):
            for file in (Path(directory, name) for name in names):
                name = f"/{file.relative_to(root)}"
                if not file.is_symlink() and file.is_file() and not any(_is_within(name, one) for one in _OF_OTHERS):
                    with contextlib.suppress(FileNotFoundError):  # The archive service may delete files concurrently.
                        yield name, file.read_bytes()


def _is_within(name: str, pattern: str) -> bool:
    return fnmatch.fnmatchcase(name, pattern) or fnmatch.fnmatchcase(name, f"{pattern}/*")


@contextlib.contextmanager
def watched_reserve(machines: Iterable[Machine]) -> Iterator[list[str]]:
    """Detect whether anything uses the disk space reserved for etcd during the block.

    Yields an initially empty list. If a machine's reserved space shrinks by more than a small allowance
    (`_NOTES_BYTES`), even briefly, the machine's name is added to the list and monitoring stops.
    """
    disks = {machine.name: machine.path("/var/lib") for machine in machines}
    before = {name: _free_reserve(disk) for name, disk in disks.items()}
    touched: list[str] = []
    is_over = threading.Event()

    def watch() -> None:
        while not touched and not is_over.wait(0.01):
            touched.extend(name for name, disk in disks.items() if _free_reserve(disk) < before[name] - _NOTES_BYTES)

    with ThreadPoolExecutor(1) as thread:
        watching = thread.submit(watch)
        try:
            yield touched
        finally:
            is_over.set()
        watching.result()


def _free_reserve(disk: Path) -> int:
    figures = os.statvfs(disk)
    return min(figures.f_bavail * figures.f_frsize, figures.f_blocks * figures.f_frsize // 5, 256 << 20)
