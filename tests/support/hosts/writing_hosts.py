"""Fixtures for a real three-member cluster and a simulated laptop, with a client per host that records every
acknowledged write.
"""

import contextlib
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from backstay.errors import BackstayError
from tests.support.harness import peers
from tests.support.hosts.kubelet import ControlPlane
from tests.support.hosts.laptop import Laptop
from tests.support.hosts.three_hosts import Hosts, quickly
from tests.support.incidents.recoveries import fill

EVERYBODY = ["cp1", "cp2", "cp3"]


class Write(NamedTuple):
    key: bytes
    revision: int
    sent: float
    answered: float


@contextlib.contextmanager
def writing(hosts: Hosts) -> Iterator[list[Write]]:
    ledger, ended = list[Write](), threading.Event()

    def write(plane: ControlPlane) -> None:
        while not ended.wait(0.3):
            key, sent = b"/ledger/%b/%d" % (plane.name.encode(), time.monotonic_ns()), time.monotonic()
            with contextlib.suppress(BackstayError), quickly(plane) as client:
                ledger.append(Write(key, client.kv.put(key, b"1").header.revision, sent, time.monotonic()))

    clients = [threading.Thread(target=write, args=(plane,)) for plane in hosts]
    for client in clients:
        client.start()
    try:
        hosts["cp1"].wait_for(lambda: len(ledger) > 3, "no write is acknowledged")
        yield ledger
    finally:
        ended.set()
        for client in clients:
            client.join()


def missing(plane: ControlPlane, ledger: list[Write]) -> set[bytes]:
    written = {write.key for write in ledger}
    with plane.client() as client:
        return written - {item.key for item in client.kv.range(b"/ledger/", range_end=b"/ledger0").items}


@pytest.fixture
def hosts(tmp_path: Path) -> Iterator[Hosts]:
    with Hosts(tmp_path, peers.newest(), grows=True) as hosts:
        hosts.wait_ready()
        fill(hosts["cp1"], 20)
        yield hosts


@pytest.fixture
def laptop(tmp_path: Path) -> Laptop:
    return Laptop(tmp_path)
