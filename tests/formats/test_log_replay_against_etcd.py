"""Replaying a real server's whole log gives what that server has in its database: keys, leases, users, alarms, members.

The golden directories have no alarms and no membership changes in their logs; here every kind of request is made of each
release, allowed and refused ones, and the database that the server leaves is the oracle.
"""

from dataclasses import replace
from pathlib import Path

import pytest

from backstay.etcd import Client, ConnectionOptions
from backstay.formats import hashkv, membership, schema
from backstay.formats.schema import AlarmType
from backstay.snapshot.opened import OpenedStore, open_directory
from tests.support.etcd.etcd_process import EtcdProcess, StartEtcd
from tests.support.harness.peers import Peer

ROOT = ("--user", "root:rootpw")
ALICE = ("--user", "alice:apw")


def member(etcd: EtcdProcess, *arguments: str) -> str:
    """Change the members; asked again where a change that follows another at once gets no answer, as seen on 3.5.1."""
    for _ in range(4):
        done = etcd.etcdctl("member", *arguments, check=False)
        if "timed out" not in done.stderr and "deadline exceeded" not in done.stderr:
            break
    return done.stdout if done.returncode == 0 else etcd.etcdctl("member", *arguments).stdout


@pytest.mark.extended
def test_a_whole_log_replays_to_the_database_of_its_server(
    etcd_peer: Peer, start_etcd: StartEtcd, tmp_path: Path
) -> None:
    etcd = start_etcd(etcd_peer)
    write_keys(etcd)
    raise_and_lower_an_alarm(etcd)
    change_members(etcd)
    use_access_control(etcd)
    etcd.stop()
    database = etcd.data_dir / "member/snap/db"
    with open_directory(etcd.data_dir) as store:
        expected = view_of(store)
    database.rename(tmp_path / "db")
    with open_directory(etcd.data_dir) as store:
        assert [finding.code for finding in store.findings if finding.code != "password-lost"] == ["database-missing"]
        assert view_of(store) == expected


def write_keys(etcd: EtcdProcess) -> None:
    etcd.etcdctl("put", "a", "1")
    etcd.etcdctl("put", "b", "2")
    etcd.etcdctl("del", "a")
    etcd.etcdctl("put", "a", "3")
    lease = etcd.etcdctl("lease", "grant", "500").stdout.split()[1]
    etcd.etcdctl("put", f"--lease={lease}", "held", "x")
    etcd.etcdctl("put", f"--lease={lease}", "also", "y")
    etcd.etcdctl("put", "--ignore-value", "also")
    etcd.etcdctl("lease", "revoke", lease)
    etcd.etcdctl("lease", "grant", "1000")
    etcd.etcdctl("del", "nothing", "--prefix")
    etcd.etcdctl("compaction", "4")


def raise_and_lower_an_alarm(etcd: EtcdProcess) -> None:
    with Client(ConnectionOptions.of([etcd.endpoint])) as client:
        member_id = client.maintenance.status().header.member_id
        client.maintenance.activate_alarm(member_id, AlarmType.NOSPACE)
        refused(etcd, "put", "no", "space")
        refused(etcd, "lease", "grant", "77")
        etcd.etcdctl("del", "b")
        client.maintenance.deactivate_alarm(member_id, AlarmType.NOSPACE)
        client.maintenance.activate_alarm(member_id + 1, AlarmType.NOSPACE)
        client.maintenance.deactivate_alarm(member_id + 1, AlarmType.NOSPACE)
        etcd.etcdctl("put", "space", "again")


def change_members(etcd: EtcdProcess) -> None:
    added = member(etcd, "add", "second", "--learner", "--peer-urls=http://127.0.0.1:1")
    identifier = added.split()[1]
    member(etcd, "update", identifier, "--peer-urls=http://127.0.0.1:2")
    member(etcd, "remove", identifier)


def use_access_control(etcd: EtcdProcess) -> None:
    for command in (
        "user add root:rootpw",
        "user add alice:apw",
        "user add gone:x",
        "role add reader",
        "role grant-permission reader readwrite app app5",
        "role grant-permission reader read b",
        "role grant-permission reader write b",
        "role grant-permission reader read zz --from-key",
        "role add doomed",
        "user grant-role alice reader",
        "user grant-role alice reader",
        "user grant-role gone doomed",
        "user grant-role root root",
        "role delete doomed",
        "user delete gone",
        "auth enable",
    ):
        etcd.etcdctl(*command.split())
    etcd.etcdctl(*ALICE, "put", "app1", "allowed")
    refused(etcd, *ALICE, "put", "other", "denied")
    refused(etcd, *ALICE, "role", "add", "mine")
    etcd.etcdctl(*ROOT, "role", "revoke-permission", "reader", "b")
    refused(etcd, *ALICE, "put", "b", "no more")
    etcd.etcdctl(*ALICE, "del", "app1")
    etcd.etcdctl(*ROOT, "user", "revoke-role", "alice", "reader")


def refused(etcd: EtcdProcess, *command: str) -> None:
    assert etcd.etcdctl(*command, check=False).returncode != 0, f"{command} was not refused"


def view_of(store: OpenedStore) -> list[object]:
    """What must be equal; passwords only where the log has them hashed, and what only a database knows left out."""
    buckets = {name: dict(store.bucket_items(name)) for name in schema.BUCKETS if name != schema.KEY}
    meta = buckets[schema.META]
    for key in (schema.FINISHED_COMPACT, schema.STORAGE_VERSION, schema.CONF_STATE, schema.TERM):
        meta.pop(key, None)
    index = int.from_bytes(meta.pop(schema.CONSISTENT_INDEX), "big")
    users = [schema.decode_user(value) for value in buckets.pop(schema.AUTH_USERS).values()]
    members = [membership.decode_member(value) for value in buckets.pop(schema.MEMBERS).values()]
    return [
        buckets,
        [replace(user, password=b"") for user in users],
        [replace(member, client_urls=()) for member in members],
        index > 0,
        store.revision,
        hashkv.hash_kv(store.pages, store.revision, store.compact_revision),
    ]
