"""Many more random histories over the wire, to backstay and to a real etcd."""

import pytest

from tests.model.server_histories import OUR_ARGUMENTS, REAL_ARGUMENTS, compare_servers
from tests.support.etcd.etcd_process import StartEtcd
from tests.support.harness.peers import Peer

TOGETHER = 100


@pytest.mark.parametrize("first", range(1_000, 3_000, TOGETHER))
def test_random_histories_give_the_same_answers(
    first: int, newest_peer: Peer, start_etcd: StartEtcd, start_backstay: StartEtcd
) -> None:
    ours = start_backstay(newest_peer, extra_args=OUR_ARGUMENTS)
    compare_servers(ours, start_etcd(newest_peer, extra_args=REAL_ARGUMENTS), range(first, first + TOGETHER))
