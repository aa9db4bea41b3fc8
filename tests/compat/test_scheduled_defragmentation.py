"""The timer defragments real members on a schedule, without ever risking the quorum."""

import json
import os
import re
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.backups.agent.repository_destination import OpenRepositoryCopy
from backstay.defragment import online, room
from backstay.defragment.rules import DiskSpace
from backstay.etcd.messages.results import AlarmType
from backstay.etcd.services.maintenance import Maintenance
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import poll
from backstay.text.values import MemberId
from tests.support.backups.timer_hosts import TimerHosts, timer_hosts
from tests.support.etcd.etcd_process import EtcdCluster
from tests.support.etcd.fragmented_cluster import client_of, fragment, fragmented, leader_of, statuses
from tests.support.harness.peers import Peer
from tests.support.server.acknowledged import writing

pytestmark = pytest.mark.slow

FAILED = "Scheduled defragmentation of etcd did not complete"
ALL = {"one", "two", "three"}
KILLED_RUN = """
import os, signal, sys, threading
from backstay.cli.app import run
from backstay.daemon import defragmentation
from backstay.defragment import online
from backstay.etcd.services.maintenance import Maintenance

online._LEASE_SECONDS = 3
name, fatal_call, delay = sys.argv[1:]
owner = Maintenance if hasattr(Maintenance, name) else online if hasattr(online, name) else defragmentation
function = getattr(owner, name)
calls = []

def dying(*arguments, **options):
    calls.append(name)
    if len(calls) == int(fatal_call):
        killer = threading.Timer(float(delay), os.kill, (os.getpid(), signal.SIGKILL))
        killer.start()
        if float(delay):
            function(*arguments, **options)
        killer.join()
    return function(*arguments, **options)

setattr(owner, name, dying)
run(["run", "--once"], dict(os.environ))
"""


@pytest.fixture
def hosts(tmp_path: Path) -> Iterator[TimerHosts]:
    with timer_hosts(tmp_path / "hosts") as running:
        yield running


@pytest.fixture
def cluster(newest_peer: Peer, tmp_path: Path) -> Iterator[EtcdCluster]:
    with EtcdCluster(newest_peer, tmp_path) as running:
        yield running


@pytest.fixture
def single(newest_peer: Peer, tmp_path: Path) -> Iterator[EtcdCluster]:
    with EtcdCluster(newest_peer, tmp_path, names=("one",)) as running:
        yield running


def schedule(hosts: TimerHosts, cluster: EtcdCluster, names: tuple[str, ...] = ("cp1",)) -> None:
    """Set the hosts up with a daily round that is due now, and give every member something to reclaim."""
    hosts.set_up(["--endpoints", cluster.members["one"].endpoint, "--no-archive"], names)
    hosts.config.write_text(re.sub(r"(?m)^timezone = .*", 'timezone = "UTC"', hosts.config.read_text()))
    hosts.configure(f'defragment = "{hosts.now() - timedelta(minutes=10):%H:%M}"')
    fragment(cluster)


def subjects(hosts: TimerHosts) -> list[str]:
    found = [alert["text"].partition("\n")[0] for alert in hosts.alerts]
    hosts.alerts.clear()
    return found


def recorded(hosts: TimerHosts) -> list[tuple[Any, ...]]:
    (report,) = json.loads(hosts.type("report", "-o", "json").out)
    return [(one["host"], one["count"], one["result"]) for one in report["actions"] if one["kind"] == "defragmentation"]


def term_of(cluster: EtcdCluster) -> int:
    return max(status.raft_term for status in statuses(cluster).values())


def spy(monkeypatch: pytest.MonkeyPatch, cluster: EtcdCluster) -> list[tuple[bool, bool]]:
    """Return a list that gets, for each defragmentation, whether its member is the leader and whether the lock is held."""
    seen = []
    defragment = Maintenance.defragment

    def noting(maintenance: Maintenance, *, timeout_seconds: float) -> object:
        with client_of(cluster) as client:
            seen.append((maintenance.status().is_leader, bool(client.kv.range(online.LOCK).items)))
        return defragment(maintenance, timeout_seconds=timeout_seconds)

    monkeypatch.setattr(Maintenance, "defragment", noting)
    return seen


def test_one_host_defragments_followers_under_the_lock_after_a_new_backup(
    hosts: TimerHosts, cluster: EtcdCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    schedule(hosts, cluster, ("cp1", "cp2"))
    seen = spy(monkeypatch, cluster)
    leader = leader_of(cluster)
    term = term_of(cluster)
    backups = len(hosts.backups(extra=False))
    for host in ("cp2", "cp1", "cp2"):
        hosts.timer(host)
    assert seen == [(False, True)] * 3
    assert not fragmented(cluster)
    assert leader_of(cluster) != leader
    assert term_of(cluster) == term + 1
    assert len(hosts.backups(extra=False)) == backups + 1
    assert recorded(hosts) == [("cp2", 3, "ok")]
    assert "on 3 members" in " ".join(hosts.type("status", host="cp2").out.split())
    assert not subjects(hosts)
    with client_of(cluster) as client:
        assert not client.kv.range(online.LOCK).items


@pytest.mark.extended
def test_no_write_fails_and_no_election_is_held_while_clients_write_without_a_pause(
    hosts: TimerHosts, cluster: EtcdCluster
) -> None:
    schedule(hosts, cluster)
    term = term_of(cluster)
    with ExitStack() as opened:
        clients = {name: opened.enter_context(client_of(cluster, name)) for name in cluster.members}
        writers = [opened.enter_context(writing(client, name)) for name, client in clients.items()]
        hosts.timer()
        for writer in writers:
            writer.wait_for(20)
    assert recorded(hosts) == [(socket.gethostname(), 3, "ok")]
    assert [writer.refused for writer in writers] == [0, 0, 0]
    assert term_of(cluster) == term


@pytest.mark.extended
def test_a_member_with_an_unknown_disk_is_defragmented_only_as_a_follower_even_under_load(
    hosts: TimerHosts, cluster: EtcdCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    schedule(hosts, cluster)
    monkeypatch.setattr(room, "local_directory", lambda *_: None)
    seen = spy(monkeypatch, cluster)
    with client_of(cluster) as client, writing(client):
        hosts.timer()
    assert seen == [(False, True)] * 3


@pytest.mark.extended
def test_a_member_without_disk_space_is_skipped_and_status_reports_it(
    hosts: TimerHosts, cluster: EtcdCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    schedule(hosts, cluster, ("cp1", "cp2"))
    require_room = room.require_room

    def with_full_disk(directory: Path, needed: int, what: str) -> int | None:
        return require_room(directory, needed, what, count_free=(lambda _: 0) if "two" in directory.parts else None)

    with monkeypatch.context() as patch:
        patch.setattr(room, "require_room", with_full_disk)
        hosts.timer()
    assert fragmented(cluster) == {"two"}
    assert subjects(hosts) == [FAILED]
    said = hosts.type("status")
    assert said.status == 3
    assert "member two was not defragmented" in " ".join(said.out.split())
    assert "defragmentation-skipped" in hosts.type("status", "-o", "json", host="cp2").out
    hosts.must("defragment", "--endpoints", cluster.endpoints)
    hosts.timer()
    assert subjects(hosts) == ["Defragmentation of etcd succeeded"]
    assert recorded(hosts) == [(socket.gethostname(), 2, "ok"), (socket.gethostname(), 3, "ok")]


@pytest.mark.extended
@pytest.mark.parametrize("obstacle", ["stopped member", "alarm", "lock", "unverified backup"])
def test_no_member_is_touched_unless_it_is_safe(
    hosts: TimerHosts, cluster: EtcdCluster, monkeypatch: pytest.MonkeyPatch, obstacle: str
) -> None:
    schedule(hosts, cluster)
    seen = spy(monkeypatch, cluster)
    with client_of(cluster) as client:
        match obstacle:
            case "stopped member":
                cluster.members[min(ALL - {"one", leader_of(cluster)})].stop()
            case "alarm":
                client.maintenance.activate_alarm(statuses(cluster)["two"].header.member_id, AlarmType.NOSPACE)
            case "lock":
                client.kv.put(online.LOCK, b"another program")
            case _:
                monkeypatch.setattr(OpenRepositoryCopy, "check_and_mark", unreadable)
    for _ in range(2):
        hosts.type("run", "--once")
    assert not seen
    assert subjects(hosts).count(FAILED) == 1


@pytest.mark.extended
def test_an_alarm_during_the_transfer_of_the_leadership_stops_the_round(
    hosts: TimerHosts, cluster: EtcdCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    schedule(hosts, cluster)
    leader = leader_of(cluster)
    move_leader = Maintenance.move_leader

    def with_alarm(maintenance: Maintenance, successor: MemberId) -> None:
        move_leader(maintenance, successor)
        maintenance.activate_alarm(successor, AlarmType.NOSPACE)

    monkeypatch.setattr(Maintenance, "move_leader", with_alarm)
    hosts.timer()
    assert fragmented(cluster) == {leader}
    assert subjects(hosts) == [FAILED]


@pytest.mark.extended
def test_a_member_without_disk_space_does_not_become_the_leader(
    hosts: TimerHosts, cluster: EtcdCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    schedule(hosts, cluster)
    with client_of(cluster) as client:
        full, other, _ = (turn.name for turn in online.plan_round(client.options, SystemClock()).turns)
    monkeypatch.setattr(
        online, "disk_space", lambda turn, _: DiskSpace.LACKING if turn.name == full else DiskSpace.ENOUGH
    )
    hosts.timer()
    assert (fragmented(cluster), leader_of(cluster)) == ({full}, other)


@pytest.mark.extended
def test_a_member_that_crashes_after_its_turn_is_alerted_without_a_long_wait(
    hosts: TimerHosts, cluster: EtcdCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    schedule(hosts, cluster)
    defragment = Maintenance.defragment
    names = {status.header.member_id: name for name, status in statuses(cluster).items()}

    def crashing(maintenance: Maintenance, *, timeout_seconds: float) -> None:
        defragment(maintenance, timeout_seconds=timeout_seconds)
        cluster.members[names[maintenance.status().header.member_id]].kill()

    monkeypatch.setattr(Maintenance, "defragment", crashing)
    monkeypatch.setattr(online, "CATCHING_UP_SECONDS", 2)
    monkeypatch.setattr(online, "WAIT_SECONDS", 30)
    hosts.type("run", "--once")
    assert any("is now unreachable" in alert["text"] for alert in hosts.alerts)
    assert len(fragmented(cluster)) == 2


def unreadable(*_: object) -> None:
    raise errors.StorageDenied("the backup cannot be read")


@pytest.mark.extended
@pytest.mark.parametrize("event", ["error", "lost lock", "alarm"])
def test_a_failure_after_the_first_member_stops_the_round_and_is_alerted(
    hosts: TimerHosts, cluster: EtcdCluster, monkeypatch: pytest.MonkeyPatch, event: str
) -> None:
    schedule(hosts, cluster)
    defragment = Maintenance.defragment

    def failing(maintenance: Maintenance, *, timeout_seconds: float) -> None:
        defragment(maintenance, timeout_seconds=timeout_seconds)
        with client_of(cluster) as client:
            if event == "lost lock":
                client.kv.delete_range(online.LOCK)
            elif event == "alarm":
                client.maintenance.activate_alarm(maintenance.status().header.member_id, AlarmType.NOSPACE)
            else:
                raise errors.DeadlineExceeded("no response")

    monkeypatch.setattr(Maintenance, "defragment", failing)
    for _ in range(2):
        hosts.timer()
    assert len(fragmented(cluster)) == 2
    assert subjects(hosts) == [FAILED]
    assert [result != "ok" for _, _, result in recorded(hosts)] == [True]


@pytest.mark.extended
def test_a_single_member_needs_the_accepted_pause_and_a_known_disk_and_something_to_reclaim(
    hosts: TimerHosts, single: EtcdCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    schedule(hosts, single)
    seen = spy(monkeypatch, single)
    hosts.timer()
    assert "defragment_accept_pause" in hosts.alerts[0]["text"]
    hosts.configure("defragment_accept_pause = true")
    hosts.wait(days=1)
    with monkeypatch.context() as patch:
        patch.setattr(online, "disk_space", lambda *_: DiskSpace.UNKNOWN)
        hosts.timer()
    assert "disk space cannot be checked" in " ".join(hosts.type("status").out.split())
    assert not seen
    for _ in range(2):
        hosts.wait(days=1)
        hosts.timer()
    assert seen == [(True, True)]
    assert "enough reclaimable space" in " ".join(hosts.type("status").out.split())


@pytest.mark.extended
def test_a_round_waits_during_a_silence(hosts: TimerHosts, cluster: EtcdCluster) -> None:
    schedule(hosts, cluster)
    hosts.must("silence", "--for", "2h", "--reason", "reboots")
    hosts.timer()
    assert fragmented(cluster) == ALL
    hosts.must("silence", "--end")
    hosts.timer()
    assert not fragmented(cluster)


@pytest.mark.extended
@pytest.mark.parametrize(
    "step",
    [
        "_alone 1 0",
        "defragment 1 0",
        "defragment 1 0.005",
        "_wait_for_all 2 0",
        "move_leader 1 0",
        "move_leader 1 0.005",
        "defragment 3 0.005",
        "mark_done 1 0",
    ],
)
def test_a_killed_round_leaves_a_healthy_cluster_and_no_lock(
    hosts: TimerHosts, cluster: EtcdCluster, step: str
) -> None:
    """A step is a function, the number of its fatal call, and the seconds between that call and SIGKILL."""
    schedule(hosts, cluster)
    command = [sys.executable, "-c", KILLED_RUN, *step.split()]
    killed = subprocess.run(
        command, env=os.environ | hosts.environment(), capture_output=True, timeout=120, check=False
    )
    assert killed.returncode == -signal.SIGKILL, killed.stderr
    with client_of(cluster) as client:
        assert any(not client.kv.range(online.LOCK).items for _ in poll(SystemClock(), timeout=30, interval=0.2))
        assert len(online.plan_round(client.options, SystemClock()).turns) == 3
    for name in cluster.members:
        with client_of(cluster, name) as client:
            client.kv.put(name.encode(), b"accepted")
    hosts.timer()
    assert subjects(hosts) == ([] if step.startswith("mark_done") else [FAILED])
    hosts.must("defragment", "--endpoints", cluster.endpoints)
    assert not fragmented(cluster)
