"""Most disks are lost, and one of the others has everything that was ever acknowledged."""

import json
import shlex
import threading
from contextlib import ExitStack

import pytest

from backstay.errors import BackstayError
from backstay.recover import parse_survivor
from backstay.recover.bootstrap.survivors import Survivor
from tests.support.hosts.kubelet import ControlPlane
from tests.support.hosts.three_hosts import Hosts, accepts, command, joining, quickly, recover, refused
from tests.support.server.acknowledged import writing
from tests.support.server.member_soak import Report

NAMES = ("cp1", "cp2", "cp3")
CUTS = 10


def test_power_cuts_lose_no_acknowledged_write(hosts: Hosts, tell: Report) -> None:
    """Six writers, and one of three disks is lost: in turn that of the leader, and that of a follower.

    Raft acknowledges a write when a majority has it. So one of any two members has every such write, but not each of them, and
    the newer of the two logs must found the cluster.
    """
    missing = written = 0
    for cut in range(CUTS):
        with ExitStack() as opened:
            clients = [opened.enter_context(hosts[NAMES[number % 3]].client()) for number in range(6)]
            writers = [
                opened.enter_context(writing(client, f"cut-{cut}-{number}")) for number, client in enumerate(clients)
            ]
            for writer in writers:
                writer.wait_for(50)
            leader = hosts.leader()
            hosts.power_cut()
        promised = {key: value for writer in writers for key, value in writer.promised().items()}
        lost = next(name for name in NAMES if (name == leader) == (cut % 2 == 0))
        hosts.wipe(lost)
        logs = {name: parse_survivor(recover(hosts[name], "--look")["survivor"]).log for name in NAMES if name != lost}
        older, newer = sorted(logs, key=lambda name: logs[name].last)
        vote = recover(hosts[older], "--stand-by", "--for", newer)["survivor"]
        recover(hosts[newer], "--stand-by", "--for", newer)
        hosts.power_on(newer)
        founded = recover(hosts[newer], "--from", hosts[newer].data, "--seen", vote, "--gone", lost)
        with hosts[newer].client() as client:
            found = client.kv.range(b"cut-", range_end=b"cut.")
        held = {item.key.decode(): item.value.decode() for item in found.items}
        written += len(promised)
        missing += len(promised.items() - held.items())
        hosts.join_all(founded, older, lost)
    tell("3 power cuts under six writers", f"{CUTS} cuts, {missing} of {written} acknowledged writes are missing")
    assert missing == 0


def test_the_longest_log_is_not_the_best(hosts: Hosts, tell: Report) -> None:
    """A leader that was cut off has forty entries that nobody acknowledged; the others elected anew and went on."""
    leader = hosts.leader()
    others = [name for name in NAMES if name != leader]
    for plane in hosts:
        plane.kubelet.pause()
    for name in others:
        kill_etcd(hosts[name])
    putters = [threading.Thread(target=put_in_vain, args=(hosts[leader], number)) for number in range(40)]
    for each in putters:
        each.start()
    for each in putters:
        each.join()
    kill_etcd(hosts[leader])
    hosts.power_on(*others)
    with hosts[others[0]].client() as client:
        hosts[others[0]].wait_for(lambda: accepts(client, b"acknowledged"), "nobody is elected")
    hosts.power_cut()
    seen = {name: recover(hosts[name], "--look")["survivor"] for name in NAMES}
    survivors: dict[str, Survivor] = {name: parse_survivor(line) for name, line in seen.items()}
    ends = ", ".join(f"{name} {each.log.last}" for name, each in survivors.items())
    chosen, last = sorted(others, key=lambda name: survivors[name].log.last, reverse=True)
    assert survivors[leader].log.last.index > survivors[chosen].log.last.index, "the leader's log is the longest"
    lines = {name: [word for other in NAMES if other != name for word in ("--seen", seen[other])] for name in NAMES}
    assert "is newer than the recovery source" in refused(hosts[leader], "--from", hosts[leader].data, *lines[leader])
    for name in (leader, last):
        vote = recover(hosts[name], "--stand-by", "--for", chosen)["survivor"]
    recover(hosts[chosen], "--stand-by", "--for", chosen)  # or its kubelet would start etcd on this directory
    hosts.power_on()
    founded = recover(hosts[chosen], "--from", hosts[chosen].data, "--seen", vote)
    tell("4 which directory", f"{leader} is refused, {chosen} taken; last entries {ends}")
    with hosts[chosen].client() as client:
        assert client.kv.get(b"acknowledged") is not None
        assert client.kv.get(b"vain-00") is None
    hosts.join_all(founded, leader, last)


def test_the_last_member_waits_for_a_majority_that_is_lost(hosts: Hosts) -> None:
    """Its etcd runs, as the kubelet leaves it: doctor leads from there to the command that founds the cluster."""
    first, others = hosts["cp1"], ("cp2", "cp3")
    for name in others:
        hosts[name].kubelet.pause()
        hosts[name].kubelet.kill_all()
    hosts.wipe(*others)
    everybody = ",".join(f"{plane.name}={plane.peer_url}" for plane in hosts)
    for name in others:  # as kubeadm writes it: a host with a sealed manifest and no data cannot name the next host
        hosts[name].write_manifest("etcd", hosts[name].etcd_command(initial_cluster=everybody))
    assert "stop the control plane with `sudo backstay recover --stand-by --for" in refused(first, "--from", first.data)
    line = recover(first, "--look")["survivor"]
    assert asked(first, line).startswith("sudo backstay recover --stand-by")
    line = recover(first, "--stand-by")["survivor"]
    advice = shlex.split(asked(first, line), comments=True)
    assert advice[:4] == ["sudo", "backstay", "recover", "--from"]
    founded = recover(first, *advice[3:])
    hosts.power_on("cp2")
    joined = recover(
        hosts["cp2"], "--join", first.endpoint
    )  # without the founder, whom nobody else could take for another
    assert joined["next_hosts"] == ["cp3"]
    assert joining(joined)[:2] == joining(founded)[:2]
    hosts.join_all(joined, "cp3")


def asked(plane: ControlPlane, seen: str) -> str:
    """What doctor says is to be typed next, told of a member."""
    _, said, _ = command(plane, "doctor", "--seen", seen, "--only", "members", "-o", "json")
    answer: str = json.loads(said)["next_command"]
    return answer


def kill_etcd(plane: ControlPlane) -> None:
    process = plane.kubelet.process("etcd")
    assert process is not None
    process.kill()
    process.wait()


def put_in_vain(plane: ControlPlane, number: int) -> None:
    with quickly(plane) as client, pytest.raises(BackstayError):
        client.kv.put(b"vain-%02d" % number, b"1")
