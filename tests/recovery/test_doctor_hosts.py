"""Three real members with wrong certificates: each finding names the host that must change, and NEXT repairs them all."""

import json
import shlex
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from itertools import combinations
from pathlib import Path

import pytest

from backstay.host.control_plane import API_SERVER, CONTROLLERS
from backstay.recover.peers import accepts
from tests.support.harness import peers
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.hosts.laptop import Laptop
from tests.support.hosts.three_hosts import Hosts, command, refused
from tests.support.incidents.recoveries import fill, save

EVERYBODY = ("cp1", "cp2", "cp3")
SKIPPED = ("--skip", "clock,space,releases,backups,stalls")
RENEWED = [names for count in range(3) for names in combinations(EVERYBODY, count)]


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hosts]:
    """Each host has the key of the CA, but neither kubeadm nor an API server."""
    with Hosts(tmp_path_factory.mktemp("hosts"), peers.newest(), grows=True) as hosts:
        fill(hosts["cp1"], 20)
        for plane in hosts:
            plane.give_authority_key()
            for name in (API_SERVER, *CONTROLLERS):
                (plane.manifests / f"{name}.yaml").unlink()
        yield hosts


@pytest.fixture(scope="module")
def laptop(hosts: Hosts) -> Laptop:
    return Laptop(hosts["cp1"].root.parent)


@pytest.mark.parametrize("renewed", RENEWED, ids=lambda names: "+".join(names) or "none")
def test_next_repairs_every_half_repaired_cluster(renewed: tuple[str, ...], hosts: Hosts, laptop: Laptop) -> None:
    expired = [name for name in EVERYBODY if name not in renewed]
    hosts.power_cut()
    for name in expired:
        hosts[name].issue_certificates(not_after=datetime.now(UTC) - timedelta(days=1))
    hosts.power_on()
    for plane in hosts:
        plane.wait_for(lambda plane=plane: accepts(plane.peer_url), f"{plane.name} does not start")

    diagnosis = laptop.json("doctor", *SKIPPED, status=4)
    assert [row["host"] for row in diagnosis["hosts"] if row["cause"] == "certificate-expired"] == expired
    for row in (row for row in diagnosis["hosts"] if row["host"] in renewed):
        assert row["next_command"] in [f"sudo backstay doctor   # on {hosts[name].address}" for name in expired]
    words = shlex.split(diagnosis["next_command"])
    assert words[:4] == ["backstay", "doctor", "--hosts", laptop.hosts]
    repaired = laptop.json("doctor", *SKIPPED, *words[4:], "--yes")
    assert ([repair["host"] for repair in repaired["repairs"]], repaired["cause"]) == (expired, "none")
    for name in expired:
        hosts[
            name
        ].issue_certificates()  # the test's own client has that of an API server, which these hosts do not run
    hosts.same_everywhere()


def test_a_peer_certificate_for_an_old_address_stops_no_host_and_is_signed_again(
    hosts: Hosts, laptop: Laptop, tmp_path: Path
) -> None:
    """The manifest of the first host names no other member."""
    first, second, third = hosts
    snapshot = save(first, tmp_path / "etcd.db")
    copy_peer_certificate(second, first)
    assert f"not valid for {first.address}" in refused(first, "--from", snapshot, "--cluster-name", "cp1")
    assert f"cp3 cannot connect to cp1 at {first.peer_url}" in refused(
        third, "--join", second.endpoint, "--cluster-name", "cp3"
    )
    assert f"not valid for {first.address}" in refused(first, "--stand-by", "--for", "cp2")
    assert f"cp3 cannot connect to cp1 at {first.peer_url}" in refused(third, "--stand-by", "--for", "cp1")
    hosts.power_cut()
    hosts.power_on("cp1")
    before = first.path(f"{PKI}/etcd/peer.crt").read_bytes()
    said = json.loads(command(first, "doctor", *SKIPPED, "-o", "json")[1])
    assert (said["cause"], "peer.crt" in said["repair"]["steps"][0]) == ("certificate-wrong", True)

    hosts.power_on()
    planned = laptop.json("doctor", *SKIPPED, "--fix", "--dry-run", status=4)
    assert [(repair["host"], repair["state"]) for repair in planned["repairs"]] == [("cp1", None)]
    assert first.path(f"{PKI}/etcd/peer.crt").read_bytes() == before
    assert laptop.run("doctor", *SKIPPED, "--fix", typed="y\n").returncode == 0


def test_the_advice_of_a_host_works_under_its_sudo(tmp_path: Path) -> None:
    """RHEL's sudo does not search /usr/local/bin."""
    with Hosts(tmp_path, peers.newest(), are_apart=True) as hosts:
        files = {"/etc/sudoers": "Defaults secure_path = /usr/sbin:/usr/bin\n", "/usr/local/bin/backstay": ""}
        for name, text in files.items():
            hosts["cp1"].path(name).write_text(text)
        hosts.wait_ready()  # a member that has never served gets other advice
        hosts["cp3"].kubelet.pause()
        hosts["cp3"].kubelet.kill_all()
        laptop, advice = Laptop(tmp_path, "cp1"), list[str]()

        def names_doctor() -> bool:
            """If cp3 was the leader, the advice is about the API server until the others have elected a new one."""
            answer = json.loads(laptop.run("doctor", *SKIPPED, "--quiet", "-o", "json").stdout)
            advice.append(answer["next_command"])
            return "backstay doctor" in advice[-1]

        hosts["cp1"].wait_for(names_doctor, "the advice does not lead to cp3")
    assert "sudo /usr/local/bin/backstay doctor" in advice[-1]


def copy_peer_certificate(source: ControlPlane, target: ControlPlane) -> None:
    for name in ("peer.crt", "peer.key"):
        target.path(f"{PKI}/etcd/{name}").write_bytes(source.path(f"{PKI}/etcd/{name}").read_bytes())
