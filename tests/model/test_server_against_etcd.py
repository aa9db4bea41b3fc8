"""Random histories of concurrent clients, watchers and users over the wire: backstay answers what a real etcd answers."""

import pytest

from tests.model.server_histories import OUR_ARGUMENTS, REAL_ARGUMENTS, compare_servers
from tests.support.etcd.etcd_process import StartEtcd
from tests.support.harness.peers import Peer

HISTORIES = 12


@pytest.mark.extended
def test_random_histories_give_the_same_answers(
    newest_peer: Peer, start_etcd: StartEtcd, start_backstay: StartEtcd
) -> None:
    ours = start_backstay(newest_peer, extra_args=OUR_ARGUMENTS)
    compare_servers(ours, start_etcd(newest_peer, extra_args=REAL_ARGUMENTS), range(HISTORIES))
