"""A lease does not expire while its renewal may be waiting for the store's thread."""

import pytest

from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.formats import requests
from backstay.server.calls.delay import CATCH_UP_TICKS, TICK_SECONDS, DelayMeter
from backstay.server.calls.methods import Op
from tests.unit.server.served import HandlerWithStore


def test_a_stall_counts_at_once_and_until_the_store_has_caught_up() -> None:
    meter = DelayMeter()
    meter.tick(100.0)
    assert meter.seconds(100.0) == 0

    now = 109.0
    for _ in range(CATCH_UP_TICKS + 1):
        now += TICK_SECONDS
        assert meter.seconds(now) == pytest.approx(9.0)
        meter.tick(now)

    assert meter.seconds(now) == pytest.approx(0.0, abs=1e-6)


def test_only_the_renewed_lease_survives_a_stall() -> None:
    served = HandlerWithStore()
    renewed, abandoned = 1, 2
    for lease in (renewed, abandoned):
        served.engine.execute(requests.LeaseGrant(5, lease))
    stream = served.open(Op.LEASE_KEEP_ALIVE)

    served.transport.held_up = 9.0
    served.tick(10.0)
    served.message(stream, Op.LEASE_KEEP_ALIVE, rpc.LeaseKeepAliveRequest(ID=renewed))
    served.transport.held_up = 0.0
    served.tick(2.0)

    assert [answer.TTL for answer in served.received(stream, rpc.LeaseKeepAliveResponse)] == [5]
    assert served.engine.leases() == [renewed]
