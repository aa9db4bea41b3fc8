"""After a reboot of a dead control plane, the kubelet ignores removed and changed manifests. `recover` and `doctor` still work."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import ControlPlane
from tests.support.hosts.supervised_hosts import PREFIX, PodHost


@pytest.fixture
def host(newest_peer: Peer, tmp_path: Path) -> Iterator[PodHost]:
    plane = ControlPlane(tmp_path / "host", newest_peer)
    with PodHost(plane, f"{plane.name}={plane.peer_url}") as host:
        host.start()
        host.wait_serving()
        put(host, b"saved")
        yield host


def put(host: PodHost, value: bytes) -> None:
    with host.client() as client:
        client.kv.put(PREFIX + value, value)


def test_recover_ends_the_old_etcd_itself(host: PodHost, tmp_path: Path) -> None:
    assert host.backstay("snapshot", "save", tmp_path / "etcd.db").status == 0
    put(host, b"later")
    host.lose_api_server()
    recovered = host.backstay("recover", "--from", tmp_path / "etcd.db", "--cluster-name", host.name, "--yes")
    assert recovered.status == 0, recovered.err
    assert host.served(30) == {b"saved"}


def test_a_repaired_manifest_takes_effect(host: PodHost) -> None:
    host.stop()
    host.set("quota-backend-bytes", "8G")
    host.start()
    host.plane.wait_for(lambda: "invalid value" in host.log.read_text(), "etcd does not refuse the flag")
    host.lose_api_server()
    fixed = host.backstay("doctor", "--fix", "--cause", "settings-wrong", "--yes")
    assert host.served(30) == {b"saved"}, fixed
