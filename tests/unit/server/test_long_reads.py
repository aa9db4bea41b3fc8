"""A request that is answered in slices, while others write, gets the answer that it would have got at once."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest

from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.formats import requests
from backstay.server.calls.contract import CallId
from backstay.server.calls.methods import Op
from backstay.server.handler import long_reads
from backstay.server.handler.request_decoder import request_of
from backstay.server.handler.response_encoder import encode_txn_response, range_response
from backstay.store import range_slices
from backstay.store.responses import RangeAnswer, TxnAnswer
from tests.unit.server.served import CONN, HandlerWithStore, grant_everything_to_root, log_in

CALL = CallId(5)
LEASE = 7
EVERYTHING = rpc.RangeRequest(key=b"0", range_end=b"9")


@pytest.fixture
def served(monkeypatch: pytest.MonkeyPatch) -> HandlerWithStore:
    monkeypatch.setattr(long_reads, "MANY_KEYS", -1)
    monkeypatch.setattr(range_slices, "SLICE_KEYS", 4)
    served, random = HandlerWithStore(), Random(0)
    served.engine.execute(requests.LeaseGrant(50, LEASE))
    for _ in range(40):
        write(served, random)
    return served


def write(served: HandlerWithStore, random: Random) -> None:
    deleted, *keys = (b"%02d" % number for number in random.sample(range(20), 3))
    puts = (requests.Put(key, b"%d" % random.randrange(3), random.choice((0, LEASE))) for key in keys)
    deletion = requests.Operation(delete_range=requests.DeleteRange(deleted))
    served.engine.execute(requests.Txn((), (deletion, *(requests.Operation(put=put) for put in puts))))


def any_range(random: Random, newest: int) -> rpc.RangeRequest:
    options: dict[str, Any] = {
        "limit": random.choice((0, -1, 1, 4, 5, 13, 2**63 - 1)),
        "sort_order": random.randrange(3),
        "sort_target": random.randrange(5),
        "keys_only": random.random() < 0.3,
        "count_only": random.random() < 0.05,
    }
    for name in ("revision", "min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision"):
        if random.random() < 0.15:
            options[name] = newest - random.randrange(20)
    return rpc.RangeRequest(key=b"02", range_end=random.choice((b"18", b"18", b"\0", b"", b"01")), **options)


def answer_between_writes(served: HandlerWithStore, op: Op, body: bytes, random: Random) -> object:
    assert served.handle((op, CONN, None, body, CALL)) == [None]
    while served.transport.posted:
        write(served, random)
        served.transport.posted.pop(0)()
    return served.transport.answered.pop(CALL)


def test_a_range_in_slices_equals_the_range_at_once(served: HandlerWithStore) -> None:
    random = Random(1)
    for _ in range(600):
        asked = any_range(random, served.engine.state.revision)
        at_once = served.engine.execute(request_of(requests.Range, asked)).answer
        assert isinstance(at_once, RangeAnswer)
        expected = range_response(served.handler.context.header(), at_once).SerializeToString()

        assert answer_between_writes(served, Op.RANGE, asked.SerializeToString(), random) == expected, asked


def test_a_transaction_in_slices_equals_the_transaction_at_once(served: HandlerWithStore) -> None:
    random = Random(2)
    for _ in range(60):
        ranges = [rpc.RequestOp(request_range=any_range(random, served.engine.state.revision)) for _ in range(3)]
        is_absent = rpc.Compare(key=b"05", version=0)
        asked = rpc.TxnRequest(compare=[is_absent], success=ranges[:1], failure=ranges[1:])
        at_once = served.engine.execute(request_of(requests.Txn, asked)).answer
        assert isinstance(at_once, TxnAnswer)
        expected = encode_txn_response(served.handler.context.header(), at_once)

        assert answer_between_writes(served, Op.TXN, asked.SerializeToString(), random) == expected, asked


def test_constant_compactions_do_not_starve_a_range(served: HandlerWithStore) -> None:
    served.handle((Op.RANGE, CONN, None, EVERYTHING.SerializeToString(), CALL))

    for _ in range(long_reads.MAX_RESTARTS):
        served.put(b"other")
        served.engine.execute(requests.Compaction(served.engine.state.revision))
        served.transport.posted.pop(0)()

    assert isinstance(served.transport.answered[CALL], bytes)


def test_long_reads_need_the_permission_to_read(served: HandlerWithStore) -> None:
    grant_everything_to_root(served)
    alice = log_in(served, "alice", "a")
    in_transaction = rpc.TxnRequest(success=[rpc.RequestOp(request_range=EVERYTHING)])

    assert "permission denied" in served.refused(Op.RANGE, EVERYTHING, alice)[1]
    assert "permission denied" in served.refused(Op.TXN, in_transaction, alice)[1]
