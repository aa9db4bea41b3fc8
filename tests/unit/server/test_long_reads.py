"""A request that is answered in slices, while others write, gets the answer that it would have got at once."""

from random import Random
from typing import Any

import pytest

from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.formats import requests
from backstay.server.calls.contract import CallId, StreamId
from backstay.server.calls.methods import Op
from backstay.server.calls.range_put_codec import decode_range
from backstay.server.handler import long_reads
from backstay.server.handler.request_decoder import request_of
from backstay.server.handler.response_encoder import encode_txn_response, range_response
from backstay.server.handler.watch import SLOW_BYTES
from backstay.store import key_index, range_slices
from backstay.store.responses import RangeAnswer, TxnAnswer
from backstay.store.watch import hub
from backstay.text.values import LeaseId
from tests.support.harness.sampling import few
from tests.unit.server.served import CONN, HandlerWithStore, grant_everything_to_root, log_in

CALL = CallId(5)
STREAM = StreamId(99)
LEASE = 7
WATCHES: list[dict[str, Any]] = [
    {"key": b"0", "range_end": b"\0", "prev_kv": True, "start_revision": 1},
    {"key": b"0", "range_end": b"1"},
    {"key": b"0", "range_end": b"1", "fragment": True},
    {"key": b"04", "range_end": b"13", "filters": ["NOPUT"]},
    {"key": b"06", "filters": ["NODELETE"], "start_revision": 3},
]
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


@pytest.mark.slow
@pytest.mark.parametrize("remembered", [4, key_index.MOST_CHANGES])
def test_a_range_in_slices_equals_the_range_at_once(
    served: HandlerWithStore, remembered: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If few changes are remembered, a range at an older revision must also be counted in slices."""
    monkeypatch.setattr(key_index, "MOST_CHANGES", remembered)
    random = Random(1)
    for _ in range(600):
        asked = any_range(random, served.engine.state.revision)
        at_once = served.engine.execute(request_of(requests.Range, asked)).answer
        assert isinstance(at_once, RangeAnswer)
        expected = range_response(served.handler.context.header(), at_once).SerializeToString()

        assert answer_between_writes(served, Op.RANGE, asked.SerializeToString(), random) == expected, asked


def test_a_page_at_a_forgotten_revision_lets_others_in_while_it_counts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(key_index, "MOST_CHANGES", 4)
    served = HandlerWithStore()
    served.engine.execute(requests.LeaseGrant(50, LEASE))
    for number in range(1_600):
        served.engine.put(b"%04d" % number, b"")
    page = rpc.RangeRequest(key=b"0", range_end=b"9", limit=2, revision=11).SerializeToString()
    assert decode_range(page, CONN, None) is None, "only a call with an id can be answered later"

    answer = answer_between_writes(served, Op.RANGE, page, Random(3))

    assert isinstance(answer, bytes)
    response = rpc.RangeResponse.FromString(answer)
    assert ([item.key for item in response.kvs], response.more, response.count) == ([b"0000", b"0001"], True, 10)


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


def any_operations(random: Random, newest: int, keys: list[int]) -> list[rpc.RequestOp]:
    """Ranges between writes. Each write takes one of `keys`, which are even."""
    operations = []
    for kind in random.choices(("range", "range", "put", "delete", "txn"), k=5):
        if kind == "range" or not keys:
            operations.append(rpc.RequestOp(request_range=any_range(random, newest)))
            continue
        key = keys.pop()
        if kind == "put":
            put = rpc.PutRequest(key=b"%02d" % key, value=b"new", lease=random.choice((0, LEASE)))
            operations.append(rpc.RequestOp(request_put=put))
        elif kind == "delete":
            deletion = rpc.DeleteRangeRequest(key=b"%02d" % key, range_end=b"%02d" % (key + 2), prev_kv=True)
            operations.append(rpc.RequestOp(request_delete_range=deletion))
        else:
            operations.append(rpc.RequestOp(request_txn=rpc.TxnRequest(success=any_operations(random, newest, keys))))
    return operations


def history_of(seed: int) -> tuple[object, ...]:
    """The answers, the events and the last state of writes and compactions that do not wait for each other's answers."""
    served, random = HandlerWithStore(), Random(seed)
    state, transport = served.engine.state, served.transport
    served.engine.execute(requests.LeaseGrant(50, LEASE))
    for _ in range(25):
        write(served, random)
    served.handle((Op.OPEN, CONN, None, STREAM, Op.WATCH, b""))
    for options in WATCHES:
        create = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(**options))
        served.handle((Op.MESSAGE, CONN, None, STREAM, Op.WATCH, create.SerializeToString()))
    is_slow = seed % 2
    if not is_slow:
        served.run_posted()
    for call in map(CallId, range(30)):
        txn = rpc.TxnRequest(success=any_operations(random, state.revision, random.sample(range(0, 20, 2), 10)))
        deletion = rpc.DeleteRangeRequest(key=b"05", range_end=b"15", prev_kv=True)
        op, body = (Op.TXN, txn) if call % 8 else (Op.DELETE_RANGE, deletion)
        (transport.answered[call],) = served.handle((op, CONN, None, body.SerializeToString(), call))
        served.put(b"%02d" % random.randrange(20))
        write(served, random)
        if is_slow:
            transport.backlog = random.choice((0, 0, SLOW_BYTES))
            served.tick()
        elif call > 24:
            served.engine.execute(requests.Compaction(state.revision))
            served.engine.drop_history()
        for _ in range(random.randrange(40)):
            if transport.posted:
                transport.posted.pop(0)()
    transport.backlog = 0
    served.tick()
    served.run_posted()
    events: dict[int, list[object]] = {}
    for response in map(rpc.WatchResponse.FromString, transport.sent[STREAM]):
        assert not response.canceled
        events.setdefault(response.watch_id, []).extend(response.events)
    return transport.answered, events, list(state.records()), state.leases.keys(LeaseId(LEASE))


@pytest.mark.slow
@pytest.mark.parametrize("seed", few(range(100), 8))
def test_writes_and_their_events_in_slices_equal_those_at_once(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    at_once = history_of(seed)
    monkeypatch.setattr(long_reads, "MANY_KEYS", 3)
    monkeypatch.setattr(range_slices, "SLICE_KEYS", 4)
    monkeypatch.setattr(hub, "MANY_EVENTS", 3)
    monkeypatch.setattr("backstay.store.state.MANY_RECORDS", 1)
    assert history_of(seed) == at_once


def test_a_compaction_waits_for_a_range_while_others_are_served(served: HandlerWithStore) -> None:
    served.handle((Op.RANGE, CONN, None, EVERYTHING.SerializeToString(), CALL))
    served.put(b"other")
    compaction = rpc.CompactionRequest(revision=served.engine.state.revision).SerializeToString()

    assert served.handle((Op.COMPACT, CONN, None, compaction, CallId(6))) == [None]
    assert served.put(b"other") and not served.transport.answered
    served.run_posted()
    assert list(served.transport.answered) == [CALL, 6]


def test_constant_compactions_do_not_starve_a_range(served: HandlerWithStore) -> None:
    served.handle((Op.RANGE, CONN, None, EVERYTHING.SerializeToString(), CALL))

    served.put(b"other")
    served.engine.execute(requests.Compaction(served.engine.state.revision))

    assert isinstance(served.transport.answered[CALL], bytes)


def test_long_reads_need_the_permission_to_read(served: HandlerWithStore) -> None:
    grant_everything_to_root(served)
    alice = log_in(served, "alice", "a")
    in_transaction = rpc.TxnRequest(success=[rpc.RequestOp(request_range=EVERYTHING)])

    assert "permission denied" in served.refused(Op.RANGE, EVERYTHING, alice)[1]
    assert "permission denied" in served.refused(Op.TXN, in_transaction, alice)[1]
