"""Many more random requests to the engine and to a real etcd."""

import pytest

from tests.model.engine_histories import NO_WAIT_FOR_THE_DISK, compare_histories
from tests.support.etcd.etcd_process import StartEtcd
from tests.support.harness.peers import Peer

TOGETHER = 100


@pytest.mark.parametrize("first", range(1_000, 3_000, TOGETHER))
def test_random_histories_give_the_same_answers(first: int, newest_peer: Peer, start_etcd: StartEtcd) -> None:
    compare_histories(start_etcd(newest_peer, extra_args=(NO_WAIT_FOR_THE_DISK,)), range(first, first + TOGETHER))
