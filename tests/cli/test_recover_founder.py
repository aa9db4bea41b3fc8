"""Hosts with equal data agree on one founder: by the lines that they print, and by the commands that a refusal names."""

import re
import socket
from pathlib import Path

import pytest

from backstay.cluster import start_timeouts
from backstay.recover import parse_survivor
from backstay.recover.bootstrap import steps, verify
from backstay.recover.bootstrap.verify import RecoveryProof
from backstay.recover.host import control_plane
from backstay.verdict.verdicts import Healthy
from tests.docs.member_scenes import hosts_with_equal_data
from tests.support.hosts.three_hosts import Hosts, recover, refused

pytestmark = pytest.mark.slow


@pytest.fixture
def hosts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Hosts:
    """Three hosts with the same data. Nothing runs there; an etcd that is started answers at once."""
    monkeypatch.setattr(verify, "wait_until_serving", lambda work: None)
    monkeypatch.setattr("backstay.jobs.recovery.host.RecoveryHost.next_verdict", lambda here: Healthy())
    monkeypatch.setattr(verify, "compare", lambda options, prediction, clock, with_hash: RecoveryProof((), ()))
    monkeypatch.setattr(control_plane, "readiness", lambda port, address, seconds=0.0, certificate=None: 200)
    monkeypatch.setattr(control_plane, "SETTLED_SECONDS", 0.0)
    return hosts_with_equal_data(tmp_path)


def lines(*survivors: str) -> list[str]:
    return [word for line in survivors for word in ("--seen", line)]


def stand_by(hosts: Hosts, name: str, *words: str) -> str:
    line: str = recover(hosts[name], "--stand-by", *words)["survivor"]
    return line


def test_only_one_of_three_hosts_with_equal_data_bootstraps_a_cluster(hosts: Hosts) -> None:
    """All stand by as released versions do, and on each the command for the founder is typed."""
    said = {name: stand_by(hosts, name) for name in hosts.planes}
    first = min(hosts.planes, key=lambda name: parse_survivor(said[name]).log.owner.node_id)
    for name in hosts.planes:
        others = lines(*(line for other, line in said.items() if other != name))
        problem = refused(hosts[name], "--from", hosts[name].data, *others)
        assert f"--stand-by --for {first}" in problem


def test_a_vote_bootstraps_the_cluster_and_binds_the_voting_host(hosts: Hosts) -> None:
    """cp3 is silent, and nobody says that it is gone: with the vote of cp2 it is outvoted."""
    first, second, third = hosts
    vote = stand_by(hosts, "cp2", "--for", "cp1")
    assert stand_by(hosts, "cp2").partition(" at=")[0] == vote.partition(" at=")[0]
    assert recover(second, "--look")["survivor"] == recover(second, "--look")["survivor"]
    elsewhere = refused(third, "--from", third.data, *lines(vote))
    assert "cp2 is waiting for cp1 to create the new cluster" in elsewhere
    waiting = [
        refused(second, "--from", second.data, "--gone", "cp3"),
        refused(second, "--stand-by", "--for", "cp3"),
        refused(second, "--rollback"),
    ]
    assert all("this host must wait for cp1" in each and "recover --stand-by --for cp2" in each for each in waiting)
    founded = recover(first, "--from", first.data, *lines(vote))
    assert founded["next_hosts"] == ["cp2", "cp3"]
    answer = recover(first, "--look")["survivor"]
    assert "this host must wait for cp1" in refused(second, "--from", second.data, *lines(answer)), "it has founded one"
    recover(first, "--rollback")
    answer = recover(first, "--look")["survivor"]
    assert recover(second, "--rollback", *lines(answer))["started"], "cp1 has taken that back"


def test_a_first_member_on_standby_bootstraps_again_although_the_old_logs_are_longer(hosts: Hosts) -> None:
    """The log of a recovered cluster begins again. Compared with the old ones it looked like less, and no host could found."""
    first = hosts["cp1"]
    founded = recover(first, "--from", first.data, *lines(stand_by(hosts, "cp2", "--for", "cp1")))
    assert founded["next_hosts"] == ["cp2", "cp3"]
    line = stand_by(hosts, "cp1", "--for", "cp2")
    vote = stand_by(hosts, "cp2", "--for", "cp1", *lines(line))
    assert recover(first, "--from", first.data, *lines(vote))["comparisons"] is not None


def test_a_host_is_free_when_the_other_answers_or_is_gone(hosts: Hosts) -> None:
    first, second, third = hosts
    votes = [stand_by(hosts, name, "--for", "cp1") for name in ("cp2", "cp3")]
    answer = stand_by(hosts, "cp1", "--for", "cp2", *lines(*votes))  # with the lines, it is later than they are
    assert recover(second, "--from", second.data, *lines(answer))["next_hosts"] == ["cp1", "cp3"]
    assert "this host must wait for cp1" in refused(third, "--rollback")
    assert recover(third, "--rollback", "--gone", "cp1")["started"]
    assert "this host must wait for cp2" in refused(first, "--from", first.data, "--gone", "cp3")


def test_an_old_line_counts_no_more(hosts: Hosts) -> None:
    vote = stand_by(hosts, "cp2", "--for", "cp1")
    old = re.sub(r"at=\d{8}", "at=20200101", vote)
    problem = refused(hosts["cp1"], "--from", hosts["cp1"].data, *lines(old))
    assert "is valid for only 15 minutes" in problem
    assert "sudo backstay recover --stand-by --for cp1" in problem


def test_a_vote_counts_only_with_its_time(hosts: Hosts) -> None:
    """One host stands by and the third is lost. A vote without a time would never expire."""
    line = stand_by(hosts, "cp2")
    first = hosts["cp1"]
    options = ("--from", first.data, "--gone", "cp3")
    assert "cp2 could restart" in refused(first, *options, *lines(re.sub(r" at=\S+", "", line)))
    assert recover(first, *options, *lines(line))["next_hosts"] == ["cp2"]


def test_a_host_that_comes_back_during_the_recovery_stops_the_founder(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The restored directory is ready, and not yet in use: the old data stays in its place."""
    first, third = hosts["cp1"], hosts["cp3"]
    monkeypatch.setattr(start_timeouts, "LASTING_SECONDS", 0.1)
    with socket.socket() as returned:
        returned.bind(("127.0.0.1", third.ports.peer))
        prove = steps.ACTS["prove"]

        def come_back(work: steps.Work[steps.RecoverPlan]) -> steps.Result:
            returned.listen()
            return prove(work)

        monkeypatch.setitem(steps.ACTS, "prove", come_back)
        problem = refused(first, "--from", first.data, *lines(stand_by(hosts, "cp2", "--for", "cp1")))
    assert "etcd has since started on cp3" in problem
    assert "would result in two clusters" in problem
    assert not list(first.data.parent.glob("*.before-recover-*"))
