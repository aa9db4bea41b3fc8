"""The certificates of all hosts expire while their members live. Nothing is lost, and nothing is restored."""

import json
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path

from backstay.recover.journal import DIRECTORY
from tests.support.hosts.kubelet import ControlPlane
from tests.support.hosts.three_hosts import Hosts, accepts, command, quickly, refused
from tests.support.server.member_soak import Report

SECONDS_LEFT = 20.0


def test_expired_certificates_are_renewed_and_nothing_is_restored(hosts: Hosts, backup: Path, tell: Report) -> None:
    end = datetime.now(UTC) + timedelta(seconds=SECONDS_LEFT)
    for plane in hosts:
        plane.issue_certificates(not_after=end)
    hosts["cp1"].wait_for(lambda: datetime.now(UTC) > end, "the clock stands still")
    before = {plane.name: state(plane) for plane in hosts}
    assert_named(hosts["cp1"], backup)  # nothing has restarted: on connections that exist the members go on
    hosts.power_cut()
    hosts.power_on()
    for plane in hosts:
        plane.wait_for(lambda plane=plane: "certificate" in plane.log("etcd"), f"{plane.name} does not complain")
    assert_named(hosts["cp2"], backup)
    assert {plane.name: state(plane) for plane in hosts} == before
    hosts["cp1"].issue_certificates()
    hosts["cp2"].issue_certificates()
    begun = time.monotonic()
    with quickly(hosts["cp2"]) as client:
        hosts["cp2"].wait_for(lambda: accepts(client, b"renewed"), "two hosts have new certificates and no quorum")
    quorum = time.monotonic() - begun
    hosts["cp3"].issue_certificates()
    for plane in hosts:  # API servers read theirs at their start
        plane.restart("kube-apiserver")
    hosts.wait_ready()
    hosts.same_everywhere()
    tell("8 expired certificates", f"quorum {quorum:.1f} s after the second host's renewal")


def assert_named(plane: ControlPlane, backup: Path) -> None:
    """`doctor` names the certificates, and `recover` neither founds nor joins."""
    status, said, _ = command(plane, "doctor", "-o", "json", "--skip", "backups,space,clock")
    assert status != 0
    assert json.loads(said)["cause"] == "certificate-expired"
    assert "the CA private key is not in the same directory as" in said, "this host has neither that key nor kubeadm"
    assert "expired on" in refused(plane, "--from", backup, "--cluster-name", plane.name)
    assert "expired on" in refused(plane, "--join", plane.endpoint, "--cluster-name", plane.name)


def state(plane: ControlPlane) -> tuple[list[str], list[str]]:
    """Manifests, the data with its copies, and journals: whatever restores changes them. A refusal only writes its log."""
    data = (*plane.data.parent.glob(f"*{plane.data.name}*"), *plane.path(DIRECTORY).glob("*/journal.jsonl"))
    return sorted(map(str, plane.manifests.iterdir())), sorted(map(str, data))
