"""Repeatedly kills the embedded server under load and checks that every acknowledged write survives."""

import random
import shutil
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import grpc

from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.store.durable.checkpoint import TEMPORARY_DATABASE
from tests.model import wire
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness.peers import Peer
from tests.support.server.concurrent_writers import Contents, everything, hash_kv, write_until_broken
from tests.support.server.etcd_server import BackstayServer

ARGUMENTS = ("--snapshot-count=100",)
LONGEST_SECONDS = 0.5
WAIT_SECONDS = 60.0


class Killed:
    """A server that is repeatedly written to and killed. Acknowledged writes accumulate across rounds."""

    def __init__(self, peer: Peer, place: Path, seed: int) -> None:
        self._peer = peer
        self._place = place
        self._chance = random.Random(seed)
        self._server = BackstayServer(peer, place / "data", extra_args=ARGUMENTS)
        self._snap = self._server.data_dir / "member" / "snap"
        self._acknowledged: Contents = {}
        self._round = 0

    def at_any_moment(self) -> None:
        """Kill the server at a random time soon after it starts."""
        self._kill_after(lambda: True, LONGEST_SECONDS)

    def while_its_base_grows(self) -> None:
        """Kill the server after a checkpoint has started appending to the database file."""
        self._kill_after(self._change_of_the_base(), self._chance.choice((0.001, 0.01, LONGEST_SECONDS)))

    def while_its_base_is_written_anew(self) -> None:
        """Kill the server after a defragmentation has started building a new database file."""
        asking = threading.Thread(target=self._defragment)

        def is_built() -> bool:
            if asking.ident is None:
                asking.start()
            return any(self._snap.glob(f"{TEMPORARY_DATABASE}*"))

        self._kill_after(is_built, self._chance.choice((0.001, 0.05, LONGEST_SECONDS)))
        asking.join()

    def _change_of_the_base(self) -> Callable[[], bool]:
        """Return a predicate that becomes true once the database file has changed."""

        def state() -> tuple[int, int] | None:
            path = self._snap / "db"
            return (path.stat().st_mtime_ns, path.stat().st_size) if path.exists() else None

        before = state()
        return lambda: state() != before

    def _defragment(self) -> None:
        """Defragment repeatedly until the server is killed. The test detects a defragmentation by polling for its
        temporary file, and could miss a single one because a small database is defragmented so quickly.
        """
        with (
            grpc.insecure_channel(self._server.address) as channel,
            suppress(grpc.RpcError),
        ):  # The request fails once the server is killed.
            while True:
                wire.ask_raw(channel, "Maintenance/Defragment", rpc.DefragmentRequest(), rpc.DefragmentResponse)

    def _kill_after(self, happens: Callable[[], bool], at_most: float) -> None:
        """Run one crash test.

        Start the server, check that no earlier write was lost, and put it under load. Wait for the condition `happens`
        to become true, then kill the server after a random delay of up to `at_most` seconds. Finally, verify the data
        with a real etcd.
        """
        self._round += 1
        has_happened = threading.Event()

        def kill() -> None:
            deadline = time.monotonic() + WAIT_SECONDS
            while not has_happened.is_set() and time.monotonic() < deadline:
                if happens():
                    has_happened.set()
                time.sleep(0.001)
            time.sleep(self._chance.uniform(0.0, at_most))
            self._server.kill()

        with self._server:
            assert self._acknowledged.items() <= everything(self._server).items(), f"round {self._round}: lost"
            killer = threading.Thread(target=kill)
            killer.start()
            size = self._chance.choice((20, 4_000))
            more, _ = write_until_broken(self._server, prefix=b"round-%d" % self._round, value_size=size)
            killer.join()
        assert has_happened.is_set(), f"round {self._round}: what it should be killed in did not come"
        self._acknowledged |= more
        self._compare_with_etcd()

    def _compare_with_etcd(self) -> None:
        """Assert that a real etcd started on a copy of the data directory has every acknowledged write and the same
        HashKV as the embedded server.
        """
        copy = self._place / f"copy-{self._round}"
        shutil.copytree(self._server.data_dir, copy)
        with BackstayServer(self._peer, self._server.data_dir) as server:
            expected = hash_kv(server)
        with EtcdProcess(self._peer, copy) as etcd:
            assert self._acknowledged.items() <= everything(etcd).items()
            assert hash_kv(etcd) == expected
        shutil.rmtree(copy)


def kill_again_and_again(peer: Peer, place: Path, rounds: int, seed: int) -> None:
    """Kill the server three times in each of `rounds` rounds: at a random time, soon after a checkpoint starts, and
    soon after a defragmentation starts.
    """
    killed = Killed(peer, place, seed)
    for _ in range(rounds):
        killed.at_any_moment()
        killed.while_its_base_grows()
        killed.while_its_base_is_written_anew()
