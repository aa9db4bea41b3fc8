"""Random workloads against a real etcd, for testing WAL replay.

A workload sends random requests, takes backups along the way, records the HashKV of every revision and finishes with
`kill -9`:

    life = live(EtcdProcess(peer, directory, extra_args=QUICK), script(chosen, 200))
    assert life.has_had(store)

A script does not depend on etcd's responses, so two clusters can run the same script.
"""

import contextlib
import random
import socket
import time
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal

import grpc

from backstay.etcd.pb import auth_pb2
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.formats import requests
from backstay.formats.hashkv import rule_of
from backstay.formats.requests import Compare, CompareTarget, Message, Operation
from backstay.formats.requests.codec import encode
from backstay.snapshot.hash import hash_kv_at
from backstay.snapshot.opened import OpenedStore
from backstay.store.apply.transactions import operations_of
from tests.model import wire
from tests.model.random_requests import KEYS, random_delete, random_put, random_txn
from tests.support.etcd.etcd_process import POLL_SECONDS, EtcdFailed, EtcdProcess

QUICK = (
    "--unsafe-no-fsync", "--heartbeat-interval=10", "--election-timeout=50", "--bcrypt-cost=4", "--log-level=error",
    "--enable-grpc-gateway=false",
)  # fmt: skip

type Event = Literal["backup", "restart", "update", "compact", "txn", "alarm", "auth", "member"]
type Step = Message | tuple[Event, int]
"""A workload step: either a request, or an event with the random seed that determines its details."""

_LEASES = range(1, 5)
_OBJECTS = tuple(b"/registry/pods/%d" % number for number in range(6))


def script(chosen: random.Random, length: int, *, backups: int = 4) -> list[Step]:
    """Generate a random workload. The mix of steps varies, so that some workloads have no compactions, no auth changes
    and so on.
    """
    rare: dict[Event, float] = {"compact": 2, "alarm": 2, "auth": 6, "member": 1.5, "restart": 0.15}
    weights: dict[str, float] = {"put": 25, "unique": 10, "delete": 8, "txn": 22, "update": 20, "grant": 6, "revoke": 4}
    weights |= {event: weight for event, weight in rare.items() if chosen.random() < 0.55}
    steps = [_step(kind, chosen) for kind in chosen.choices(list(weights), list(weights.values()), k=length)]
    for _ in range(backups):
        steps.insert(chosen.randint(length // 10, len(steps)), ("backup", 0))
    return steps


def _step(kind: Any, chosen: random.Random) -> Step:
    match kind:
        case "put":
            return random_put(chosen)
        case "unique":
            return requests.Put(chosen.choice(KEYS), b"%x " % chosen.getrandbits(40) * chosen.choice((1, 1, 30, 600)))
        case "delete":
            return random_delete(chosen)
        case "grant":
            return requests.LeaseGrant(5_000, chosen.choice(_LEASES))
        case "revoke":
            return requests.LeaseRevoke(chosen.choice(_LEASES))
    return kind, chosen.getrandbits(32)


def _has_invalid_sort(txn: requests.Txn) -> bool:
    """Check whether `txn` contains a read with an invalid sort order or target, which crashes old etcd releases."""
    reads = [operation.range for operation in operations_of(txn) if operation.range is not None]
    return any(
        read.sort_order not in list(requests.SortOrder) or read.sort_target not in list(requests.SortTarget)
        for read in reads
    )


@dataclass
class Life:
    """The files and hashes produced by a workload. `last` is a snapshot taken just before etcd was killed."""

    version: str
    directory: Path
    backups: list[Path] = field(default_factory=list)
    last: Path = Path()
    revision: int = 0
    hashes: dict[tuple[int, int], int] = field(default_factory=dict)
    """The HashKV values reported by etcd, keyed by revision and compact revision."""

    def has_had(self, store: OpenedStore) -> bool:
        """Check whether the HashKV of `store` matches the hash that the cluster reported at the same revision."""
        found = hash_kv_at(store, store.revision, store.compact_revision, rule_of(self.version))
        return self.hashes.get((store.revision, store.compact_revision)) == found.hash


def live(etcd: EtcdProcess, steps: Iterable[Step]) -> Life:
    """Start `etcd`, run `steps`, and kill it."""
    etcd.ready_path = "/version"
    life = Life(etcd.peer.version, etcd.data_dir)
    with etcd, Driver(etcd, life) as driver:
        try:
            driver.run(steps)
            driver.end()
        except grpc.RpcError as problem:
            raise EtcdFailed(f"{etcd}: {problem}\n{etcd.log_tail()}") from problem
        etcd.kill()
    return life


class Driver(contextlib.AbstractContextManager["Driver"]):
    """Runs workload steps against one etcd member. The HashKV of each revision is recorded in the given `Life` object."""

    def __init__(self, etcd: EtcdProcess, life: Life) -> None:
        self._etcd, self._life = etcd, life
        self._channel = grpc.insecure_channel(etcd.address)
        self._tokens: dict[str, str] = {}
        self._has_users = False
        self._learner, self._learner_port = 0, socket.socket()
        self._learner_port.bind(("127.0.0.1", 0))
        self._updated: dict[bytes, int] = {}
        self._log_in()
        self._note_state()

    def __exit__(self, *problem: object) -> None:
        self._channel.close()
        self._learner_port.close()

    def run(self, steps: Iterable[Step]) -> None:
        for number, step in enumerate(steps):
            if isinstance(step, Message):
                self._ask(step, "alice" if number % 4 == 3 else "root")
            else:
                getattr(self, f"_{step[0]}")(random.Random(step[1]))

    def end(self) -> None:
        """Take the final snapshot.

        Old etcd releases acknowledge a write before it is in the WAL. An extra Raft request is therefore sent first, to
        ensure that the last write has reached the WAL.
        """
        self._call("Maintenance/Alarm", rpc.AlarmRequest(), rpc.AlarmResponse)
        self._life.last = self._snapshot("last")

    def propose_in_vain(self, bodies: Iterable[Message]) -> None:
        """Send requests to a leader that has lost quorum, and wait until it steps down or all the requests have finished."""
        calls = [wire.begin(self._channel, body) for body in bodies]
        status = rpc.StatusRequest(), rpc.StatusResponse
        while (
            (found := self._call("Maintenance/Status", *status))
            and found.leader
            and not all(call.done() for call in calls)
        ):
            time.sleep(POLL_SECONDS)

    def _ask(self, body: Message, user: str = "root") -> Any:
        method, kind = wire.METHODS[type(body)]
        call = self._channel.unary_unary(f"/etcdserverpb.{method}", response_deserializer=kind.FromString)
        try:  # Call the channel directly. The `wire.ask` helper starts a thread for each call, which doubles the cost.
            answer: Any = wire.answered(call(encode(body), timeout=wire.SECONDS, metadata=self._as(user)))
        except grpc.RpcError as problem:
            answer = wire.refusal_of(problem)
        # A put that exceeds the quota may be applied even though it returns an error.
        is_new = "space exceeded" in answer if isinstance(answer, str) else answer[0] != self._life.revision
        if is_new or isinstance(body, requests.Compaction):
            self._note_state()
        return answer

    def _note_state(self) -> None:
        found = wire.ask_raw(
            self._channel, "Maintenance/HashKV", rpc.HashKVRequest(), rpc.HashKVResponse, self._as("root")
        )
        self._life.revision = found.header.revision
        self._life.hashes[found.header.revision, found.compact_revision] = found.hash

    def _as(self, user: str) -> wire.Metadata:
        return (("token", self._tokens[user]),) if user in self._tokens else ()

    def _call(self, method: str, request: Any, kind: type[Any]) -> Any:
        """Call `method` as the root user and return the response, or None if the request fails."""
        try:
            return wire.ask_raw(self._channel, method, request, kind, self._as("root"))
        except grpc.RpcError:
            return None

    def _log_in(self) -> None:
        self._tokens = {}
        for name in ("root", "alice"):
            if answer := self._call(
                "Auth/Authenticate", rpc.AuthenticateRequest(name=name, password="pw"), rpc.AuthenticateResponse
            ):
                self._tokens[name] = answer.token

    def _snapshot(self, name: str) -> Path:
        path = self._etcd.data_dir.with_name(f"{self._etcd.data_dir.name}-{name}.db")
        call = self._channel.unary_stream(
            "/etcdserverpb.Maintenance/Snapshot", response_deserializer=rpc.SnapshotResponse.FromString
        )
        path.write_bytes(b"".join(part.blob for part in call(b"", timeout=wire.SECONDS, metadata=self._as("root"))))
        return path

    # --- events ---

    def _backup(self, chosen: random.Random) -> None:
        self._life.backups.append(self._snapshot(str(len(self._life.backups))))

    def _restart(self, chosen: random.Random) -> None:
        """Write a key, then restart etcd if the write succeeded.

        On restart, etcd 3.4 reapplies the WAL entries that follow its last write, possibly with a different outcome.
        Writing a key first prevents the workload's entries from being reapplied.
        """
        if not isinstance(self._ask(requests.Put(b"restart", b"%d" % chosen.getrandbits(32))), str):
            self._etcd.stop()
            self._etcd.start()
            self._channel.close()
            self._channel = grpc.insecure_channel(self._etcd.address)
            self._log_in()

    def _txn(self, chosen: random.Random) -> None:
        while _has_invalid_sort(txn := random_txn(chosen, self._life.revision)):
            pass
        self._ask(txn, "alice" if chosen.random() < 0.1 else "root")

    def _update(self, chosen: random.Random) -> None:
        """Send a Kubernetes-style compare-and-swap transaction, sometimes with a stale revision."""
        key = chosen.choice(_OBJECTS)
        expected = self._updated.get(key, 0) if chosen.random() < 0.85 else 1
        put = requests.Put(
            key, b"uid %x" % chosen.getrandbits(40), chosen.choice(_LEASES) if chosen.random() < 0.1 else 0
        )
        change = Operation(put=put) if chosen.random() < 0.85 else Operation(delete_range=requests.DeleteRange(key))
        condition = Compare(target=CompareTarget.MOD, key=key, mod_revision=expected)
        answer = self._ask(requests.Txn((condition,), (change,), (Operation(range=requests.Range(key)),)))
        if isinstance(answer, str):
            return
        revision, (succeeded, ((_, found),)) = answer
        if succeeded:
            self._updated[key] = revision if change.put else 0
        else:
            self._updated[key] = found[0][0][2] if found[0] else 0

    def _compact(self, chosen: random.Random) -> None:
        revision = max(2, self._life.revision - chosen.choice((0, 1, 3, 10, 30)))
        self._ask(requests.Compaction(revision, physical=True))
        if chosen.random() < 0.3:
            self._backup(chosen)

    def _alarm(self, chosen: random.Random) -> None:
        active = self._call("Maintenance/Alarm", rpc.AlarmRequest(), rpc.AlarmResponse).alarms
        for alarm in active:
            request = rpc.AlarmRequest(action=rpc.AlarmRequest.DEACTIVATE, memberID=alarm.memberID, alarm=alarm.alarm)
            self._call("Maintenance/Alarm", request, rpc.AlarmResponse)
        if not active:
            request = rpc.AlarmRequest(action=rpc.AlarmRequest.ACTIVATE, memberID=7, alarm=rpc.NOSPACE)
            self._call("Maintenance/Alarm", request, rpc.AlarmResponse)
            self.run(_step(kind, chosen) for kind in chosen.choices(("unique", "delete", "grant", "update"), k=5))
            self._alarm(chosen)
        if chosen.random() < 0.3:
            self._backup(chosen)

    def _auth(self, chosen: random.Random) -> None:
        def call(name: str, /, **fields: Any) -> None:
            prefix = "" if name.startswith("Auth") else "Auth"
            self._call(
                f"Auth/{name}",
                getattr(rpc, f"{prefix}{name}Request")(**fields),
                getattr(rpc, f"{prefix}{name}Response"),
            )

        if not self._has_users:
            self._has_users = True
            for user in ("root", "alice"):
                call("UserAdd", name=user, password="pw")
                call("RoleAdd", name=user)
                call("UserGrantRole", user=user, role=user)
        key, end = chosen.choice(((b"a", b"c"), (b"b", b""), (b"c", b"zz"), (b"\0", b"zz")))
        kind = chosen.random()
        if kind < 0.35:
            call("AuthDisable" if self._tokens and kind < 0.15 else "AuthEnable")
            self._log_in()
        elif kind < 0.7:
            call(
                "RoleGrantPermission",
                name="alice",
                perm=auth_pb2.Permission(permType=auth_pb2.Permission.READWRITE, key=key, range_end=end),
            )
        elif kind < 0.85:
            call("RoleRevokePermission", role="alice", key=key, range_end=end)
        elif kind < 0.92:
            call("UserRevokeRole", name="alice", role="alice")
        else:
            call("UserGrantRole", user="alice", role="alice")

    def _member(self, chosen: random.Random) -> None:
        """Add a learner that is never started, or remove it if it already exists.

        The driver reserves the learner's peer port but does not listen on it.
        """
        if self._learner:
            self._call("Cluster/MemberRemove", rpc.MemberRemoveRequest(ID=self._learner), rpc.MemberRemoveResponse)
            self._learner = 0
            return
        request = rpc.MemberAddRequest(
            peerURLs=[f"http://127.0.0.1:{self._learner_port.getsockname()[1]}"], isLearner=True
        )
        if added := self._call("Cluster/MemberAdd", request, rpc.MemberAddResponse):
            self._learner = added.member.ID
