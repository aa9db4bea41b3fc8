"""What still runs, here and elsewhere: nothing is founded over it or beside it. What only fails again and again holds up nobody."""

import fcntl
import socket
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import BinaryIO

import pytest

from backstay import errors
from backstay.cluster.start_timeouts import LASTING_SECONDS
from backstay.errors import BackstayError
from backstay.etcd.health import EndpointHealth
from backstay.formats.membership import Member
from backstay.host import LocalHost
from backstay.recover import RecoverOptions, gather_facts, refuse_unasked
from backstay.recover.bootstrap import facts as own_member
from backstay.recover.bootstrap.facts import refuse_healthy
from backstay.recover.bootstrap.old_cluster import present_store, who_runs
from backstay.telemetry import SilentProgress
from backstay.text.values import MemberId
from backstay.verdict.state import MemberState, Status
from tests.support.backups.snapshot_saves import SteppingClock
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import ControlPlane
from tests.support.samples import golden
from tests.unit.doctor.healthy import INSTALLATION, health

NOBODY_LISTENS = "http://127.0.0.1:1"


class ProcessExitClock(SteppingClock):
    """Time in which the process behind `listener` ends."""

    def __init__(self, listener: socket.socket) -> None:
        super().__init__()
        self._listener = listener

    def sleep(self, seconds: float) -> None:
        self._listener.close()
        super().sleep(seconds)


def waiting_member(listener: socket.socket) -> Member:
    """One that listens for other members and answers nobody: etcd does so until it has a majority."""
    port = listener.getsockname()[1]
    return Member(MemberId(3), (f"http://127.0.0.1:{port}",), "cp3", (NOBODY_LISTENS,))


def test_a_member_that_waits_for_others_runs() -> None:
    clock = SteppingClock()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        (found,) = who_runs([member := waiting_member(listener)], INSTALLATION, clock)
    assert (found.name, found.serves) == (member.name, False)
    assert clock.seconds >= LASTING_SECONDS


def test_a_member_that_listens_for_a_moment_and_fails_does_not_run() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        assert who_runs([waiting_member(listener)], INSTALLATION, ProcessExitClock(listener)) == ()


@pytest.fixture
def held(tmp_path: Path) -> Iterator[BinaryIO]:
    """The database of a killed etcd, locked as if that ran."""
    with (golden.unpack("3.5.35/killed", tmp_path / "data") / "member/snap/db").open("rb") as database:
        fcntl.flock(database, fcntl.LOCK_EX)
        yield database


@pytest.mark.usefixtures("held")
def test_the_members_of_an_unresponsive_etcd_are_read_from_its_database(tmp_path: Path) -> None:
    """One that waits for a majority; a backup from before the others joined does not know them, nor does a sealed manifest."""
    silent = replace(INSTALLATION, client_urls=(NOBODY_LISTENS,))
    assert [each.name for each in present_store(silent, tmp_path / "data", SteppingClock()).members] == ["gold"]


def founded_over(
    node: ControlPlane, clock: SteppingClock, monkeypatch: pytest.MonkeyPatch, *answers: EndpointHealth
) -> None:
    """Ask whether this host's etcd is healthy, which answers so, one after the other."""
    said = iter(answers)
    monkeypatch.setattr(own_member, "check_health", lambda options, clock: (next(said),))
    snapshot = node.root.parent / "etcd.db"
    snapshot.write_bytes(golden.snapshot("3.6.16"))
    refuse_healthy(gather_facts(RecoverOptions(snapshot), LocalHost(node.root), clock, SilentProgress()), "")


SILENT = replace(health(), status=None, problem=errors.EndpointUnreachable("no answer"))
CLOSED = replace(health(), status=None, problem=errors.EndpointTls("it refused our certificate"))


@pytest.fixture
def node(newest_peer: Peer, tmp_path: Path, held: BinaryIO) -> ControlPlane:
    """A host on which an etcd holds its data."""
    plane = ControlPlane(tmp_path / "host", newest_peer)
    plane.data.rmdir()
    (tmp_path / "data").rename(plane.data)
    return plane


@pytest.mark.parametrize("answers", [(SILENT, SILENT, health()), (CLOSED,)], ids=["starting", "closed to us"])
def test_an_etcd_that_starts_or_cannot_be_asked_may_well_be_healthy(
    answers: tuple[EndpointHealth, ...], node: ControlPlane, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After a boot it reads all of its data before it answers, and somebody types `recover` meanwhile."""
    with pytest.raises(BackstayError) as refused:
        founded_over(node, SteppingClock(), monkeypatch, *answers)
    assert isinstance(refused.value, errors.ClusterHealthy)


def test_an_etcd_that_fails_again_is_not_waited_for(
    node: ControlPlane, held: BinaryIO, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Failing(SteppingClock):
        def sleep(self, seconds: float) -> None:
            fcntl.flock(held, fcntl.LOCK_UN)
            super().sleep(seconds)

    founded_over(node, clock := Failing(), monkeypatch, CLOSED)
    assert clock.seconds < LASTING_SECONDS


@pytest.mark.parametrize(("revision", "advice"), [(10**6, "recover --join"), (1, "recover --stand-by")])
def test_most_of_a_cluster_elects_a_leader_before_anything_is_said_of_it(
    revision: int, advice: str, node: ControlPlane, held: BinaryIO, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Nothing is lost then, unless it was founded anew on emptied disks."""
    fcntl.flock(held, fcntl.LOCK_UN)
    others = [Member(MemberId(0), (f"{NOBODY_LISTENS}{number}",), f"cp{number}") for number in (2, 3)]
    named = ",".join(f"{each.name}={each.peer_urls[0]}" for each in others)
    node.write_manifest("etcd", node.etcd_command(initial_cluster=f"{node.name}={node.peer_url},{named}"))
    said = iter(
        [
            [MemberState(host=each.name, name=each.name, status=status, revision=revision) for each in others]
            for status in (Status.RUNS, Status.SERVES)
        ]
    )
    monkeypatch.setattr(own_member, "who_runs", lambda members, etcd, clock: next(said))
    snapshot = node.root.parent / "etcd.db"
    snapshot.write_bytes(golden.snapshot("3.6.16"))
    found = gather_facts(RecoverOptions(snapshot), LocalHost(node.root), SteppingClock(), SilentProgress())
    with pytest.raises(BackstayError) as refused:
        refuse_unasked(found, "", ())
    assert isinstance(refused.value, errors.ClusterHealthy)
    assert advice in refused.value.next_step.partition(";")[0]
