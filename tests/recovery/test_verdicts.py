"""Rows of the verdict by the ways in, on real etcd: `doctor` and `recover` agree, and doctor's NEXT leads on.

The ways in that only look share one broken cluster; then one of them repairs it.
"""

from __future__ import annotations

import shutil
import signal
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest

from backstay.etcd.client import Client
from backstay.host.control_plane import API_SERVER, CONTROLLERS
from tests.support import peers
from tests.support.kubelet import ControlPlane
from tests.support.laptop import Laptop
from tests.support.recoveries import break_database
from tests.support.simulated_statefulset import SimulatedStatefulSet
from tests.support.three_hosts import Hosts, accepts, killed, quickly
from tests.support.ways_in import Answer, InPods, Look, OnHost, OverSsh, commands_in

FIRST = {f"first-{number}" for number in range(10)}
VALUE = b"what the clients have written"


# Hosts


@pytest.fixture
def hosts(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Hosts]:
    """They have the keys `FIRST`, and the key of the CA, but no Kubernetes."""
    hosts = Hosts(tmp_path, peers.newest(), getattr(request, "param", 3), are_apart=True, grows=True)
    with hosts:
        for plane in hosts:
            plane.give_authority_key()
            for name in (API_SERVER, *CONTROLLERS):
                (plane.manifests / f"{name}.yaml").unlink()
        write(hosts["cp1"], *FIRST)
        hosts.same_everywhere()
        yield hosts


@pytest.fixture
def ssh(tmp_path: Path) -> OverSsh:
    return OverSsh(Laptop(tmp_path))


def test_a_killed_join_is_resumed_on_its_host(hosts: Hosts, ssh: OverSsh) -> None:
    damage(hosts, "cp2")
    killed(hosts["cp2"], "--join", hosts["cp1"].endpoint, after='"step":"add"')
    assert OnHost(hosts["cp2"]).look() == Look("recovery-open", "recover --resume", "recovery-unfinished")
    assert ssh.doctor()["next_command"] == "ssh cp2 sudo backstay recover --resume"
    assert "ssh cp2 sudo backstay recover --resume" in ssh.run("recover", "--plan").commands
    assert OnHost(hosts["cp2"]).follow() == "healthy"
    assert_serve(hosts, FIRST)


def test_a_killed_founder_is_resumed_and_its_voters_join(hosts: Hosts) -> None:
    cp1, cp2, cp3 = map(OnHost, hosts)
    hosts.power_cut()  # if they stopped one by one, the last two might elect, and have the longer logs
    votes = votes_for(cp1, cp1, cp2, cp3)
    hosts.power_on()
    killed(cp1.plane, *votes[2:], after='"step":"exchange"')
    assert cp1.look() == Look("recovery-open", "recover --resume", "recovery-unfinished")
    assert cp2.look() == Look("recovery-open", "decision", "bootstrap cp2")
    assert cp2.run("recover", "--yes").code == "host-bound"
    assert [way.follow() for way in (cp1, cp2, cp3)] == ["healthy"] * 3
    assert_serve(hosts, FIRST)


def test_a_killed_command_for_all_hosts_is_resumed(hosts: Hosts, ssh: OverSsh) -> None:
    damage(hosts, "cp1", "cp2")
    assert ssh.laptop.run("recover", "--yes", KILL="cp2:store_plan").returncode == -signal.SIGKILL
    assert ssh.look() == Look("recovery-open", "recover --resume", "recovery-unfinished")
    assert ssh.follow() == "healthy"
    assert_serve(hosts, FIRST)


def test_members_that_differ_are_a_choice(hosts: Hosts, ssh: OverSsh) -> None:
    falsify(hosts["cp3"].data)
    said = OnHost(hosts["cp1"]).doctor()
    assert (said["cause"], "backstay recover --hosts" in said["decision"]) == ("members-diverged", True)
    assert OnHost(hosts["cp1"]).run("recover", "--plan").code == "members-disagree"
    assert ssh.look() == Look("members-diverged", "recover", "source-unclear")
    right = choice(ssh.run("recover", "--yes"), "cp1")
    assert ssh.type(right).code == "cluster-healthy", "cp3 serves, so its name is needed"
    report = ssh.type(right, "--cluster-name", "cp3")
    assert (report.status, [row["action"] for row in report.data["hosts"]]) == (0, ["keep", "keep", "join"])
    assert_serve(hosts, FIRST)


def test_a_member_that_is_ahead_is_neither_started_nor_joined(hosts: Hosts, ssh: OverSsh, tmp_path: Path) -> None:
    """The disks of the majority went back while the third host was off, and the clients have written on."""
    cp1, cp2, cp3 = map(OnHost, hosts)
    hosts.power_cut()
    disks = copy_disks(tmp_path, cp1.plane.data, cp2.plane.data)
    hosts.power_on()
    write(cp3.plane, "only-on-cp3")
    hosts.same_everywhere()
    hosts.power_cut()
    put_back(disks)
    hosts.power_on("cp1", "cp2")
    write(cp1.plane, "later")
    assert ssh.look() == Look("data-apart", "recover", "source-unclear")
    assert cp3.look() == Look("data-apart", "decision", "bootstrap cp3")
    join, keep = commands_in(cp3.doctor()["decision"])
    assert cp3.type(join.removesuffix(" --cluster-name cp3")).code == "cluster-healthy"
    assert "sudo backstay recover --stand-by --for cp3" in cp3.type(keep).commands

    votes = votes_for(cp3, cp3, cp1, cp2)[2:]
    hosts.power_on("cp3")
    assert cp3.type(keep, *votes).code == "directory-outdone", "the others have a write that cp3 lacks"
    report = cp3.type(keep, *votes, "--cluster-name", "cp3")
    assert (report.status, report.data["lost_nothing"]) == (0, False)
    assert [way.follow() for way in (cp1, cp2)] == ["healthy"] * 2
    assert_serve(hosts, {*FIRST, "only-on-cp3"})


def test_a_damaged_member_joins_the_majority(hosts: Hosts, ssh: OverSsh) -> None:
    """A plain `recover` and doctor's NEXT are the same join. test_hosts.py carries out the plan of --hosts."""
    damage(hosts, "cp2")
    write(hosts["cp1"], "later")
    assert ssh.look() == Look("database-damaged", "recover", "join cp2")
    cause, advice, plan = OnHost(hosts["cp2"]).look()
    assert (cause, advice.split()[:2], plan) == ("database-damaged", ["recover", "--join"], "join cp2")
    assert OnHost(hosts["cp1"]).look() == Look("member-unreachable", "decision", "cluster-healthy")
    assert OnHost(hosts["cp2"]).follow() == "healthy"
    assert_serve(hosts, {*FIRST, "later"})


@pytest.mark.parametrize("hosts", [1], indirect=True)
def test_a_single_member_is_recovered_from_its_log(hosts: Hosts) -> None:
    damage(hosts, "cp1")
    assert OnHost(hosts["cp1"]).look() == Look("database-damaged", "recover", "bootstrap cp1")
    assert OnHost(hosts["cp1"]).follow() == "healthy"
    assert_serve(hosts, FIRST)


def write(plane: ControlPlane, *keys: str) -> None:
    """Waits for an election."""
    with quickly(plane) as client:
        plane.wait_for(lambda: accepts(client, b"-ready"), f"{plane.name} does not serve")
    with plane.client() as client:
        for key in keys:
            client.kv.put(key.encode(), VALUE)
        client.kv.delete_range(b"-ready")


def damage(hosts: Hosts, *names: str) -> None:
    """Their kubelets go on trying."""
    for name in names:
        break_database(hosts[name])
    hosts.power_on(*names)


def votes_for(founder: OnHost, *voters: OnHost) -> list[str]:
    """Stop these hosts. Returns the --seen option of each."""
    reports = (voter.run("recover", "--stand-by", "--for", founder.plane.name, "--yes") for voter in voters)
    return [word for report in reports for word in ("--seen", report.data["survivor"])]


def assert_serve(hosts: Hosts, keys: set[str]) -> None:
    assert hosts.voters() == list(hosts.planes)
    hosts.same_everywhere()
    with hosts["cp1"].client() as client:
        assert_has(client, keys)


# Pods


def test_pods_with_two_clusters_are_a_choice(tmp_path: Path) -> None:
    pods = SimulatedStatefulSet(tmp_path, peers.newest(), replicas=2)
    pods.container["env"].append({"name": "ETCD_INITIAL_CLUSTER", "value": "$(ETCD_NAME)=$(ETCD_LISTEN_PEER_URLS)"})
    with pods:
        for index in range(pods.size):
            write_in_pod(pods, index, f"only-in-{index}")
        assert InPods(pods).look() == Look("two-clusters", "recover", "source-unclear")


def write_in_pod(pods: SimulatedStatefulSet, index: int, *keys: str) -> None:
    for key in keys:
        pods.ask(index, lambda client, key=key: client.kv.put(key.encode(), VALUE))


# Both


def falsify(data: Path) -> None:
    """Change the values in the database of a running member, as bad memory does. No checksum covers them."""
    with (data / "member/snap/db").open("r+b") as database:
        pages = database.read()
        assert VALUE in pages
        database.seek(0)
        database.write(pages.replace(VALUE, VALUE.upper()))


def copy_disks(place: Path, *directories: Path) -> dict[Path, Path]:
    """The copy of each data directory. Their members must not run."""
    return {data: shutil.copytree(data, place / f"disk-{number}") for number, data in enumerate(directories)}


def put_back(copies: Mapping[Path, Path]) -> None:
    for data, copy in copies.items():
        shutil.rmtree(data)
        copy.rename(data)


def choice(question: Answer, host: str) -> str:
    """The command with which an error offers the data of `host`."""
    assert (question.code, len(question.commands)) == ("source-unclear", 2)
    (command,) = (command for command in question.commands if f"--from {host}:" in command)
    return command


def assert_has(client: Client, keys: set[str]) -> None:
    found = client.kv.range(b"a", range_end=b"z").items
    assert {item.key.decode(): item.value for item in found} == dict.fromkeys(keys, VALUE)
