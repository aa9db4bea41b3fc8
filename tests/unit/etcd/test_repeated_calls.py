"""Which calls the client sends again after a member has failed in the middle of them."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import count

import grpc
import pytest

from backstay.errors import BackstayError
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.etcd.pb import rpc_pb2 as rpc


@pytest.fixture
def client() -> Iterator[Client]:
    """Of two addresses. The first grant fails, as during an election; each later one gets its number as the id."""
    numbers = count(1)

    def grant(request: bytes, context: grpc.ServicerContext) -> bytes:
        if (number := next(numbers)) == 1:
            context.abort(grpc.StatusCode.UNAVAILABLE, "etcdserver: leader changed")
        return rpc.LeaseGrantResponse(ID=number, TTL=60).SerializeToString()

    calls = {"LeaseGrant": grpc.unary_unary_rpc_method_handler(grant)}
    server = grpc.server(ThreadPoolExecutor(1), [grpc.method_handlers_generic_handler("etcdserverpb.Lease", calls)])
    endpoints = [f"http://127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}" for _ in range(2)]
    server.start()
    with Client(ConnectionOptions.of(endpoints)) as opened:
        yield opened
    server.stop(None)


def test_a_lease_is_granted_during_a_failover(client: Client) -> None:
    assert client.lease.grant(60).lease_id == 2


def test_a_grant_with_an_id_is_not_repeated_because_it_may_have_been_applied(client: Client) -> None:
    with pytest.raises(BackstayError) as failure:
        client.lease.grant(60, lease_id=7)
    assert failure.value.kind.retryable
