"""The archive catches up with a backlog on a real etcd: from watches, or from a snapshot. Every revision arrives once."""

import logging
import math
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from backstay import errors
from backstay.backups.archive import backlog
from backstay.backups.archive.batch_writer import Tail
from backstay.backups.archive.follower import Follower
from backstay.backups.archive.watch import Watch
from backstay.etcd import Client, ConnectionOptions, change_stream
from backstay.etcd.connection_options import Credentials
from backstay.etcd.messages.transactions import Operation
from backstay.repository.archive.batches import open_batch
from backstay.repository.records import StoredRecord
from backstay.resolve.repositories import Access, opened_repository
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from backstay.snapshot.opened import open_file
from backstay.telemetry import SilentReporter
from tests.support.backups.timer_hosts import TimerHosts, timer_hosts
from tests.support.etcd.backlog import allocated_bytes, write_revisions
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness.peers import Peer

WAYS = pytest.mark.parametrize("way", ["watches", "snapshot"])


class Backlog:
    """README's set-up after its first backup."""

    def __init__(self, hosts: TimerHosts, etcd: EtcdProcess, client: Client) -> None:
        self.hosts, self.etcd, self.client = hosts, etcd, client
        self.first = client.kv.put(b"/first", b"value").header.revision + 1
        user = client.options.credentials.user
        hosts.set_up(["--endpoints", etcd.endpoint, *(("--user", user) if user else ())])

    def write(self, revisions: int, value_bytes: int = 100) -> None:
        """Puts, with a transaction and a deletion among them."""
        write_revisions(self.client.options, revisions // 2, value_bytes)
        self.client.kv.txn((), (Operation.put(b"/b", b"2"), Operation.put(b"/a", b"1")))
        self.client.kv.delete_range(b"/a", range_end=b"/c")
        write_revisions(self.client.options, revisions // 2, value_bytes)

    def in_etcd(self) -> list[tuple[bytes, bytes]]:
        file = self.hosts.root / "etcd.db"
        with self.client.maintenance.snapshot() as chunks:
            file.write_bytes(b"".join(chunk.blob for chunk in chunks))
        with open_file(file) as store:
            return list(store.elements(self.first))

    def archived(self, repository: str = "near") -> list[tuple[bytes, bytes]]:
        """The records of all batches, each batch in etcd's order."""
        access = Access.from_arguments((str(self.hosts.key),), self.hosts.environment("reader"))
        records: list[StoredRecord] = []
        with opened_repository(str(self.hosts.root / repository), access, SilentReporter()) as opened:
            for blob in sorted(opened.store.list("runs/"), key=lambda blob: blob.name):
                if "/log/" in blob.name:
                    batch = open_batch(opened, blob.name, blob.size, is_named=True)
                    records += sorted(batch.reader.records(), key=lambda record: (record.main, record.sub))
        return [record.element for record in records]

    def require_caught_up(self) -> None:
        assert self.archived() == self.in_etcd()
        assert not self.hosts.backups(extra=True)


@contextmanager
def started(peer: Peer, root: Path, *, password: str = "") -> Iterator[Backlog]:
    with EtcdProcess(peer, root / "etcd") as etcd, timer_hosts(root / "hosts") as hosts:
        options = ConnectionOptions.of([etcd.endpoint])
        if password:
            etcd.etcdctl("user", "add", f"root:{password}")
            etcd.etcdctl("user", "grant-role", "root", "root")
            etcd.etcdctl("auth", "enable")
            options = replace(options, credentials=Credentials(user="root", password=password))
            hosts.variables["BACKSTAY_PASSWORD"] = password
        with Client(options) as client:
            yield Backlog(hosts, etcd, client)


@pytest.fixture(autouse=True)
def _no_drills(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("backstay.cluster.etcd_binary.USUAL_PLACES", ())


def read_by(way: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backlog, "is_snapshot_cheaper", lambda revisions, *_: way == "snapshot" and revisions > 10)


def snapshots_in(caplog: pytest.LogCaptureFixture) -> int:
    return sum(record.name == backlog.__name__ and record.msg.startswith("reading") for record in caplog.records)


@pytest.mark.extended
@WAYS
def test_every_revision_arrives_once_and_in_order_with_a_password(
    etcd_peer: Peer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, way: str
) -> None:
    read_by(way, monkeypatch)
    monkeypatch.setattr(change_stream, "MOST_PARTS", 2)  # so that it takes two rounds
    caplog.set_level(logging.INFO, backlog.__name__)
    with started(etcd_peer, tmp_path, password="secret") as behind:
        behind.write(4200)
        behind.hosts.timer()
        behind.require_caught_up()
        assert snapshots_in(caplog) == (way == "snapshot")


@pytest.mark.extended
@WAYS
def test_values_of_a_megabyte_and_a_large_deletion_stop_nothing(
    etcd_peer: Peer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, way: str
) -> None:
    """etcd would need most of a minute to cut the deletion into fragments, and a run gives up sooner."""
    read_by(way, monkeypatch)
    with started(etcd_peer, tmp_path) as behind:
        for first in range(0, 70_000, 100):
            behind.client.kv.txn((), tuple(Operation.put(b"/u/%06d" % key, b"") for key in range(first, first + 100)))
        for number in range(12):
            behind.client.kv.put(b"/large/%d" % number, os.urandom(1 << 20))
        behind.client.kv.delete_range(b"/u/", range_end=b"/u0")
        behind.write(600)
        behind.hosts.timer()
        behind.require_caught_up()


@pytest.mark.extended
@pytest.mark.parametrize("other_mib", [0, 48], ids=["mostly backlog", "mostly other data"])
def test_catching_up_in_two_repositories_costs_etcd_no_more_than_a_snapshot(
    newest_peer: Peer, tmp_path: Path, caplog: pytest.LogCaptureFixture, other_mib: int
) -> None:
    """One watch for each repository would make etcd allocate several times as much."""
    caplog.set_level(logging.INFO, backlog.__name__)
    with started(newest_peer, tmp_path) as behind:
        for number in range(other_mib):
            behind.client.kv.put(b"/other/%d" % number, bytes(1 << 20))
        behind.hosts.must("config", "add", "--to", behind.hosts.root / "far")
        behind.hosts.must("run", "--now")
        behind.write(7000, 1000)
        before = allocated_bytes(behind.client.options)
        behind.hosts.timer()
        after_run = allocated_bytes(behind.client.options)
        behind.etcd.etcdctl("snapshot", "save", str(tmp_path / "snapshot.db"))
        assert after_run - before < 2 * (allocated_bytes(behind.client.options) - after_run)
        assert snapshots_in(caplog) == (other_mib == 0)
        assert behind.archived()[-7000:] == behind.in_etcd()[-7000:]
        assert "Paused" not in behind.hosts.must("status")


def test_a_backlog_that_needs_several_readings_costs_one_snapshot(
    newest_peer: Peer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    read_by("snapshot", monkeypatch)
    caplog.set_level(logging.INFO, backlog.__name__)
    follow = Follower._follow

    def follow_until_deadline(follower: Follower, tail: Tail) -> None:
        """The time of a reading is over as soon as it has got its first records."""
        follow(follower, tail)
        if tail.size > 3 << 20:
            follower._clock = SimpleNamespace(monotonic=lambda: math.inf)  # type: ignore[assignment]

    with started(newest_peer, tmp_path) as behind:
        behind.write(1000, 10_000)
        monkeypatch.setattr(Follower, "_follow", follow_until_deadline)
        behind.hosts.timer()
        behind.require_caught_up()
        assert snapshots_in(caplog) == 1 and "Paused" not in behind.hosts.must("status")


def test_without_room_for_a_snapshot_the_watches_read_the_backlog(
    newest_peer: Peer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: Any) -> None:
        raise errors.TargetFull("no room for the snapshot")

    with started(newest_peer, tmp_path) as behind:
        behind.write(2200)
        monkeypatch.setattr(backlog, "_saved", refuse)
        behind.hosts.timer()
        behind.require_caught_up()


def test_a_snapshot_that_is_too_slow_for_one_reading_is_not_tried_again(
    newest_peer: Peer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    follow = Follower._follow
    is_abandoned = threading.Event()
    attempts: list[object] = []

    def save_slowly(*arguments: object) -> None:
        attempts.append(arguments)
        is_abandoned.wait(60)
        raise errors.StreamBroken("the client is closed")

    def follow_until_deadline(follower: Follower, tail: Tail) -> None:
        follow(follower, tail)
        if attempts and not is_abandoned.is_set():
            follower._clock = SimpleNamespace(monotonic=lambda: math.inf)  # type: ignore[assignment]
            is_abandoned.set()
            assert wait_until(lambda: follower._members._snapshot._avoided_until, SystemClock(), timeout=60)

    with started(newest_peer, tmp_path) as behind:
        behind.write(2200)
        monkeypatch.setattr(backlog, "_saved", save_slowly)
        monkeypatch.setattr(Follower, "_follow", follow_until_deadline)
        behind.hosts.timer()
        behind.require_caught_up()
        assert len(attempts) == 1


@pytest.mark.parametrize("offset", [-1, 0, 1])
def test_a_compaction_in_the_middle_of_a_backlog_ends_the_watch_or_costs_nothing(
    etcd_peer: Peer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, offset: int
) -> None:
    """The compaction comes between two rounds, at the last revision that was read, or beside it."""
    monkeypatch.setattr(change_stream, "MOST_PARTS", 1)
    with EtcdProcess(etcd_peer, tmp_path / "etcd") as etcd, Client(ConnectionOptions.of([etcd.endpoint])) as client:
        write_revisions(client.options, 2500, 10)
        revisions: list[int] = []
        with Watch.of_etcd(client, 2, buffer_bytes=1) as watch:
            assert wait_until(lambda: watch.responses, SystemClock(), timeout=60)
            client.kv.compact(1001 + offset, physical=True)
            try:
                while watch.taken < 2501:
                    revisions += [record.main for record in watch.take(1)]
            except errors.RevisionCompacted:
                assert offset == 1
        assert revisions == list(range(2, 1002 if offset == 1 else 2502))


@pytest.mark.extended(after=1)
@WAYS
def test_a_compaction_of_the_backlog_is_a_gap_that_an_extra_backup_ends(
    newest_peer: Peer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, way: str
) -> None:
    read_by(way, monkeypatch)
    with started(newest_peer, tmp_path) as behind:
        behind.write(2200)
        behind.client.kv.compact(behind.first + 1100, physical=True)
        behind.hosts.timer()
        assert not behind.archived() and len(behind.hosts.backups(extra=True)) == 1


@pytest.mark.extended
def test_after_a_kill_the_next_run_continues_after_the_last_batch(etcd_peer: Peer, tmp_path: Path) -> None:
    with started(etcd_peer, tmp_path) as behind:
        behind.write(3000, 15_000)
        command = [sys.executable, "-m", "backstay", "run", "--once"]
        with subprocess.Popen(command, env=os.environ | behind.hosts.environment(), stdout=subprocess.DEVNULL) as run:
            spool = behind.hosts.root / "cp1"
            assert wait_until(lambda: any(spool.glob("**/log/0*/*/*/0*")), SystemClock(), timeout=120, interval=0.005)
            run.send_signal(signal.SIGKILL)
        behind.hosts.timer()
        behind.require_caught_up()


def test_a_pause_that_repeats_at_one_revision_is_a_gap(
    newest_peer: Peer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with started(newest_peer, tmp_path) as behind:
        unreadable = behind.client.kv.put(b"/too-large", b"value").header.revision
        real = change_stream.ChangeStream.__iter__

        def refusing(stream: Any) -> Any:
            if stream._start < unreadable:
                raise errors.RequestRefused("etcd refused the watch", why="the message is too large")
            yield from real(stream)

        monkeypatch.setattr(change_stream.ChangeStream, "__iter__", refusing)
        behind.hosts.timer()
        assert "Paused" in behind.hosts.must("status") and not behind.hosts.backups(extra=True)
        behind.hosts.timer()
        assert len(behind.hosts.backups(extra=True)) == 1
        behind.client.kv.put(b"/later", b"value")
        behind.hosts.timer()
        assert behind.archived() == behind.in_etcd()[-1:]
        assert "Paused" not in behind.hosts.must("status")
