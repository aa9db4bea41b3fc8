"""A running cluster is defragmented under load, one member after the other, and a slow one stops the round."""

import json
import signal
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from itertools import pairwise

import pytest

from backstay import errors
from backstay.defragment import online
from backstay.errors import BackstayError
from backstay.etcd.connection_options import Endpoint
from backstay.etcd.services.maintenance import Maintenance
from backstay.runtime.clock import SystemClock
from tests.support.harness.suspension import suspend
from tests.support.hosts.kubelet import ControlPlane
from tests.support.hosts.three_hosts import Hosts, command
from tests.support.server.acknowledged import writing
from tests.support.server.member_soak import Report

WAIT_SECONDS = 2.0


def test_members_are_defragmented_one_after_the_other(hosts: Hosts, tell: Report) -> None:
    leader, there = hosts.leader(), ",".join(plane.endpoint for plane in hosts)
    for plane in hosts:
        plane.wait_ready()
    with ExitStack() as opened:
        for plane in hosts:
            client = opened.enter_context(plane.client())
            opened.enter_context(writing(client, f"load-{plane.name}")).wait_for(20)
        status, said, problem = command(hosts["cp1"], "defragment", "--compact", "--endpoints", there, "-o", "json")
    assert status == 0, problem
    done = json.loads(said)["members"]
    spans = sorted((span, plane.name) for plane in hosts for span in defragmented(plane))
    assert len(spans) == 3
    assert all(earlier[1] <= later[0] for (earlier, _), (later, _) in pairwise(spans))
    assert [name for _, name in spans] == [each["name"] for each in done]
    assert spans[-1][1] == leader
    stood = ", ".join(f"{each['name']} {each['seconds']:.1f} s" for each in done)
    tell("9 defragmentation under load", f"never two at once, the leader last; stood still: {stood}")


def test_a_member_that_takes_longer_than_the_client_waits_stops_the_round(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Under load the size of a database always changes, so a new size does not prove that the defragmentation has ended."""
    monkeypatch.setattr(online, "WAIT_SECONDS", WAIT_SECONDS)
    before = {plane.name: len(list(defragmented(plane))) for plane in hosts}
    with hosts["cp1"].client() as client:
        options = replace(client.options, endpoints=tuple(Endpoint.parse(plane.endpoint) for plane in hosts))
    clock = SystemClock()
    planned = online.plan_round(options, clock)
    slow = hosts[planned.turns[0].name]
    process = slow.kubelet.process("etcd")
    assert process is not None
    defragment = Maintenance.defragment

    def stall(maintenance: Maintenance, *, timeout_seconds: float) -> object:
        suspend(process.pid)
        return defragment(maintenance, timeout_seconds=timeout_seconds)

    monkeypatch.setattr(Maintenance, "defragment", stall)
    try:
        with pytest.raises(BackstayError) as stopped:
            online.run_round(options, planned, clock, report=lambda member: None)
    finally:
        process.send_signal(signal.SIGCONT)
    assert isinstance(stopped.value, errors.DefragmentUnfinished)
    hosts.wait_ready()
    hosts.same_everywhere()
    others = [plane for plane in hosts if plane is not slow]
    assert all(len(list(defragmented(plane))) == before[plane.name] for plane in others)


def defragmented(plane: ControlPlane) -> Iterator[tuple[str, str]]:
    """When etcd has begun and ended to defragment, by its own log; times sort as text."""
    begun = ""
    for line in (plane.root / "etcd.log").read_text(errors="replace").splitlines():
        if '"starting defragment"' in line:
            begun = json.loads(line)["ts"]
        elif '"finished defragment"' in line:
            yield begun, json.loads(line)["ts"]
