"""Which locks come back with a recovery, on real etcd."""

import json
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path

import pytest

from backstay.recover import Recovery
from backstay.runtime.clock import SystemClock
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import ControlPlane
from tests.support.hosts.supervised_hosts import Host, UnitHost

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
    assert f"Other applications have attached 1 key to leases ({LOCK})" in plan


def test_an_earlier_revision_is_at_least_as_old_as_its_backup(
    host: Host, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with host.client() as client:
        locked = client.kv.put(LOCK.encode(), b"old", lease=client.lease.grant(7200).lease_id).header.revision
        client.kv.put(b"/settings", b"old")
    file, place, key = (tmp_path / name for name in ("backup.db", "place", "operator.key"))
    place.mkdir()
    state = f"--state-dir={tmp_path / 'state'}"
    for words in (
        ("snapshot", "save", file),
        ("init", place, "--new-identity", key, "--recovery-kit", tmp_path / "kit.txt", state),
        ("backup", place, "--from", file, state),
    ):
        assert (done := host.backstay(*words)).status == 0, done.err
    monkeypatch.setattr(Recovery, "moment", lambda _: SystemClock().now() + timedelta(days=1))
    plan = host.backstay("recover", "--from", place, "--identity", key, "--at", str(locked), "--plan", state)
    assert f"drops 1 lease with 1 key ({LOCK})" in plan.out, plan
