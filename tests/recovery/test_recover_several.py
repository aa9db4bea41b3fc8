"""Three control planes lose everything, and each comes back by one command, killed or not."""

import shutil
import sys
import threading
import traceback
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.durable import LocalDisk
from backstay.etcd.transport.calls import Caller
from backstay.history.fingerprint import fingerprint_of
from backstay.history.last_backups import LastBackup, LastBackups
from backstay.recover import parse_survivor
from backstay.recover.join import steps
from backstay.recover.sources.candidate import MemberFiles
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from backstay.snapshot import roll_forward
from backstay.snapshot.members import members_of
from backstay.snapshot.opened import open_file
from backstay.telemetry import SilentProgress
from tests.support.harness import peers
from tests.support.harness.peers import Peer
from tests.support.hosts.three_hosts import Hosts, accepts, joining, killed, recover, refused
from tests.support.hosts.ways_in import commands_in
from tests.support.incidents.recoveries import fill, save
from tests.support.server.acknowledged import write_entries

KEYS = 400
OF_KUBEADM = [version for version in reversed(peers.VERSIONS) if version not in ("3.5.1", "3.4.23")]


@pytest.mark.integration
@pytest.mark.parametrize("version", peers.each_release(OF_KUBEADM))
def test_a_cluster_of_three_comes_back_host_by_host(version: str, tmp_path: Path) -> None:
    with Hosts(tmp_path, peers.peer(version)) as hosts:
        hosts.wait_ready()
        fill(hosts["cp1"], KEYS)
        snapshot = save(hosts["cp1"], tmp_path / "etcd.db")
        everything_lost(hosts, snapshot)
        assert "the recovered cluster is running on another host" in refused(hosts["cp1"], "--rollback")
        hosts.same_everywhere()
        each_log_continues_the_first_backup(hosts, tmp_path)


def each_log_continues_the_first_backup(hosts: Hosts, directory: Path) -> None:
    """Nobody has written since the recovery, so only the ids of the members tie their logs to the backup."""
    backup = save(hosts["cp1"], directory / "recovered.db")
    with hosts["cp1"].client() as client:
        client.kv.put(b"/later", b"1")
    revision = hosts.same_everywhere().revision
    hosts.power_cut()
    for name in ("cp1", "cp2", "cp3"):
        with open_file(backup) as store, MemberFiles.of(hosts[name].data, None).open_log(SilentProgress()) as log:
            rolled, _ = roll_forward.open_rolled(store, log, directory, adopt_log=True, progress=SilentProgress())
        with rolled:
            assert rolled.revision == revision


def everything_lost(hosts: Hosts, snapshot: Path) -> None:
    """cp2 can be stopped and says so; cp3 cannot be reached, and is named."""
    hosts.power_cut()
    hosts.power_on("cp2")
    hosts.wipe("cp1")
    assert "etcd on cp3 could restart and bring the old cluster back" in refused(
        hosts["cp1"], "--from", snapshot, "--gone", "cp2", "--cluster-name", "cp1"
    )
    waiting = recover(hosts["cp2"], "--stand-by")
    assert parse_survivor(waiting["survivor"]).is_whole
    hosts.power_on("cp1")
    words = ("--from", snapshot, "--gone", "cp3", "--seen", waiting["survivor"])
    founded = recover(hosts["cp1"], *words)
    sys.stdout.write(f"everything lost -> API ready: {founded['seconds_to_ready']} s\n")
    assert founded["next_hosts"] == ["cp2"]  # cp3 is not expected, but may still join
    assert founded["keys"] == KEYS
    assert "--founder is required: specify the ID of a member" in refused(hosts["cp2"], *joining(founded)[:2])
    assert "the cluster at this URL is not the recovered cluster" in refused(
        hosts["cp2"], *joining(founded)[:3], "1234"
    )
    for name in ("cp2", "cp3"):
        hosts.power_on(name)
        killed(hosts[name], *joining(founded), after='"step":"add"' if name == "cp2" else '"step":"exchange"')
        if name == "cp2":  # the cluster has taken it in: there is no way back for this host alone
            assert "finish the recovery with `backstay recover --resume`" in refused(hosts[name], "--rollback")
        joined = recover(hosts[name], "--resume")
        sys.stdout.write(
            f"{name}: voter after {joined['seconds_to_voter']} s, ready after {joined['seconds_to_ready']} s\n"
        )
        assert joined["next_hosts"] == []
        if name == "cp2":  # two voters: stopped for a second join, this one would take the majority with it
            again = ("--join", hosts["cp1"].endpoint, "--cluster-name", name)
            assert "must be removed from the cluster before this host can join" in refused(hosts[name], *again)
    hosts.wait_ready()
    assert hosts.voters() == ["cp1", "cp2", "cp3"]
    assert hosts.same_everywhere().revision >= founded["revision_after"]


def test_a_host_whose_recovery_was_overtaken_joins_the_other_cluster(newest_peer: Peer, tmp_path: Path) -> None:
    """While the recovery of cp1 is interrupted, somebody takes cp1 for lost, and recovers the cluster on cp3."""
    with Hosts(tmp_path, newest_peer) as hosts:
        hosts.wait_ready()
        first, third = hosts["cp1"], hosts["cp3"]
        fill(first, KEYS)
        hosts.same_everywhere()
        recover(third, "--stand-by", "--for", "cp3", "--cluster-name", "cp3")
        recover(first, "--stand-by", "--for", "cp1", "--cluster-name", "cp1")
        vote = recover(hosts["cp2"], "--stand-by", "--for", "cp1", "--cluster-name", "cp2")["survivor"]
        killed(first, "--from", first.data, "--seen", vote, after='"step":"restore"')
        founded = recover(third, "--from", third.data, "--gone", "cp1", "--gone", "cp2")
        assert "run `sudo backstay recover --stand-by` here and join that cluster" in refused(first, "--resume")
        assert "--stand-by" in refused(first, "--rollback")
        recover(first, "--stand-by")
        recover(first, *joining(founded))
        assert hosts.voters() == ["cp1", "cp3"]


def delay_answers(monkeypatch: pytest.MonkeyPatch) -> set[object]:
    """Let the first request from each place in the steps of a join time out. Returns the places so far."""
    send = Caller.unary
    places: set[object] = set()

    def unary(caller: Caller, *arguments: Any, **options: Any) -> Any:
        place = tuple((frame.f_code.co_filename, line) for frame, line in traceback.walk_stack(sys._getframe(1)))
        if place not in places and any(file == steps.__file__ for file, _ in place):
            places.add(place)
            raise errors.DeadlineExceeded("etcd did not answer in time")
        return send(caller, *arguments, **options)

    monkeypatch.setattr(Caller, "unary", unary)
    return places


def test_a_join_outlasts_one_slow_answer_to_each_request(
    newest_peer: Peer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with Hosts(tmp_path, newest_peer) as hosts:
        hosts.wait_ready()
        fill(hosts["cp1"], 10)
        hosts["cp3"].kubelet.pause()
        hosts["cp3"].kubelet.kill_all()
        hosts.wipe("cp3")
        hosts.power_on("cp3")
        delayed = delay_answers(monkeypatch)
        joined = recover(hosts["cp3"], "--join", hosts["cp1"].endpoint)
        assert len(delayed) > 10
        assert not [note for note in joined["notes"] if "in time" in note]
        assert hosts.voters() == ["cp1", "cp2", "cp3"]
        assert hosts.same_everywhere().hash == joined["hash"]


@pytest.mark.parametrize("version", peers.each_release(OF_KUBEADM))
def test_a_host_joins_an_idle_cluster_that_sends_a_snapshot(version: str, tmp_path: Path) -> None:
    """The new member waited in vain for an entry after the snapshot. etcd 3.5 sends one only after its --snapshot-count."""
    with Hosts(tmp_path, peers.peer(version)) as hosts:
        hosts.wait_ready()
        hosts["cp3"].kubelet.pause()
        hosts["cp3"].kubelet.kill_all()
        hosts.wipe("cp3")
        with hosts["cp1"].client() as client:
            write_entries(client, 10_100)
            revision = client.kv.range(b"entries").header.revision
        hosts.power_on("cp3")
        joined = recover(hosts["cp3"], "--join", hosts["cp1"].endpoint)
        assert "applied snapshot" in (hosts["cp3"].root / "etcd.log").read_text()
        assert (hosts.voters(), joined["revision"]) == (["cp1", "cp2", "cp3"], revision)


def test_a_learner_that_somebody_removes_is_not_waited_for(
    newest_peer: Peer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The join looked at the members only after the learner had answered, and a removed one never does."""

    def remove_and_start(work: steps.Work) -> steps.Result:
        with hosts["cp1"].client() as client:
            (learner,) = (member for member in client.cluster.members().members if member.is_learner)
            client.cluster.remove(learner.member_id)
        return steps.start_etcd(work)

    with Hosts(tmp_path, newest_peer) as hosts:
        hosts.wait_ready()
        with monkeypatch.context() as patch:
            patch.setitem(steps.ACTS, steps.ETCD, remove_and_start)
            said = refused(hosts["cp3"], "--join", hosts["cp1"].endpoint, "--cluster-name", "cp3")
        assert "cp3 was removed from the cluster while this host was joining" in said
        for advised in commands_in(said):
            recover(hosts["cp3"], *advised.removeprefix("sudo backstay recover ").split())
        assert hosts.voters() == ["cp1", "cp2", "cp3"]


def test_the_surviving_state_of_a_member_is_read_from_its_line(newest_peer: Peer) -> None:
    line = "cp2 member=1f3a cluster=9c01 last=3,13 revision=12 hash=2718 compacted=-1 data=whole state=standing-by"
    assert str(parse_survivor(line)) == line


@pytest.mark.parametrize("start_seconds", [0, 20])
def test_a_member_that_did_not_get_all_data_never_votes(
    start_seconds: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def start_late(work: steps.Work) -> steps.Result:
        hosts["cp3"].kubelet.pause()
        threading.Timer(start_seconds, hosts["cp3"].kubelet.go_on).start()
        return steps.start_etcd(work)

    monkeypatch.setitem(steps.ACTS, steps.ETCD, start_late)
    delay_answers(monkeypatch)
    with Hosts(tmp_path, peers.peer("3.5.35")) as hosts:
        hosts.wait_ready()
        fill(hosts["cp1"], 10)
        hosts.same_everywhere()
        for plane in hosts:
            save(plane, tmp_path / f"{plane.name}.db")  # commits the database
        hosts.power_cut()
        for plane in hosts:
            shutil.rmtree(plane.data / "member/wal")
        hosts.power_on()
        hosts.wait_ready()
        hosts["cp3"].kubelet.pause()
        hosts["cp3"].kubelet.kill_all()
        hosts.wipe("cp3")
        hosts.power_on("cp3")
        with hosts["cp1"].client() as client:
            assert wait_until(lambda: accepts(client, b"/later"), SystemClock(), timeout=60)
        assert "cp3 did not receive all of the cluster's data" in refused(hosts["cp3"], "--join", hosts["cp1"].endpoint)
        assert '"msg":"promote member"' not in (hosts["cp1"].root / "etcd.log").read_text()


def test_a_host_that_the_snapshot_does_not_list_joins_and_prevents_a_rollback(
    newest_peer: Peer, tmp_path: Path
) -> None:
    with Hosts(tmp_path, newest_peer) as hosts:
        first, second, third = hosts
        hosts.power_cut()
        for plane in hosts:
            shutil.rmtree(plane.data, ignore_errors=True)
        two = f"cp1={first.peer_url},cp2={second.peer_url}"
        for plane in (first, second):
            plane.write_manifest("etcd", plane.etcd_command(initial_cluster=two))
        hosts.power_on("cp1", "cp2")
        first.wait_ready()
        fill(first, 10)
        snapshot = save(first, tmp_path / "two.db")
        hosts.power_on("cp3")
        recover(third, "--join", first.endpoint)
        hosts.power_cut()
        hosts.wipe()
        first.write_manifest("etcd", first.etcd_command())
        hosts.power_on()
        first.wait_ready()
        vote = recover(second, "--stand-by", "--for", "cp1")["survivor"]
        line = recover(third, "--stand-by")["survivor"]
        founded = recover(first, "--from", snapshot, "--seen", vote, "--seen", line, "--cluster-name", "cp1")
        assert founded["next_hosts"] == ["cp2", "cp3"]
        recover(third, *joining(founded))
        assert "the recovered cluster is running on another host" in refused(first, "--rollback")


def test_a_founder_does_not_take_the_hosts_that_were_to_join_for_former_members(
    newest_peer: Peer, tmp_path: Path
) -> None:
    with Hosts(tmp_path, newest_peer) as hosts:
        first, _, third = hosts
        hosts.wait_ready()
        fill(first, 10)
        three = remembered_backup(hosts, tmp_path / "three.db")
        hosts.power_cut()
        hosts.wipe()
        hosts.power_on("cp1")
        recover(first, "--from", three, "--gone", "cp2", "--gone", "cp3", "--cluster-name", "cp1")
        alone = remembered_backup(hosts, tmp_path / "alone.db")
        hosts.power_cut()
        hosts.wipe("cp1")
        third.write_manifest("etcd", third.etcd_command(initial_cluster=f"cp3={third.peer_url}"))
        hosts.power_on("cp1", "cp3")
        third.wait_ready()
        words = ("--from", alone, "--state-dir", tmp_path / "state", "--cluster-name", "cp1")
        assert "etcd is running again on cp3" in refused(first, *words)
        line = recover(third, "--stand-by", "--for", "cp1", "--cluster-name", "cp3")["survivor"]
        founded = recover(first, *words, "--seen", line)
        recover(third, *joining(founded))
        assert hosts.voters() == ["cp1", "cp3"]


def remembered_backup(hosts: Hosts, path: Path) -> Path:
    """Save cp1 to `path`, and record that in the directory `state` beside it."""
    with open_file(save(hosts["cp1"], path)) as store:
        backup = LastBackup(
            id=path.stem,
            name=path.name,
            cluster="etcd",
            location=str(path.parent),
            time=SystemClock().now(),
            members=members_of(store),
            state=fingerprint_of(store),
        )
    LastBackups(path.parent / "state", backup.cluster, backup.location, LocalDisk()).add(backup, continued=None)
    return path
