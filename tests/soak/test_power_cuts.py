"""Ten power cuts on every release: the best directory with its whole log has every write that was acknowledged."""

from pathlib import Path

import pytest

from tests.support.harness.peers import Peer
from tests.support.server.adopted_log import cut_the_power


@pytest.mark.parametrize("number", range(10))
def test_no_acknowledged_write_is_missing(etcd_peer: Peer, number: int, tmp_path: Path) -> None:
    cut_the_power(etcd_peer, tmp_path, writes=100 + 20 * number)
