"""A simulated host on which a real etcd, the state directory and temporary files share one small disk. Requires root."""

import contextlib
import ctypes
import os
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from backstay.etcd import Client, ConnectionOptions
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness.peers import NOT_FOUND, Peer

MIB = 1 << 20
DATABASE_BYTES = 24 * MIB
_CLONE_NEWNS = 0x20000
_NOTES_BYTES = 2 * MIB
"""How much of the disk space reserved for etcd may be used during a command. This allows for the command's state files
and the test client's writes.
"""


def on_shared_disk(root: Path, peer: Peer, scene: Callable[[SharedDisk], None]) -> None:
    """Run `scene` in a thread with a private mount namespace, which is visible only to that thread and its child processes."""

    def play() -> None:
        if sys.platform != "linux" or ctypes.CDLL(None).unshare(_CLONE_NEWNS):
            pytest.skip(f"{NOT_FOUND}private mounts: they need root")
        mount("--make-rprivate", "/")
        disk = root / "var/lib"
        disk.mkdir(parents=True)
        mount("-t", "tmpfs", "-o", "size=2g", "none", disk)
        (disk / "tmp").mkdir()
        with (
            EtcdProcess(peer, disk / "etcd", log_path=root / "etcd.log") as etcd,
            Client(ConnectionOptions.of([etcd.endpoint])) as client,
        ):
            for number in range(DATABASE_BYTES // MIB):
                client.kv.put(b"/large/%d" % number, os.urandom(MIB))
            client.maintenance.defragment()  # Defragment so that all data is in the database file.
            scene(SharedDisk(root, etcd, client))

    with ThreadPoolExecutor(1) as thread:
        thread.submit(play).result()


def mount(*words: str | Path) -> None:
    subprocess.run(["mount", "--no-mtab", *words], check=True)


def eventually(condition: Callable[[], bool]) -> None:
    assert wait_until(condition, SystemClock(), timeout=120, interval=0.05)


class SharedDisk:
    """A small disk shared by etcd and backstay. `root`, the working directory for commands, is on a different disk."""

    def __init__(self, root: Path, etcd: EtcdProcess, client: Client) -> None:
        self.root = root
        self.disk = root / "var/lib"
        self.etcd = etcd
        self.client = client
        self.environment = {
            "PATH": str(etcd.peer.etcd.parent),
            "TMPDIR": str(self.disk / "tmp"),
            "BACKSTAY_STATE_DIR": str(self.disk / "backstay"),
            "BACKSTAY_SANDBOX": str(root),
            "ETCDCTL_ENDPOINTS": etcd.endpoint,
        }
        (root / "etc/systemd/system").mkdir(parents=True)
        flags = f"--data-dir /var/lib/etcd --listen-client-urls {etcd.endpoint} --advertise-client-urls {etcd.endpoint}"
        (root / "etc/systemd/system/etcd.service").write_text(f"[Service]\nExecStart=/usr/bin/etcd {flags}\n")

    def replace_file(self, path: str, text: str) -> None:
        """Bind-mount a file containing `text` over the system file `path`."""
        own = self.root / Path(path).name
        own.write_text(text)
        mount("--bind", own, path)

    def set_memory(self, *, is_plentiful: bool) -> None:
        self.replace_file("/proc/meminfo", f"MemAvailable: {8_000_000 if is_plentiful else 400_000} kB\n")

    @property
    def used_bytes(self) -> int:
        figures = os.statvfs(self.disk)
        return (figures.f_blocks - figures.f_bfree) * figures.f_frsize

    def leave_free(self, size: int) -> None:
        mount("-o", f"remount,size={self.used_bytes + size}", self.disk)

    def start(self, line: str, *before: str) -> subprocess.Popen[str]:
        words = [*before, sys.executable, "-m", "backstay", *line.split()]
        return subprocess.Popen(
            words, cwd=self.root, env=self.environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )

    def say(self, line: str, *statuses: int, before: tuple[str, ...] = ()) -> str:
        """Run a command, assert that its exit status is in `statuses` (0 by default) and return its output joined into
        one line.
        """
        with self.start(line, *before) as process:
            text = process.communicate()[0]
        assert process.returncode in (statuses or (0,)), f"{line}: {process.returncode}\n{text}"
        return " ".join(text.split())

    @contextlib.contextmanager
    def unharmed(self, what: str) -> Iterator[None]:
        """Assert that the block does not starve etcd of disk space.

        The free space reserved for etcd must never shrink by more than a small allowance (`_NOTES_BYTES`), even
        briefly. A client also writes to etcd throughout the block, and every write must succeed. These writes are
        skipped if the reserved space is no larger than the allowance.
        """
        least = self._free_reserve() - _NOTES_BYTES
        is_over = threading.Event()

        def write() -> None:
            while not is_over.wait(0.05):
                self.client.kv.put(b"/small", b"value")

        def watch() -> None:
            while not is_over.wait(0.002):
                assert self._free_reserve() >= least, f"{what} takes etcd's reserve"

        with ThreadPoolExecutor(2) as threads:
            jobs = [threads.submit(watch), *([threads.submit(write)] if least > 0 else [])]
            try:
                yield
            finally:
                is_over.set()
            for job in jobs:
                job.result()

    def _free_reserve(self) -> int:
        figures = os.statvfs(self.disk)
        return min(min(figures.f_bavail, figures.f_blocks // 5) * figures.f_frsize, 256 * MIB)
