"""Guests for `make test-cluster`. Each test gets copies of saved disks; a failed one leaves the logs of its guests behind."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from tests.support.real_cluster import FIGURES, Boot, Host, Scenario
from tools.cluster.disks import Disks
from tools.cluster.guest import Guest
from tools.cluster.hypervisor import hypervisor

_LAST_WORDS = "journalctl --no-pager -n 300; tail -n 40 /var/log/pods/*/*/*.log; ps -N --ppid 2 -o pid,stat,time,args"


def pytest_terminal_summary(terminalreporter: Any) -> None:
    """A row for each outage."""
    rows = [
        (f"{report.head_line} {name}".removeprefix("test_").replace("_", " "), *numbers)
        for report in terminalreporter.stats.get("passed", [])
        for key, (name, *numbers) in report.user_properties
        if key == FIGURES
    ]
    if rows:
        terminalreporter.section("keys before, keys after, keys lost, seconds until /readyz")
    for name, *numbers in sorted(rows):
        terminalreporter.write_line(f"{''.join(f'{number:>6}' for number in numbers)}  {name}")


@pytest.fixture
def boot(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Boot]:
    """`boot(KIND, *parameters of the kernel)` powers the hosts of a kind of `tools.cluster.disks` on."""
    disks = Disks(hypervisor(int(os.environ.get("PYTEST_XDIST_WORKER", "gw0")[2:])))
    with ExitStack() as running:

        def start(kind: str, *parameters: str, copies: int = 1) -> list[Host]:
            place = tmp_path_factory.mktemp("guests")
            running.callback(_remove_disks, place)
            guests = running.enter_context(disks.guests(disks.with_backstay(kind) * copies, place))
            for guest in guests:
                guest.power_on(*parameters)
                running.callback(_keep_logs, guest)
            return [Host(guest) for guest in guests]

        yield start


@pytest.fixture
def host(boot: Boot) -> Host:
    """A healthy cluster of one node."""
    (host,) = boot("control-plane")
    host.until_ready()
    return host


@pytest.fixture
def scenario(request: pytest.FixtureRequest) -> Scenario:
    return Scenario(lambda name, value: request.node.user_properties.append((name, value)))


def _keep_logs(guest: Guest) -> None:
    if guest.is_on:
        guest.run(_LAST_WORDS)  # goes into commands.log


def _remove_disks(place: Path) -> None:
    for disk in place.glob("*/*.raw"):
        disk.unlink()
