"""Helpers that restore a snapshot, start a real etcd on the result and check the data that it serves."""

import base64
import hashlib
import json
from pathlib import Path
from typing import Any

from backstay.snapshot.restore import Changes
from tests.support.etcd.etcd_process import EtcdCluster, EtcdProcess, StartEtcd
from tests.support.etcd.restores import Restored, golden_snapshot, restore_all, restore_one
from tests.support.harness import peers
from tests.support.samples import golden

BUMPED = Changes(clear_alarms=True)
KEPT = Changes(keep_revision=True, clear_alarms=True)


def login(version: str) -> list[str]:
    """Return the etcdctl options needed to log in if the golden snapshot has authentication enabled."""
    passwords = golden.expectation(f"{version}/snapshot").get("passwords") or {}
    enabled = golden.expectation(f"{version}/snapshot").get("auth", {}).get("enabled", False)
    return [f"--user=root:{passwords['root']}"] if enabled else []


def hash_kv(etcd: EtcdProcess, user: list[str]) -> tuple[int, int, int]:
    """Return the member's current HashKV as (hash, revision, compact revision)."""
    (answer,) = json.loads(etcd.etcdctl("endpoint", "hashkv", "-w", "json", *user).stdout)
    found = answer["HashKV"]
    return found["hash"], found["header"]["revision"], found.get("compact_revision", 0)


def all_keys(etcd: EtcdProcess, user: list[str], *options: str) -> list[list[Any]]:
    """Return all of the member's keys in the format used by the golden files."""
    answer = json.loads(etcd.etcdctl("get", "", "--prefix", "-w", "json", *options, *user).stdout)
    return [golden_row(each) for each in answer.get("kvs", [])]


def golden_row(item: dict[str, Any]) -> list[Any]:
    value: Any = item.get("value", "")
    whole = base64.b64decode(value)
    if len(whole) > 256:
        value = {"len": len(whole), "sha256": hashlib.sha256(whole).hexdigest()}
    return [item["key"], item["create_revision"], item["mod_revision"], item["version"], item.get("lease", 0), value]


def expected_keys(version: str) -> list[list[Any]]:
    expectation = golden.expectation(f"{version}/snapshot")
    rows: list[list[Any]] = expectation["ranges"][str(expectation["revision"])]
    return rows


def predicted(restored: Restored) -> tuple[int, int, int]:
    result = restored.result
    return result.hash, result.hash_revision, result.compact_revision


def check_compacted(etcd: EtcdProcess, restored: Restored, user: list[str]) -> None:
    """Assert that after a revision bump, reads and watches at the old revision fail with a "compacted" error."""
    old = str(restored.plan.revision_before)
    got = etcd.etcdctl("get", "", "--prefix", f"--rev={old}", *user, check=False)
    assert "required revision has been compacted" in got.stdout + got.stderr
    watched = etcd.etcdctl("watch", "/registry/", "--prefix", f"--rev={old}", *user, check=False)
    assert "required revision has been compacted" in watched.stdout + watched.stderr


def write_and_read(etcd: EtcdProcess, user: list[str]) -> None:
    before = json.loads(etcd.etcdctl("get", "none", "-w", "json", *user).stdout)["header"]["revision"]
    put = json.loads(etcd.etcdctl("put", "after/restore", "written", "-w", "json", *user).stdout)
    assert put["header"]["revision"] == before + 1
    assert etcd.etcdctl("get", "after/restore", "--print-value-only", *user).stdout.strip() == "written"


def check_one_member(server: str, source: str, changes: Changes, tmp_path: Path, start_etcd: StartEtcd) -> None:
    """Assert that a restored member serves every key, has the predicted hash and preserves a write across SIGKILL."""
    peer = peers.peer(server)
    user = login(source)
    restored = restore_one(golden_snapshot(source, tmp_path), tmp_path / "data", changes)
    etcd = start_etcd(peer, tmp_path / "data", ready_path="/version")
    assert hash_kv(etcd, user) == predicted(restored)
    assert all_keys(etcd, user) == expected_keys(source)
    if restored.plan.bump:
        check_compacted(etcd, restored, user)
    write_and_read(etcd, user)
    etcd.kill()
    etcd.start()
    assert etcd.etcdctl("get", "after/restore", "--print-value-only", *user).stdout.strip() == "written"
    write_and_read(etcd, user)


def check_three_members(server: str, source: str, changes: Changes, tmp_path: Path) -> None:
    """Assert that three restored members form one cluster and preserve a write across SIGKILL."""
    peer = peers.peer(server)
    user = login(source)
    parent = tmp_path / "restored"
    cluster = EtcdCluster(peer, parent, names=("one.etcd", "two.etcd", "three.etcd"))
    names = cluster.initial_cluster.replace(".etcd", "")
    restored = restore_all(golden_snapshot(source, tmp_path), parent, names, changes)
    with cluster:
        for member in cluster.members.values():
            assert hash_kv(member, user) == predicted(restored)
        first, *others = cluster.members.values()
        listed = json.loads(first.etcdctl("member", "list", "-w", "json", *user).stdout)["members"]
        assert {f"{each['ID']:x}" for each in listed} == {each.id for each in restored.plan.members}
        write_and_read(first, user)
        for member in others:
            assert member.etcdctl("get", "after/restore", "--print-value-only", *user).stdout.strip() == "written"
        cluster.kill()
        cluster.start()
        assert others[0].etcdctl("get", "after/restore", "--print-value-only", *user).stdout.strip() == "written"
        write_and_read(others[0], user)
        cluster.kill()  # A graceful stop would spend seconds transferring leadership.
