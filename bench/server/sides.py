"""The two servers. Both wait for the same disk, and one is loaded at a time."""

import os
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from unittest.mock import patch

from backstay.testing import Certificates, Etcd
from bench import measure
from tests.support.etcd.etcd_process import EtcdProcess, Tls
from tests.support.harness.peers import Peer

REST_SECONDS = 20.0
QUIET_SECONDS = 0.1
START_SECONDS = 600.0
"""Of a real etcd, which reads all of a large store first."""
FLAGS = {"quota-backend-bytes": str(8 << 30), "log-level": "error"}


@dataclass(frozen=True, slots=True)
class Served:
    """A server that runs. With `certificates` it lets nobody in without one."""

    endpoint: str
    pid: int
    certificates: Certificates | None = None

    def processor_seconds(self) -> float:
        """What it has used, with the processes that it started."""
        return measure.processor_seconds(self.pid)

    def wait_for_rest(self) -> None:
        """Wait until it has finished its background work, such as a checkpoint, which would slow down the other server."""
        until, used = time.monotonic() + REST_SECONDS, -1.0
        while used != (used := self.processor_seconds()) and time.monotonic() < until:
            time.sleep(QUIET_SECONDS)

    def resting_bytes(self) -> int:
        """The memory that it holds for itself once the processes that it started, for a checkpoint, have ended."""
        until = time.monotonic() + REST_SECONDS
        while measure.has_children(self.pid) and time.monotonic() < until:
            time.sleep(0.1)
        return measure.memory(self.pid)[0]


Start = Callable[[Path, Certificates | None, Mapping[str, str]], AbstractContextManager[Served]]


@dataclass(frozen=True, slots=True)
class Side:
    """`ours`, `theirs` or `earlier`; `start` serves a directory, with flags of etcd's beside the usual ones."""

    name: str
    start: Start


def sides(peer: Peer) -> tuple[Side, Side]:
    """Ours, and a real etcd."""

    @contextmanager
    def theirs(directory: Path, files: Certificates | None, flags: Mapping[str, str]) -> Iterator[Served]:
        tls = None
        if files is not None:
            tls = Tls(files.authority, files.server_certificate, files.server_key, files.certificate, files.key)
        arguments = [f"--{name}={value}" for name, value in {**FLAGS, **flags}.items()]
        etcd = EtcdProcess(peer, directory, extra_args=arguments, tls=tls)
        try:
            etcd.start(seconds=START_SECONDS)
            assert etcd.pid is not None
            yield Served(etcd.endpoint, etcd.pid, files)
        finally:
            etcd.stop()

    return Side("ours", _ours), Side("theirs", theirs)


def earlier(source: str) -> Side:
    """The backstay in the directory `source`, to see whether a change has made the server slower."""

    @contextmanager
    def start(directory: Path, files: Certificates | None, flags: Mapping[str, str]) -> Iterator[Served]:
        with ExitStack() as stack:
            with patch.dict(os.environ, PYTHONPATH=source):
                served = stack.enter_context(_ours(directory, files, flags))
            yield served

    return Side("earlier", start)


@contextmanager
def _ours(directory: Path, files: Certificates | None, flags: Mapping[str, str]) -> Iterator[Served]:
    directory.parent.mkdir(parents=True, exist_ok=True)
    with Etcd(directory, flags={**FLAGS, **flags}, certificates=files or False, waits_for_disk=True) as etcd:
        assert etcd.pid is not None
        yield Served(etcd.endpoint, etcd.pid, files)
