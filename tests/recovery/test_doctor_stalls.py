"""Three real members under load get a generated fault. doctor names the member and the cause, or says that it does not know."""

import itertools
import json
import random
import re
import signal
import subprocess
import sys
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NamedTuple

import pytest

from backstay.doctor.probes import vitals
from backstay.etcd.metrics_page import read_page
from backstay.recover.peers import accepts
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from tests.support.etcd.etcd_process import StartEtcd, free_ports
from tests.support.harness import peers
from tests.support.harness.sampling import few
from tests.support.hosts.laptop import Laptop
from tests.support.hosts.simulated_statefulset import SimulatedStatefulSet
from tests.support.hosts.three_hosts import command
from tests.support.incidents.busy_machine import DELAYS, are_slow
from tests.support.incidents.ill_cluster import LARGE_PREFIX, IllCluster, ill_cluster
from tests.support.incidents.without_causes import without_causes

DOCTOR = ("doctor", "--only", "members,stalls", "--quiet", "-o", "json")
UNKNOWN = ("unknown", "deadline-exceeded", "checks-unfinished")
"""With these, doctor says that it does not know the reason."""
RELEASES = ("3.4.23", "3.5.35", "3.6.16", "3.7.3")


class Fault(NamedTuple):
    cause: str
    begin: Callable[[IllCluster, str], AbstractContextManager[None]]
    spares_leader: bool = False


FAULTS = (
    Fault("slow-disk", partial(IllCluster.slow_disk, seconds=0.3)),
    Fault("process-starved", IllCluster.pauses),
    Fault("slow-network", IllCluster.slow_link, spares_leader=True),
    Fault("heavy-requests", IllCluster.large_lists),
    Fault("etcd-crashes", IllCluster.crashes),
    Fault("slow-disk", partial(IllCluster.slow_disk, seconds=1.5)),
)
FACTS = {
    "slow-disk": "syncs",
    "process-starved": "doctor's requests took over|requests failed",
    "slow-network": "reads take",
    "heavy-requests": "requests",
    "etcd-crashes": "3 crashes",
}


def on_its_host(cluster: IllCluster, name: str) -> Any:
    return json.loads(command(cluster.hosts[name], *DOCTOR)[1])


def with_hosts(cluster: IllCluster, name: str) -> Any:
    return json.loads(Laptop(cluster.hosts[name].root.parent).run(*DOCTOR).stdout)


def with_endpoints(cluster: IllCluster, name: str) -> Any:
    """From a machine that has no etcd, and so no log."""
    plane = cluster.hosts["cp1"]
    with plane.client() as client:
        files = client.options.credentials
    laptop: Any = SimpleNamespace(root=Laptop(plane.root.parent).home)
    login = ("--endpoints", plane.endpoint, "--cacert", files.cacert, "--cert", files.cert, "--key", files.key)
    return json.loads(command(laptop, *DOCTOR, *login)[1])


def is_named(case: int, place: Path) -> bool:
    """Play one case. Fails if doctor gives an all-clear, another cause, or the name of a sound member."""
    chance, fault = random.Random(case), FAULTS[case % len(FAULTS)]
    ask = chance.choice((on_its_host, with_hosts, *([] if fault.cause == "etcd-crashes" else [with_endpoints])))
    with ill_cluster(place, peers.peer(release := chance.choice(RELEASES))) as cluster:
        spared = cluster.hosts.leader() if fault.spares_leader else ""
        name = chance.choice([name for name in cluster.hosts.planes if name != spared])
        with fault.begin(cluster, name):
            said = ask(cluster, name)
    sys.stdout.write(f"case {case}: {fault.cause} on {name}, etcd {release}, {ask.__name__}: {said['sentence']}\n")
    assert "recover" not in said["next_command"]
    if said["cause"] in UNKNOWN:
        return False
    assert said["cause"] == fault.cause, said
    findings = [finding for row in said.get("hosts", [said]) for finding in row["findings"]]
    assert {finding["subject"] for finding in findings if finding["code"] == fault.cause} == {f"member {name}"}
    assert set(re.findall(r"\bcp\d", said["sentence"])) == {name}
    if fault.cause == "heavy-requests" and ask is not with_endpoints:
        assert LARGE_PREFIX.decode() in said["sentence"]
    return True


@pytest.mark.timeout(1200)
@pytest.mark.parametrize("first", few(range(0, 40, 5), 1))
def test_the_member_and_the_cause_are_named_in_four_of_five_cases(first: int, tmp_path: Path) -> None:
    assert sum(is_named(case, tmp_path / str(case)) for case in range(first, first + 5)) >= 4


@pytest.mark.parametrize("case", few(range(24), len(FAULTS)))
def test_without_rules_for_causes_the_screen_has_the_member_and_the_fact(case: int, tmp_path: Path) -> None:
    chance = random.Random(case)
    fault = FAULTS[case % len(FAULTS)]
    with ill_cluster(tmp_path, peers.peer(chance.choice(RELEASES))) as cluster:
        spared = cluster.hosts.leader() if fault.spares_leader else ""
        name = chance.choice([name for name in cluster.hosts.planes if name != spared])
        with fault.begin(cluster, name), without_causes():
            cluster.write_seconds.clear()
            status, screen, _ = command(cluster.hosts[name], "doctor", "--only", "members,stalls")
    sys.stdout.write(f"{fault.cause} on {name}; writes took up to {max(cluster.write_seconds):.1f} s\n{screen}")
    assert status != 0
    assert re.search(f"{name}: ((?!cp.: ).)*({FACTS[fault.cause]})", " ".join(screen.split()))


@pytest.mark.parametrize("reading", [1, 2], ids=["before the glance", "after the glance"])
def test_a_pause_that_meets_only_a_reading_of_the_metrics_gets_no_all_clear(
    reading: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The glance fits between two pauses, and the log of a follower on etcd 3.4 shows none of them."""
    with ill_cluster(tmp_path, peers.peer("3.4.23")) as cluster, ExitStack() as fault:
        leader = cluster.hosts.leader()
        name = next(name for name in cluster.hosts.planes if name != leader)
        readings = itertools.count(1)

        def read_late(options: Any, endpoint: Any, *request: Any) -> Any:
            if str(endpoint) == cluster.hosts[name].endpoint and next(readings) == reading:
                fault.enter_context(cluster.first_pause(name))
            return read_page(options, endpoint, *request)

        monkeypatch.setattr(vitals, "read_page", read_late)
        said = on_its_host(cluster, name)
    assert next(readings) > reading
    assert said["cause"] in ("process-starved", *UNKNOWN), said["sentence"]


def test_ordinary_life_gets_no_warning(tmp_path: Path) -> None:
    """An overloaded machine makes etcd ill, and then a warning is right. The clients decide that, and not doctor."""
    with ill_cluster(tmp_path, peers.newest()) as cluster:
        for name in [*cluster.hosts.planes, "cp1", "cp1"]:
            cluster.restart(name, signal.SIGTERM)
        for name in cluster.hosts.planes:
            cluster.wait_for_writes(name, 2)
        cluster.write_seconds.clear()
        assert command(cluster.hosts["cp1"], "snapshot", "save", tmp_path / "backup.db")[0] == 0
        for plane in cluster.hosts:
            with plane.client() as client:
                client.maintenance.defragment()
        with cluster.slow_disk("cp2", 0.03):
            said = with_hosts(cluster, "cp1")
    expected = ("none", *DELAYS) if are_slow(cluster.write_seconds) else ("none",)
    assert said["cause"] in expected, said["sentence"]
    assert said["unread"] == []


def test_the_crashes_of_a_pod_are_read_through_the_api_server(tmp_path: Path) -> None:
    with SimulatedStatefulSet(tmp_path, peers.newest(), replicas=1) as pods:
        pods.write("first")
        for crash in range(3):
            with pods.crashed():
                pass
            pods.write(f"after-{crash}")
        status, said = pods.run("doctor", "--only", "members,stalls")
    assert (status, said["cause"], said["hosts"][0]["cause"]) == (3, "etcd-crashes", "etcd-crashes")
    assert "describe pod etcd-0" in said["next_command"]


def test_a_proxy_is_not_taken_for_a_member(start_etcd: StartEtcd, tmp_path: Path) -> None:
    etcd, address = start_etcd(peers.newest()), f"127.0.0.1:{free_ports(1)[0]}"
    flags = (f"--endpoints={etcd.address}", f"--listen-addr={address}", f"--advertise-client-url={address}")
    laptop: Any = SimpleNamespace(root=Laptop(tmp_path).home)
    with subprocess.Popen([etcd.peer.etcd, "grpc-proxy", "start", *flags], cwd=tmp_path) as proxy:
        try:
            assert wait_until(lambda: accepts(f"http://{address}"), SystemClock(), timeout=60)
            status, out, _ = command(laptop, *DOCTOR, "--endpoints", f"http://{address}")
        finally:
            proxy.kill()
    assert (status, "cannot check individual members" in json.loads(out)["sentence"]) == (0, True)
