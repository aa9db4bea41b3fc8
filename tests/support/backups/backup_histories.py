"""Runs a random workload against a real server and checks that each backup restores the server's data exactly."""

import json
import random
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.etcd import AlarmType, Client, Compare, ConnectionOptions, Operation
from backstay.etcd.messages.results import KeyValue
from backstay.formats import schema
from backstay.formats.mvcc import decode_revision
from backstay.snapshot.opened import open_file
from backstay.testing import Etcd
from backstay.text.values import Revision
from tests.support.etcd.etcd_process import EtcdProcess, StartEtcd
from tests.support.harness.peers import Peer

EMBEDDED = "embedded"
POINTS = 4
KEYS = [b"\0", b"a", b"a/b", b"\xff\xfe", *(b"/registry/pods/%d" % number for number in range(9))]
BUCKETS = (schema.KEY, schema.LEASE, schema.AUTH_USERS, schema.AUTH_ROLES, schema.ALARM)


@dataclass(frozen=True, slots=True)
class Answers:
    """The observable state of a server: its keys at each retained revision, HashKV at the latest revision, leases,
    users and roles.
    """

    ranges: Mapping[int, tuple[KeyValue, ...]]
    hash_kv: int | None
    """The HashKV at the latest revision, or `None` if that is also the compact revision.

    etcd does not provide a usable hash at the compact revision. Version 3.4 returns no hash, and later releases return
    a hash that was computed during the compaction and is based on the previous compact revision.
    """
    leases: Mapping[int, int]
    users: Mapping[str, tuple[str, ...]]
    roles: Mapping[str, tuple[object, ...]]


def ask(client: Client, oldest: int, newest: int) -> Answers:
    """Query a server's observable state for the revisions from `oldest` to `newest`."""
    return Answers(
        {
            revision: tuple(client.kv.range(b"\0", range_end=b"\0", revision=Revision(revision)).items)
            for revision in range(oldest, newest + 1)
        },
        client.maintenance.hash_kv(Revision(newest)).hash if newest > oldest else None,
        {lease: client.lease.time_to_live(lease).granted_ttl_seconds for lease in sorted(client.lease.leases())},
        {user: client.auth.user_roles(user) for user in sorted(client.auth.users())},
        {role: client.auth.role_permissions(role) for role in sorted(client.auth.roles())},
    )


class Workload:
    """A generator of random cluster activity between two backups."""

    def __init__(self, server: EtcdProcess, source: random.Random) -> None:
        self.server, self.source = server, source
        self.compacted = 1
        self.people = 0

    def client(self) -> Client:
        return Client(ConnectionOptions.of([self.server.endpoint]))

    def go_on(self) -> None:
        source = self.source
        with self.client() as client:
            leases = [0, 0, client.lease.grant(source.randrange(600, 9000)).lease_id]
            for _ in range(source.randrange(10, 40)):
                self._write(client, leases)
            if source.random() < 0.5:
                self._somebody_comes(client)
            if source.random() < 0.4:
                client.lease.revoke(leases[-1])
            if source.random() < 0.7:
                newest = client.kv.put(b"mark", b"m").header.revision
                self.compacted = max(self.compacted + 1, newest - source.randrange(0, 25))
                client.kv.compact(Revision(self.compacted), physical=True)
            if source.random() < 0.3:
                client.maintenance.defragment()
        what = source.random()
        if what < 0.6:
            self.server.stop() if what < 0.3 else self.server.kill()
            self.server.start()
            with self.client() as client:
                self._write(client, [0])

    def _write(self, client: Client, leases: list[int]) -> None:
        source = self.source
        key, value = source.choice(KEYS), source.randbytes(source.choice((0, 10, 3000)))
        what = source.random()
        if what < 0.5:
            client.kv.put(key, value, lease=source.choice(leases))
        elif what < 0.65:
            client.kv.delete_range(key)
        elif what < 0.75:
            client.kv.delete_range(key, range_end=key + b"\xff")
        else:
            chosen = source.sample(KEYS, 4)
            put = tuple(Operation.put(each, value, lease=source.choice(leases)) for each in chosen[:2])
            gone = tuple(Operation.delete_range(each) for each in chosen[2:])
            client.kv.txn((Compare.version(key, ">", source.randrange(3)),), (*put, *gone), put)

    def _somebody_comes(self, client: Client) -> None:
        self.people += 1
        name = f"person-{self.people}"
        client.auth.add_role(f"role-{self.people}")
        client.auth.add_user(name, "a password")
        client.auth.grant_role(name, f"role-{self.people}")


def play(
    release: str, start: StartEtcd, peer: Peer, seed: int, place: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Run one random workload against a server and verify each backup. `place` is the working directory."""
    environment = {"BACKSTAY_STATE_DIR": str(place / "state"), "TMPDIR": str(place)}
    repository, identity = place / "repository", str(place / "operator.key")
    repository.mkdir()
    init = ["init", str(repository), "--new-identity", identity, "--recovery-kit", str(place / "kit.txt")]
    assert run(init, environment) == 0
    source = random.Random(f"{release} {seed}")
    simulation = Workload(start(peer), source)
    with simulation.client() as client:  # Add permanent keys so that no single deletion removes most of the keyspace.
        client.kv.txn((), tuple(Operation.put(b"stays/%d" % number, b"") for number in range(len(KEYS))))
    alarmed = source.randrange(POINTS)
    points: list[tuple[str, Path, Answers]] = []
    for number in range(POINTS):
        simulation.go_on()
        with simulation.client() as client:
            status = client.maintenance.status()
            if number == alarmed:
                client.maintenance.activate_alarm(status.header.member_id, AlarmType.NOSPACE)
            capsys.readouterr()
            options = ["--endpoints", simulation.server.endpoint]
            assert run([*options, "backup", str(repository), "-o", "json", "--quiet"], environment) == 0
            made = json.loads(capsys.readouterr().out)
            saved = place / f"saved-{number}.db"
            assert run([*options, "snapshot", "save", str(saved), "--quiet"], {}) == 0
            answers = ask(client, simulation.compacted, made["revision"])
            assert answers.hash_kv in (None, made["hash_kv"])
            if number == alarmed:
                client.maintenance.deactivate_alarm(status.header.member_id, AlarmType.NOSPACE)
        points.append((made["id"], saved, answers))
    simulation.server.stop()
    assert [number for number, (_, saved, _) in enumerate(points) if elements(saved, schema.ALARM)] == [alarmed]
    for number, (identifier, saved, answers) in enumerate(points):
        file, data = place / f"restored-{number}.db", place / f"data-{number}"
        command = ["restore", str(repository), "--to", str(file), "--at", identifier, "-i", identity, "--quiet"]
        assert run(command, environment) == 0
        for bucket in BUCKETS:
            found, held = elements(file, bucket), elements(saved, bucket)
            if release == EMBEDDED and bucket == schema.KEY:
                # The embedded server's file may still contain compacted records, whereas a backup contains only the
                # records that survive compaction.
                left = set(found)
                held = [each for each in held if each in left or decode_revision(each[0]).main > min(answers.ranges)]
            assert found == held, f"{bucket!r} of {identifier}, seed {seed}"
        restore = ["snapshot", "restore", str(file), "--data-dir", str(data), "--keep-revision", "--quiet"]
        assert run(restore, {}) == 0
        oldest, newest = min(answers.ranges), max(answers.ranges)
        if number == POINTS - 1 and release != EMBEDDED:
            with Client(ConnectionOptions.of([start(peer, data_dir=data, ready_path="/version").endpoint])) as client:
                assert ask(client, oldest, newest) == answers, f"{identifier} of seed {seed}"
        else:
            with Etcd(data, in_process=True) as etcd, etcd.client() as client:
                assert ask(client, oldest, newest) == answers, f"{identifier} of seed {seed}"


def elements(path: Path, bucket: bytes) -> list[tuple[bytes, bytes]]:
    """Return all key-value pairs in a bucket, or an empty list if the bucket does not exist."""
    with open_file(path) as store:
        found = store.database.bucket(bucket)
        return [] if found is None else list(found.items())
