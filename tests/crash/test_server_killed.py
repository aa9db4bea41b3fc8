"""Killed with -9 at any moment, checkpoints included, a server has what it acknowledged; a real etcd finds the same."""

from pathlib import Path

import pytest

from tests.support.harness.peers import Peer
from tests.support.server.killed_server import kill_again_and_again


@pytest.mark.extended
def test_a_server_killed_while_it_writes_and_checkpoints_loses_nothing(newest_peer: Peer, tmp_path: Path) -> None:
    kill_again_and_again(newest_peer, tmp_path, rounds=1, seed=1)
