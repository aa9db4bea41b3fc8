"""Guests for `make test-cluster`. Each test gets copies of saved disks; a failed one leaves the logs of its guests behind."""

import fcntl
import os
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from _pytest.runner import runtestprotocol

from tests.support.kubernetes.real_cluster import FIGURES, Boot, Host, Scenario
from tools.cluster.disks import Disks
from tools.cluster.guest import Guest
from tools.cluster.hypervisor import hypervisor

_LAST_WORDS = "journalctl --no-pager -n 300; tail -n 40 /var/log/pods/*/*/*.log; ps -N --ppid 2 -o pid,stat,time,args"


_HAS_PANICKED = pytest.StashKey[bool]()
_REPEATED = "repeated"


def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
    """A test that has failed after the kernel of a guest had crashed runs once more. The summary says so."""
    if item.get_closest_marker("cluster") is None:
        return None
    item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
    reports = runtestprotocol(item, log=False, nextitem=nextitem)
    if item.stash.get(_HAS_PANICKED, False) and any(report.failed for report in reports):
        item.user_properties[:] = [(_REPEATED, True)]
        reports = runtestprotocol(item, log=False, nextitem=nextitem)
    for report in reports:
        item.ihook.pytest_runtest_logreport(report=report)
    item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
    return True


def pytest_terminal_summary(terminalreporter: Any) -> None:
    """A row for each outage."""
    passed = terminalreporter.stats.get("passed", [])
    rows = [
        (f"{report.head_line} {row[0]}".removeprefix("test_").replace("_", " "), *row[1:])
        for report in passed
        for key, row in report.user_properties
        if key == FIGURES
    ]
    if rows:
        terminalreporter.section("keys before, keys after, keys lost, seconds until /readyz")
    for name, *numbers in sorted(rows):
        terminalreporter.write_line(f"{''.join(f'{number:>6}' for number in numbers)}  {name}")
    for report in passed:
        if (_REPEATED, True) in report.user_properties:
            terminalreporter.write_line(f"ran twice, because the kernel of a guest crashed: {report.head_line}")


@pytest.fixture
def boot(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Boot]:
    """`boot(KIND, *parameters of the kernel)` powers the hosts of a kind of `tools.cluster.disks` on."""
    disks = Disks(hypervisor(int(os.environ.get("PYTEST_XDIST_WORKER", "gw0")[2:])))
    with (tmp_path_factory.getbasetemp().parent / "several-hosts.lock").open("w") as lock, ExitStack() as running:

        def start(kind: str, *parameters: str, copies: int = 1, workers: int = 0, is_busy: bool = False) -> list[Host]:
            saved = disks.with_backstay(kind) * copies + (disks.with_backstay("node") * workers if workers else [])
            runs_alone = is_busy or len(saved) > 1  # on two cores, etcd would miss its heartbeats beside another test
            fcntl.flock(lock, fcntl.LOCK_EX if runs_alone else fcntl.LOCK_SH)
            place = tmp_path_factory.mktemp("guests")
            running.callback(_remove_disks, place)
            guests = running.enter_context(disks.guests(saved, place))
            for guest in guests:
                guest.power_on(*parameters)
                running.callback(_keep_logs, guest, request.node)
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


def _keep_logs(guest: Guest, item: pytest.Item) -> None:
    if guest.has_panicked:
        item.stash[_HAS_PANICKED] = True
    elif guest.is_on:
        guest.run(_LAST_WORDS)  # goes into commands.log


def _remove_disks(place: Path) -> None:
    for disk in place.glob("*/*.raw"):
        disk.unlink()
