"""Clusters of three and five control planes through everything that the guide promises, on each release of etcd.

    make test-recovery PYTEST_ARGS='-n0 tests/recovery/members'       on the newest release; `make soak` has the older ones

With -n0, the last lines are a table of what was measured. Promised on two quiet cores: the first API server within 30 s,
three voters within 60 s and five within 90, old members gone within 15, no writer that waits for 2.
What is asserted holds on any machine.

The checks of one file share their hosts, and each leaves voters that hold the same for the next one.
"""

import random
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from backstay.etcd.client import Client
from backstay.etcd.messages.transactions import Operation
from tests.support.harness import peers
from tests.support.harness.peers import Peer
from tests.support.hosts.three_hosts import Hosts
from tests.support.incidents.recoveries import save
from tests.support.server.member_soak import TOGETHER, VALUE_BYTES, VALUES, Report

VERSIONS = [version for version in peers.VERSIONS if version not in ("3.5.1", "3.4.23")]
LOADING_SECONDS = 60.0
"""For 800 KiB, on a machine that is busy with other things."""


MEASURED: dict[str, dict[str, str]] = {}
"""What was promised -> release -> figures."""


@pytest.fixture(scope="module", params=peers.each_release(VERSIONS))
def peer(request: pytest.FixtureRequest) -> Peer:
    return peers.peer(request.param)


@pytest.fixture(scope="module")
def hosts(request: pytest.FixtureRequest, peer: Peer, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hosts]:
    """Three hosts, or as many as the file's `HOSTS` says, with 100 MB."""
    with Hosts(tmp_path_factory.mktemp(f"etcd-{peer.version}"), peer, getattr(request.module, "HOSTS", 3)) as hosts:
        hosts.wait_ready()
        with hosts["cp1"].client() as usual:
            options = replace(usual.options, command_timeout_seconds=LOADING_SECONDS)
        with Client(options) as client:
            for first in range(0, VALUES, TOGETHER):
                keys = [b"/registry/configmaps/default/%06d" % number for number in range(first, first + TOGETHER)]
                client.kv.txn((), tuple(Operation.put(key, random.randbytes(VALUE_BYTES)) for key in keys))
        yield hosts


@pytest.fixture
def backup(hosts: Hosts, tmp_path: Path) -> Path:
    return save(hosts["cp1"], tmp_path / "etcd.db")


@pytest.fixture
def tell(peer: Peer) -> Report:
    """Say what was measured: now, and in the table at the end."""

    def tell(what: str, figures: str) -> None:
        MEASURED.setdefault(what, {})[peer.version] = figures
        sys.stdout.write(f"\n{peer}: {what}: {figures}\n")

    return tell


def pytest_terminal_summary(terminalreporter: Any) -> None:
    if MEASURED:
        terminalreporter.section("several members")
        for what, figures in MEASURED.items():
            terminalreporter.write_line(what)
            for version, figure in figures.items():
                terminalreporter.write_line(f"  {version:8} {figure}")
