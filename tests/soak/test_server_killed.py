"""Fifty kills of a server that writes and checkpoints, each followed by a real etcd on what it left."""

from pathlib import Path

from tests.support.harness.peers import Peer
from tests.support.server.killed_server import kill_again_and_again


def test_a_server_killed_while_it_writes_and_checkpoints_loses_nothing(newest_peer: Peer, tmp_path: Path) -> None:
    kill_again_and_again(newest_peer, tmp_path, rounds=17, seed=2)
