"""The product's main promise on the newest real etcd: a backup, its drill, and a recovery that loses nothing."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.backups.protected_host import ProtectedHost
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import ControlPlane
from tests.support.incidents.recoveries import break_database, fill

KEYS = 40


@pytest.fixture
def host(newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Iterator[ProtectedHost]:
    with ControlPlane(tmp_path / "host", newest_peer) as plane:
        plane.wait_ready()
        fill(plane, KEYS)
        host = ProtectedHost(plane, tmp_path / "safe", capsys)
        host.configure(archives=False)
        yield host


def test_a_backup_passes_its_drill_on_a_real_etcd(host: ProtectedHost, newest_peer: Peer) -> None:
    backup = host.json("backup", "near")
    with host.plane.client() as client:
        assert backup["revision"] == client.maintenance.status().header.revision
    assert host.run("drill", "near", "--etcd", newest_peer.etcd) == 0, host.err
    assert host.json("show", "near")["verified"]["level"] == "drilled"


def test_a_destroyed_database_is_recovered_with_the_writes_after_its_backup(host: ProtectedHost) -> None:
    host.json("backup", "near")
    with host.plane.client() as client:
        last = client.kv.put(b"/registry/secrets/shop/late", b"after the backup").header.revision
        before = {item.key: item.value for item in client.kv.range(b"/", range_end=b"0").items}
    break_database(host.plane)
    host.plane.kubelet.go_on()
    report = host.json("recover", "--yes")
    assert (report["keys"], report["lost_nothing"]) == (KEYS + 1, True)
    with host.plane.client() as client:
        after = client.kv.range(b"/", range_end=b"0")
    assert {item.key: item.value for item in after.items} == before
    assert after.header.revision > last
