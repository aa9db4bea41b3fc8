"""Real etcd takes over from `backstay serve`, through every kind of file that backstay writes.

Equal hashes at the start prove little: etcd builds its index by counting records, and a wrong count shows only in later writes. So
the etcd that takes over writes to every key, and is compared with an etcd that has held the data all along.
"""

import contextlib
import io
import json
import random
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import grpc

from backstay.cli.app import run
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.formats.bbolt.layout import DEFAULT_PAGE_SIZE
from backstay.formats.requests import (
    Compaction,
    DeleteRange,
    LeaseGrant,
    LeaseRevoke,
    Message,
    Operation,
    Put,
    Range,
    Txn,
)
from tests.model import wire
from tests.support.etcd.etcd_process import EtcdProcess, free_ports
from tests.support.harness.peers import Peer
from tests.support.server.damaged_stores import directory_with, overwritten, pages_of_records
from tests.support.server.etcd_server import BackstayServer

KEYS = tuple(b"key-%d" % number for number in range(8))
EVERYTHING = Range(key=b"\0", range_end=b"\0")
QUICK = ("--heartbeat-interval=20", "--election-timeout=200", "--strict-reconfig-check=false")
SECONDS = 120.0

Step = Message | str
"""A request, or "compact", "defragment" or "kill". A compaction is at the newest revision; "compact earlier" at the one before."""


def draw_history(chance: random.Random, *, is_emptied: bool) -> list[list[Step]]:
    """Three parts of a history: before an early snapshot, before the last backup, and after it. The last part only writes."""
    leases: list[int] = []

    def write() -> Iterator[Message]:
        key, other = chance.sample(KEYS, 2)
        kind, value = chance.random(), chance.randbytes(chance.choice((5, 700)))
        if kind < 0.6:
            yield Put(key, value, chance.choice(leases) if leases and chance.random() < 0.2 else 0)
        elif kind < 0.75:
            yield DeleteRange(key=key)
        elif kind < 0.85:
            yield Txn(success=(Operation(put=Put(key, value)), Operation(delete_range=DeleteRange(key=other))))
        else:
            yield from [Put(key, value)] * 4

    def part() -> Iterator[Step]:
        for _ in range(chance.randrange(30, 50)):
            kind = chance.random()
            if kind < 0.07:
                leases.append(chance.randrange(1, 1 << 62))
                yield LeaseGrant(ttl=100_000, id=leases[-1])
            elif kind < 0.1 and leases:
                yield LeaseRevoke(id=leases.pop(chance.randrange(len(leases))))
            elif kind < 0.2:
                yield chance.choice(("compact", "compact", "compact earlier", "defragment", "kill"))
            else:
                yield from write()

    early, late = list(part()), list(part())
    # The file has old records of all keys, and the last compaction removes newer ones that are still in memory.
    late += [*map(Put, KEYS), "defragment", *(step for _ in range(20) for step in write())]
    late += [DeleteRange(key=b"key-", range_end=b"key." if is_emptied else KEYS[2]), "compact"]
    return [early, late, [] if is_emptied else [step for _ in range(chance.randrange(4)) for step in write()]]


def without_leases(steps: Iterable[Step]) -> Iterator[Step]:
    """The history that gives the same records without leases."""
    owners: dict[bytes, int] = {}
    for step in steps:
        if isinstance(step, LeaseRevoke):
            yield deletion_of(sorted(key for key, lease in owners.items() if lease == step.id))
        elif isinstance(step, Put):
            owners[step.key] = step.lease
            yield replace(step, lease=0)
        elif not isinstance(step, LeaseGrant):
            if isinstance(step, Txn):
                owners |= {operation.put.key: 0 for operation in step.success if operation.put}
            yield step


def deletion_of(keys: Iterable[bytes]) -> Txn:
    return Txn(success=tuple(Operation(delete_range=DeleteRange(key=key)) for key in keys))


class Connection:
    """A client that does not use backstay's."""

    def __init__(self, address: str) -> None:
        self._channel = grpc.insecure_channel(address, options=[("grpc.use_local_subchannel_pool", 1)])

    def close(self) -> None:
        self._channel.close()

    def ask(self, body: Message) -> Any:
        answer = wire.ask(self._channel, body)
        assert not isinstance(answer, str), f"{body}: {answer}"
        return answer

    def maintain(self, method: str, **fields: int) -> Any:
        request, response = getattr(rpc, f"{method}Request")(**fields), getattr(rpc, f"{method}Response")
        return wire.ask_raw(self._channel, f"Maintenance/{method}", request, response)

    @property
    def revision(self) -> int:
        return int(self.ask(EVERYTHING)[0])

    def hash_kv(self, revision: int = 0) -> tuple[int, int]:
        answer = self.maintain("HashKV", revision=revision)
        return answer.hash, answer.compact_revision

    def events(self, first: int, last: int) -> list[object]:
        """All events of these revisions. The last revision must have one."""
        create = rpc.WatchCreateRequest(key=b"\0", range_end=b"\0", start_revision=first)
        call = self._channel.stream_stream(
            "/etcdserverpb.Watch/Watch", rpc.WatchRequest.SerializeToString, rpc.WatchResponse.FromString
        )(iter([rpc.WatchRequest(create_request=create)]), timeout=SECONDS)
        events: list[Any] = []
        while not events or events[-1].kv.mod_revision < last:
            response = next(call)
            assert not response.canceled, response
            events += response.events
        call.cancel()
        return [(event.type, wire.pair(event.kv)) for event in events]


@contextlib.contextmanager
def connected(server: EtcdProcess | str) -> Iterator[Connection]:
    with contextlib.closing(Connection(server if isinstance(server, str) else server.address)) as connection:
        yield connection


def play(server: EtcdProcess, steps: Iterable[Step]) -> None:
    """Only backstay is killed and defragmented: the other etcd keeps the index that it has built from the requests."""
    is_ours = isinstance(server, BackstayServer)
    with contextlib.ExitStack() as stack:
        client = stack.enter_context(connected(server))
        for step in steps:
            if not isinstance(step, str):
                client.ask(step)
            elif step.startswith("compact"):
                if (at := client.revision - (step != "compact")) > max(client.hash_kv()[1], 1):
                    client.ask(Compaction(at, physical=True))
            elif is_ours and step == "defragment":
                client.maintain("Defragment")
            elif is_ours:
                server.kill()
                client = stack.enter_context(connected(server.start()))


def carry_on(first: Connection, join: Callable[[], Connection] | None) -> dict[str, object]:
    """What an etcd answers to the next writes. `join` adds a second member, which must then have the same data."""
    seen: dict[str, object] = {"keys": first.ask(EVERYTHING), "HashKV": (start := first.hash_kv())}
    seen["puts"] = [first.ask(Put(key, b"next", prev_kv=True)) for key in KEYS]
    seen["keys after the puts"] = first.ask(EVERYTHING)
    seen["watch"] = first.events(max(start[1], 1), revision := first.revision)
    first.ask(Compaction(revision, physical=True))
    seen["hash of the compaction"] = first.hash_kv(revision)
    second = join() if join is not None else first
    for key in KEYS:
        first.ask(Put(key, b"last"))
    seen["keys at the end"], seen["HashKV at the end"] = first.ask(EVERYTHING), first.hash_kv()
    seen["keys of the second member"], seen["HashKV of the second member"] = second.ask(EVERYTHING), second.hash_kv()
    return seen


def wait_until(condition: Callable[[], object], what: str) -> None:
    deadline = time.monotonic() + SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"waited in vain: {what}"
        time.sleep(0.05)


def wait_for_compaction(log: Path) -> None:
    """etcd finishes the compaction of a file after its start."""

    def is_finished() -> bool:
        text = log.read_text()
        return "resume scheduled compaction" not in text or "finished scheduled compaction" in text

    wait_until(is_finished, "the compaction after the start")


def read_meta_pages(database: Path) -> bytes:
    """The two pages that a checkpoint writes last. Until then, its records are not part of the database."""
    return database.read_bytes()[: 2 * DEFAULT_PAGE_SIZE]


@dataclass(frozen=True)
class Expected:
    """The results of `carry_on` on an etcd that has held the data all along; and on those that never had, or have ended, leases."""

    whole: dict[str, object]
    compacted: dict[str, object]
    """After a compaction at the newest revision. The archive sees no compactions, so its restore keeps no older history."""
    without_leases: dict[str, object]
    without_leased_keys: dict[str, object]


class Handover:
    """One history on `backstay serve`, and its files. `command` starts the server, and may be that of an earlier release."""

    def __init__(self, peer: Peer, place: Path, seed: int, command: Sequence[str] = BackstayServer.command) -> None:
        self.peer, self.place, self._chance = peer, place, random.Random(seed)
        self.directory, self.snapshot, self.repository = place / "store", place / "last.db", place / "repository"
        self._numbers = iter(range(1_000))
        self._parts = draw_history(self._chance, is_emptied=seed % 4 == 1)
        (self._peer_port,) = free_ports(1)
        server = BackstayServer(peer, self.directory, peer_port=self._peer_port, extra_args=["--snapshot-count=20"])
        server.command = tuple(command)
        with server:
            self._serve(server)
            server.kill()
        steps = [step for part in self._parts for step in part]
        self.expected = Expected(
            whole=self._all_along(steps),
            compacted=self._all_along([*steps, "compact"]),
            without_leases=self._all_along(without_leases(steps)),
            without_leased_keys=self._all_along(steps, ends_leases=True),
        )

    def _serve(self, server: BackstayServer) -> None:
        early, late, last = self._parts
        play(server, early)
        server.etcdctl("snapshot", "save", str(self.place / "early.db"))
        play(server, late)
        self.backstay("init", self.repository, "--plaintext")
        self._archive(server)  # begins with a backup
        play(server, last)
        server.etcdctl("snapshot", "save", str(self.snapshot))
        # These requests change no key. They cause a checkpoint that appends the records to the database.
        database = self.directory / "member/snap/db"
        before = read_meta_pages(database)
        with connected(server) as client:
            self.revision = client.revision
            wait_until(
                lambda: client.ask(DeleteRange(key=b"none")) and read_meta_pages(database) != before, "a checkpoint"
            )
        server.kill()
        shutil.copytree(self.directory, self.place / "later")
        self._go_on_later(BackstayServer(self.peer, self.place / "later"), server.command)

    def _go_on_later(self, server: BackstayServer, command: tuple[str, ...]) -> None:
        """A copy of the store gets more writes, so that the state of the handover is a moment of the archive."""
        server.command = command
        with server:
            play(server, [Put(key, b"too late") for key in KEYS])
            self._archive(server)
        backups = json.loads(self.backstay("list", self.repository, "-q", "-o", "json"))
        assert len(backups) == 1, "the moment is in a later backup, and not in the archive"

    def _archive(self, server: BackstayServer) -> None:
        """Run the archive until the newest revision can be restored."""
        with connected(server) as client:
            probe = ("restore", self.repository, "--at", client.revision, "--to", self.place / "none", "--dry-run")
        words = ["archive", self.repository, "--endpoints", server.endpoint, "--state-dir", self.place / "state"]
        with subprocess.Popen([sys.executable, "-m", "backstay", *words], stdout=subprocess.DEVNULL) as archive:
            try:
                wait_until(lambda: self._run(probe)[0] == 0, "the archive")
            finally:
                archive.terminate()

    def _all_along(self, steps: Iterable[Step], *, ends_leases: bool = False) -> dict[str, object]:
        with EtcdProcess(self.peer, self.new_path(), extra_args=QUICK) as etcd, connected(etcd) as client:
            play(etcd, steps)
            if ends_leases:
                rows = json.loads(etcd.etcdctl("get", "", "--prefix", "-w", "json").stdout).get("kvs", [])
                live = [pair[0] for pair in client.ask(EVERYTHING)[1][0]]
                client.ask(deletion_of(key for key, row in zip(live, rows, strict=True) if row.get("lease")))
            seen = carry_on(client, None)
            etcd.kill()
        return seen

    def new_path(self) -> Path:
        return self.place / f"made-{next(self._numbers)}"

    def _run(self, words: Iterable[object]) -> tuple[int, str]:
        environment = {"BACKSTAY_STATE_DIR": str(self.place / "state"), "PATH": str(self.peer.etcd.parent)}
        with contextlib.redirect_stdout(io.StringIO()) as out, contextlib.redirect_stderr(io.StringIO()) as err:
            status = run([str(word) for word in words], environment)
        return status, out.getvalue() + (err.getvalue() if status else "")

    def backstay(self, *words: object, status: int = 0) -> str:
        found, printed = self._run(words)
        assert found == status, printed
        return printed

    # --- the writers: each returns a data directory for etcd ---

    @property
    def _member(self) -> tuple[str, ...]:
        url = f"http://127.0.0.1:{self._peer_port}"
        return f"--initial-cluster=default={url}", f"--initial-advertise-peer-urls={url}"

    def copied(self) -> Path:
        return Path(shutil.copytree(self.directory, self.new_path()))

    def served_again(self) -> Path:
        with BackstayServer(self.peer, self.copied(), peer_port=self._peer_port) as server:
            server.kill()
        return server.data_dir

    def by_etcdutl(self, snapshot: Path) -> Path:
        target, program = self.new_path(), self.peer.etcdutl or self.peer.etcdctl
        command = [program, "snapshot", "restore", snapshot, "--data-dir", target, *self._member]
        subprocess.run(command, capture_output=True, check=True)
        return target

    def restored(self, source: Path, *options: object) -> Path:
        self.backstay("snapshot", "restore", source, "--data-dir", target := self.new_path(), *self._member, *options)
        return target

    def from_repository(self) -> Path:
        target = self.new_path()
        self.backstay(
            "restore", self.repository, "--at", self.revision, "--to", f"{target}/", "--keep-revision", *self._member
        )
        return target

    def file_from_repository(self) -> Path:
        self.backstay("restore", self.repository, "--at", self.revision, "--to", file := self.new_path())
        return self.by_etcdutl(file)

    def saved_offline(self) -> Path:
        self.backstay("snapshot", "save", file := self.new_path(), "--from", self.directory)
        return self.by_etcdutl(file)

    def saved_from_view(self) -> Path:
        view = BackstayServer(self.peer, self.new_path(), extra_args=["--from", str(self.snapshot)])
        with view:
            view.etcdctl("snapshot", "save", str(file := self.new_path()))
        return self.by_etcdutl(file)

    def salvaged(self) -> Path:
        """A page of records is destroyed. The log has the whole history, so nothing is missing."""
        data = (self.directory / "member/snap/db").read_bytes()
        pages = self._chance.choice(list(pages_of_records(data).values()))
        damaged = directory_with(self.new_path(), self.directory, overwritten(data, pages))
        self.backstay("snapshot", "salvage", damaged, "--to", file := self.new_path())
        return self.by_etcdutl(file)

    def mending_writers(self) -> dict[str, tuple[Callable[[], Path], dict[str, object]]]:
        """The writers whose results are right even if the store's files have version gaps, with what is expected of each."""
        whole, early = self.expected.whole, self.place / "early.db"
        return {
            "the directory, served again": (self.served_again, whole),
            "the restored snapshot": (lambda: self.restored(self.snapshot), whole),
            "the restored directory": (lambda: self.restored(self.directory), whole),
            "a snapshot of the stopped store": (self.saved_offline, whole),
            "a snapshot of serve --from": (self.saved_from_view, whole),
            "a moment of the repository": (self.from_repository, self.expected.compacted),
            "a file from the repository": (self.file_from_repository, self.expected.compacted),
            "a backup plus the log": (lambda: self.restored(early, "--roll-forward", self.directory), whole),
            "a salvage": (self.salvaged, whole),
            "dropped leases": (lambda: self.restored(self.snapshot, "--lease=drop"), self.expected.without_leases),
            "dropped leases and their keys": (
                lambda: self.restored(self.snapshot, "--lease=drop-keys"),
                self.expected.without_leased_keys,
            ),
        }

    def take_over(self, directory: Path) -> dict[str, object]:
        """The result of `carry_on` on a real etcd in `directory`."""
        first = EtcdProcess(self.peer, directory, peer_port=self._peer_port, extra_args=QUICK)
        with contextlib.ExitStack() as stack:
            stack.callback(first.kill)
            wait_for_compaction(first.start().log_path)

            def join() -> Connection:
                wait_until(first.has_cluster_version, "the cluster's version")
                (port,) = free_ports(1)
                url = f"http://127.0.0.1:{port}"
                added = first.etcdctl("member", "add", "second", "--learner", f"--peer-urls={url}", "-w", "json")
                second = EtcdProcess(
                    self.peer, self.new_path(), name="second", peer_port=port, extra_args=QUICK,
                    initial_cluster=f"default={first.peer_url},second={url}", initial_cluster_state="existing",
                    ready_path="/version",
                )  # fmt: skip
                stack.callback(second.kill)
                second.start()
                promote = ("member", "promote", f"{json.loads(added.stdout)['member']['ID']:x}")
                wait_until(lambda: first.etcdctl(*promote, check=False).returncode == 0, "the promotion")
                # The second member refuses calls as a learner until it has applied the promotion itself.
                wait_until(lambda: second.etcdctl("get", "any", check=False).returncode == 0, "its first read")
                return stack.enter_context(connected(second))

            return carry_on(stack.enter_context(connected(first)), join)


def differences(seen: dict[str, object], expected: dict[str, object]) -> list[str]:
    return [what for what in expected if seen[what] != expected[what]]
