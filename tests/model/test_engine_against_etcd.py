"""Random requests, one after the other, to the engine and to a real etcd: the same answers, refusals and HashKV."""

import pytest

from tests.model.engine_histories import NO_WAIT_FOR_THE_DISK, compare_histories
from tests.support.etcd.etcd_process import StartEtcd
from tests.support.harness.peers import Peer

HISTORIES = 40


@pytest.mark.extended
def test_random_histories_give_the_same_answers(newest_peer: Peer, start_etcd: StartEtcd) -> None:
    compare_histories(start_etcd(newest_peer, extra_args=(NO_WAIT_FOR_THE_DISK,)), range(HISTORIES))
