"""Killed with -9 under eight clients, a server loses nothing that it acknowledged, and its watchers miss nothing."""

from pathlib import Path

import pytest

from tests.linearizability.clients import problems_of_history
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness.peers import Peer
from tests.support.server.linearizability_server import WAYS, server_for


@pytest.mark.extended
def test_the_checker_agrees_with_a_real_etcd(newest_peer: Peer, tmp_path: Path) -> None:
    """What these tests ask for is what etcd does, or they would ask for too much."""
    assert problems_of_history(EtcdProcess(newest_peer, tmp_path / "data"), seed=1) == []


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(WAYS))
def test_a_killed_server_loses_nothing(newest_peer: Peer, tmp_path: Path, seed: int) -> None:
    assert problems_of_history(server_for(seed, newest_peer, tmp_path / "data"), seed) == []
