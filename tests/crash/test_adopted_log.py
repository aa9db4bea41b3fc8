"""A cluster whose members all die at once: with its whole log, the best directory has every write that was acknowledged."""

from pathlib import Path

import pytest

from tests.support.harness.peers import Peer
from tests.support.server.adopted_log import cut_the_power


@pytest.mark.extended
def test_no_acknowledged_write_is_missing_after_a_power_cut(newest_peer: Peer, tmp_path: Path) -> None:
    cut_the_power(newest_peer, tmp_path, writes=40)
