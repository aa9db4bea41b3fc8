"""A cluster with passwords loses its quorum and comes back. Every step runs twice, as after a kill before its line `done`."""

import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from backstay.host.control_plane import API_SERVER, CONTROLLERS
from backstay.recover.step_context import Act, Result, Work
from backstay.recover.tasks import PROCEDURES
from tests.support.harness import peers
from tests.support.hosts.three_hosts import Hosts, accepts, command, joining, quickly, recover, refused
from tests.support.incidents.recoveries import fill

KEYS = 20
PASSWORD = "canary-of-root"
ROOT = ("--user", f"root:{PASSWORD}")
OF_KUBEADM = [version for version in reversed(peers.VERSIONS) if version not in ("3.5.1", "3.4.23")]


def twice(act: Act) -> Act:
    def repeat(work: Work[Any]) -> Result:
        first = act(work)
        assert act(work) == first
        return first

    return repeat


@pytest.mark.parametrize("version", peers.each_release(OF_KUBEADM))
def test_a_cluster_with_passwords_comes_back(version: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for procedure in PROCEDURES.values():
        for name, act in procedure.acts.items():
            monkeypatch.setitem(procedure.acts, name, twice(act))
    peer = peers.peer(version)
    with Hosts(tmp_path, peer, 2) as hosts:
        first, second = hosts
        hosts.wait_ready()
        fill(first, KEYS)
        for plane in hosts:
            for name in (API_SERVER, *CONTROLLERS):  # they have no password
                (plane.manifests / f"{name}.yaml").unlink()
        with first.client() as client:
            client.auth.add_user("root", PASSWORD)
            client.auth.grant_role("root", "root")
            client.auth.enable()
        snapshot = tmp_path / "etcd.db"
        assert command(first, "snapshot", "save", snapshot, *ROOT)[0] == 0
        assert "cluster-healthy" in refused(first)

        vote = recover(second, "--stand-by", "--for", "cp1")["survivor"]
        report = recover(first, "--from", snapshot, "--seen", vote, *ROOT, etcd=peer.etcd)
        assert (report["keys"], report["proof"]) == (KEYS, "quarantine")
        assert report["comparisons"]

        # The second host has the password where `config init` and `deploy systemd` leave it.
        settings = second.path("/etc/backstay")
        settings.mkdir()
        (settings / "backstay-eu.env").write_text(f"BACKSTAY_PASSWORD={PASSWORD}\n")
        (settings / "backstay.toml").write_text(
            f'[repositories.near]\nlocation = "{tmp_path}/near"\n'
            f'[clusters.eu]\nendpoints = ["{second.endpoint}"]\nuser = "root"\ntier = "critical"\nrepositories = ["near"]\n'
        )
        joined = recover(second, *joining(report), "--config", settings / "backstay.toml")
        assert [member["role"] for member in joined["members"]] == ["voter", "voter"]
        assert joined["hash"] is not None
        assert "log: " in refused(first, "--rollback")

        for plane in hosts:
            state = plane.path("/var/lib/backstay")
            assert "RUNNING -> FINISHED" in (state / "log/recover.log").read_text()
            assert not any(PASSWORD.encode() in file.read_bytes() for file in state.rglob("*") if file.is_file())


def test_a_learner_that_lacks_keys_never_votes_and_its_join_is_not_resumed(tmp_path: Path) -> None:
    """The first member was once started without its log, so it sends only the later writes."""
    with Hosts(tmp_path, peers.newest(), 2) as hosts:
        first, second = hosts
        hosts.power_cut()
        for plane in hosts:
            shutil.rmtree(plane.data / "member", ignore_errors=True)
            for name in (API_SERVER, *CONTROLLERS):
                (plane.manifests / f"{name}.yaml").unlink()
        first.write_manifest("etcd", first.etcd_command())
        hosts.power_on("cp1")
        with quickly(first) as client:
            first.wait_for(lambda: accepts(client, b"/early"), "cp1 does not serve")
            first.kubelet.pause()
            first.kubelet.stop_all()
            shutil.rmtree(first.data / "member/wal")
            hosts.power_on("cp1")
            first.wait_for(lambda: accepts(client, b"/later"), "cp1 does not serve again")
        with first.client() as client:
            client.auth.add_user("root", PASSWORD)
            client.auth.grant_role("root", "root")
            client.auth.enable()
        hosts.power_on("cp2")
        assert "members-disagree" in refused(second, "--join", first.endpoint, *ROOT)
        assert "promote member" not in (first.root / "etcd.log").read_text()
        assert "recover --stand-by" in json.loads(command(second, "doctor", "-o", "json", *ROOT)[1])["next_command"]
        assert "cannot be resumed" in refused(second, "--resume", *ROOT)
