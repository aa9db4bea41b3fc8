"""Real servers of every release on directories that backstay restored: they start, serve, write, restart, and answer the
HashKV that was predicted.

Not the full product of snapshots, servers and options (tests/soak has that) but a covering set: every release as a
server, every release's snapshot as a source, with and without bump, one member and three.
"""

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

from backstay.snapshot.restore import Changes, LeaseTreatment
from tests.support.etcd.etcd_process import StartEtcd
from tests.support.etcd.restore_checks import (
    BUMPED,
    KEPT,
    all_keys,
    check_one_member,
    check_three_members,
    expected_keys,
    hash_kv,
    predicted,
    write_and_read,
)
from tests.support.etcd.restores import WITHOUT_BUMP, golden_snapshot, restore_one
from tests.support.harness import peers
from tests.support.harness.peers import Peer
from tests.support.samples import golden

ONE_MEMBER = [
    pytest.param("3.4.23", "3.7.3", KEPT, id="3.7.3-on-3.4.23"),
    pytest.param("3.5.1", "3.6.16", BUMPED, id="3.6.16-on-3.5.1-bumped"),
    pytest.param("3.5.35", "3.7.3", BUMPED, id="3.7.3-on-3.5.35-bumped"),
    pytest.param("3.6.16", "3.7.3", KEPT, id="3.7.3-on-3.6.16"),
    pytest.param("3.6.16", "3.5.1", BUMPED, id="3.5.1-on-3.6.16-bumped"),
    pytest.param("3.7.3", "3.4.23", BUMPED, id="3.4.23-on-3.7.3-bumped"),
    pytest.param("3.7.3", "3.5.35", KEPT, id="3.5.35-on-3.7.3"),
]
THREE_MEMBERS = [
    pytest.param("3.4.23", "3.5.35", BUMPED, id="3.5.35-on-3.4.23-bumped"),
    pytest.param("3.5.35", "3.6.16", KEPT, id="3.6.16-on-3.5.35"),
    pytest.param("3.6.16", "3.4.23", KEPT, id="3.4.23-on-3.6.16"),
    pytest.param("3.7.3", "3.7.3", BUMPED, id="3.7.3-on-3.7.3-bumped"),
]


@pytest.mark.extended(after=2)
@pytest.mark.parametrize(("server", "source", "changes"), ONE_MEMBER)
def test_a_restored_member_serves_everything_and_answers_the_predicted_hash(
    server: str, source: str, changes: Changes, tmp_path: Path, start_etcd: StartEtcd
) -> None:
    check_one_member(server, source, changes, tmp_path, start_etcd)


@pytest.mark.extended
@pytest.mark.parametrize(("server", "source", "changes"), THREE_MEMBERS)
def test_three_restored_members_form_a_cluster(server: str, source: str, changes: Changes, tmp_path: Path) -> None:
    check_three_members(server, source, changes, tmp_path)


def test_a_directory_restored_for_3_5_upgrades_to_3_6(tmp_path: Path, start_etcd: StartEtcd) -> None:
    old, new = peers.peer("3.5.35"), peers.peer("3.6.16")
    restored = restore_one(golden_snapshot("3.5.1", tmp_path), tmp_path / "data", KEPT)
    etcd = start_etcd(old, tmp_path / "data")
    assert hash_kv(etcd, []) == predicted(restored)
    write_and_read(etcd, [])
    etcd.stop()
    upgraded = start_etcd(new, tmp_path / "data")
    assert upgraded.etcdctl("get", "after/restore", "--print-value-only").stdout.strip() == "written"
    write_and_read(upgraded, [])


@pytest.mark.parametrize(("name", "server"), [("3.4.23/killed", "3.7.3"), ("3.7.3/compacting", "3.5.35")])
def test_a_killed_directory_is_restored_with_its_log_and_starts_elsewhere(
    name: str, server: str, tmp_path: Path, start_etcd: StartEtcd
) -> None:
    restored = restore_one(golden.unpack(name, tmp_path / "killed"), tmp_path / "data", KEPT)
    expectation = golden.expectation(name)
    etcd = start_etcd(peers.peer(server), tmp_path / "data")
    assert hash_kv(etcd, []) == predicted(restored)
    assert all_keys(etcd, []) == expectation["ranges"][str(expectation["revision"])]
    write_and_read(etcd, [])


def test_alarms_are_carried_unless_cleared(newest_peer: Peer, tmp_path: Path, start_etcd: StartEtcd) -> None:
    source = golden_snapshot("3.6.16", tmp_path)
    restore_one(source, tmp_path / "carried", WITHOUT_BUMP)
    etcd = start_etcd(newest_peer, tmp_path / "carried", ready_path="/version")
    assert "NOSPACE" in etcd.etcdctl("alarm", "list").stdout
    assert etcd.etcdctl("put", "a", "b", check=False).returncode != 0


def test_dropped_leases_leave_keys_that_stay(newest_peer: Peer, tmp_path: Path, start_etcd: StartEtcd) -> None:
    changes = Changes(keep_revision=True, clear_alarms=True, leases=LeaseTreatment.DROP)
    restored = restore_one(golden_snapshot("3.6.16", tmp_path), tmp_path / "data", changes)
    etcd = start_etcd(newest_peer, tmp_path / "data")
    assert hash_kv(etcd, []) == predicted(restored)
    assert etcd.etcdctl("lease", "list").stdout.strip() == "found 0 leases"
    expected = [[*row[:4], 0, row[5]] for row in expected_keys("3.6.16")]
    assert any(row[4] for row in expected_keys("3.6.16"))
    assert all_keys(etcd, []) == expected


@pytest.mark.parametrize("version", ["3.5.35", "3.6.16", "3.7.3"])
def test_etcds_own_check_accepts_the_rebuilt_database(version: str, tmp_path: Path) -> None:
    peer = peers.peer(version)
    assert peer.etcdutl is not None
    restored = restore_one(golden_snapshot(version, tmp_path), tmp_path / "data")
    status = etcdutl(peer, "snapshot", "status", str(tmp_path / "data" / "member" / "snap" / "db"), "-w", "json")
    assert status["revision"] == restored.plan.revision_after
    assert status["totalSize"] == restored.result.database_size


@pytest.mark.parametrize("version", ["3.5.35", "3.6.16", "3.7.3"])
def test_a_bump_writes_the_records_and_markers_that_etcds_tool_writes(version: str, tmp_path: Path) -> None:
    peer = peers.peer(version)
    source = golden_snapshot("3.5.1", tmp_path)
    restored = restore_one(source, tmp_path / "ours", Changes(bump=1000))
    arguments = ("--data-dir", str(tmp_path / "theirs"), "--bump-revision", "1000", "--mark-compacted")
    etcdutl(peer, "snapshot", "restore", str(source), *arguments)
    theirs = restore_one(tmp_path / "theirs/member/snap/db", tmp_path / "again", skip_hash_check=True)
    assert theirs.plan.revision_before == restored.plan.revision_after
    ours, again = (tmp_path / name / "member/snap/db" for name in ("ours", "again"))
    assert ours.read_bytes() == again.read_bytes()


def etcdutl(peer: Peer, *arguments: str) -> Any:
    """What etcdutl prints, as JSON where it is."""

    assert peer.etcdutl is not None
    done = subprocess.run([str(peer.etcdutl), *arguments], capture_output=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr.decode()
    return json.loads(done.stdout) if done.stdout.strip().startswith(b"{") else done.stdout
