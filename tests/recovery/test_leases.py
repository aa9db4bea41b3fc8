"""Locks in an etcd that has keys below /registry/, the prefix of Kubernetes."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.kubelet import ControlPlane
from tests.support.peers import Peer
from tests.support.supervised_hosts import Host, UnitHost

LOCK = "/service/shop/leader"


@pytest.fixture
def host(newest_peer: Peer, tmp_path: Path) -> Iterator[Host]:
    with UnitHost(ControlPlane(tmp_path / "host", newest_peer, starts=False), "") as host:
        host.start()
        host.wait_serving()
        yield host


def recover_after_failover(host: Host, backup: Path, leased: str) -> tuple[str, list[str], dict[str, bytes]]:
    """The plan, the notes of the report, and the keys afterwards. The backup has the lock and the key `leased`."""
    with host.client() as client:
        for key in (LOCK, leased):
            client.kv.put(key.encode(), b"old", lease=client.lease.grant(600).lease_id)
        client.kv.put(b"/settings", b"old")
        assert host.backstay("snapshot", "save", backup).status == 0
        client.kv.put(LOCK.encode(), b"new", lease=client.lease.grant(600).lease_id)
    host.stop()
    done = host.backstay("recover", "--from", backup, "--yes", "-o", "json")
    assert done.status == 0, done.err
    with host.client() as client:
        keys = {item.key.decode(): item.value for item in client.kv.range(b"\0", range_end=b"\0").items}
    return " ".join(done.err.split()), json.loads(done.out)["notes"], keys


def test_a_service_registry_is_not_taken_for_kubernetes(host: Host, tmp_path: Path) -> None:
    _, notes, keys = recover_after_failover(host, tmp_path / "backup.db", "/registry/services/web/1")
    assert keys == {"/settings": b"old"}
    assert any(LOCK in note for note in notes), "the report names what was dropped"
    restored = host.backstay("snapshot", "restore", tmp_path / "backup.db", "--data-dir", tmp_path / "restored")
    assert LOCK in restored.out


def test_the_plan_names_the_locks_of_a_program_that_shares_the_etcd_of_kubernetes(host: Host, tmp_path: Path) -> None:
    plan, _, keys = recover_after_failover(host, tmp_path / "backup.db", "/registry/masterleases/10.0.0.1")
    assert keys.keys() == {LOCK, "/registry/masterleases/10.0.0.1", "/settings"}
    assert f"1 key of other programs ({LOCK})" in plan
