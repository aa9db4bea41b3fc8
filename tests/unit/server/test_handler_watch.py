"""Watch through the handler: what is sent on the stream, in which order, with which headers; slow clients lose nothing."""

import random
from collections.abc import Iterable

import pytest

from backstay.etcd.pb import kv_pb2
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.formats import requests
from backstay.formats.requests import Request
from backstay.server.calls.contract import IGNORE_VALUE, StreamId
from backstay.server.calls.methods import Op
from backstay.server.handler.request_decoder import request_of
from backstay.store.apply import apply_request
from backstay.store.key_ranges import key_range
from backstay.store.watch.hub import MANY_EVENTS
from tests.unit.server.served import CONN, MEMBER, TERM, HandlerWithStore, grant_everything_to_root, log_in
from tests.unit.store.encryption.sealed_engines import keys

SLOW = 64 << 20


def create(served: HandlerWithStore, stream: StreamId, **fields: object) -> rpc.WatchResponse:
    """Begin to watch; the answer."""
    request = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(**fields))  # type: ignore[arg-type]
    served.message(stream, Op.WATCH, request)
    first, *rest = served.received(stream, rpc.WatchResponse)
    served.transport.sent[stream] = [each.SerializeToString() for each in rest]
    return first


def events(responses: Iterable[rpc.WatchResponse]) -> list[str]:
    return [
        ("-" if event.type == kv_pb2.Event.DELETE else "+") + event.kv.key.decode()
        for response in responses
        for event in response.events
    ]


def got(served: HandlerWithStore, stream: StreamId) -> list[rpc.WatchResponse]:
    served.run_posted()
    return served.received(stream, rpc.WatchResponse)


def test_creation_is_answered_first_and_events_follow_one_response_per_revision() -> None:
    served = HandlerWithStore()
    stream = served.open(Op.WATCH)
    created = create(served, stream, key=b"a", range_end=b"c", prev_kv=True)
    assert created.created and created.watch_id == 0 and created.header.revision == 1
    served.put(b"a", b"1")
    served.put(b"a", b"2")
    served.call(Op.DELETE_RANGE, rpc.DeleteRangeRequest(key=b"a"))
    responses = got(served, stream)
    assert [each.header.revision for each in responses] == [2, 3, 4]
    assert (responses[0].header.member_id, responses[0].header.raft_term) == (MEMBER, TERM)
    assert events(responses) == ["+a", "+a", "-a"]
    deletion = responses[2].events[0]
    assert deletion.kv == kv_pb2.KeyValue(key=b"a", mod_revision=4) and deletion.prev_kv.value == b"2"
    assert not responses[0].events[0].HasField("prev_kv")


def test_history_is_replayed_in_batches_of_whole_revisions() -> None:
    served = HandlerWithStore()
    for number in range(2_300):
        served.put(b"k", b"%d" % number)
    stream = served.open(Op.WATCH)
    create(served, stream, key=b"k", start_revision=28)
    responses = got(served, stream)
    assert [len(each.events) for each in responses] == [1000, 1000, 274]
    assert {each.header.revision for each in responses} == {2301}


def test_ids_filters_and_cancel() -> None:
    served = HandlerWithStore()
    stream = served.open(Op.WATCH)
    assert create(served, stream, key=b"a", watch_id=7, filters=[1]).watch_id == 7
    twice = create(served, stream, key=b"b", watch_id=7)
    assert twice.canceled and twice.watch_id == -1 and twice.cancel_reason.startswith("mvcc: duplicate watch ID")
    empty = create(served, stream, key=b"b", range_end=b"a")
    assert empty.canceled and empty.created and empty.cancel_reason == "mvcc: watcher range is empty"
    served.put(b"a")
    served.call(Op.DELETE_RANGE, rpc.DeleteRangeRequest(key=b"a"))
    assert events(got(served, stream)) == ["+a"]
    served.message(stream, Op.WATCH, rpc.WatchRequest(cancel_request=rpc.WatchCancelRequest(watch_id=7)))
    served.message(stream, Op.WATCH, rpc.WatchRequest(cancel_request=rpc.WatchCancelRequest(watch_id=99)))
    (ended,) = got(served, stream)
    assert ended.canceled and ended.watch_id == 7 and not ended.cancel_reason and ended.header.revision == 3


def test_a_watcher_overtaken_by_a_compaction_gets_the_compact_revision() -> None:
    served = HandlerWithStore()
    served.put(b"a"), served.put(b"a"), served.put(b"a")
    served.ask(Op.COMPACT, rpc.CompactionRequest(revision=4), rpc.CompactionResponse)
    stream = served.open(Op.WATCH)
    assert create(served, stream, key=b"a", start_revision=2).created
    (ended,) = got(served, stream)
    assert ended.canceled and ended.compact_revision == 4 and ended.header.revision == 0 and not ended.cancel_reason


def test_fragments_stay_below_the_largest_message() -> None:
    served = HandlerWithStore(max_request_bytes=100_000)
    stream = served.open(Op.WATCH)
    create(served, stream, key=b"k", range_end=b"l", fragment=True, start_revision=1)
    operations = [
        rpc.RequestOp(request_put=rpc.PutRequest(key=b"k%02d" % each, value=b"v" * 900)) for each in range(99)
    ]
    served.put(b"kx", b"x" * 40_000)
    whole = HandlerWithStore(max_request_bytes=8 << 20)
    big = whole.open(Op.WATCH)
    create(whole, big, key=b"k", range_end=b"l", fragment=True)
    value = b"v" * 1_000_000
    operations = [rpc.RequestOp(request_put=rpc.PutRequest(key=b"k%d" % each, value=value)) for each in range(8)]
    whole.ask(Op.TXN, rpc.TxnRequest(success=operations[:7]), rpc.TxnResponse)
    (single,) = got(whole, big)
    assert not single.fragment and len(single.events) == 7
    small = HandlerWithStore(max_request_bytes=(2 << 20) - (512 << 10))
    narrow = small.open(Op.WATCH)
    create(small, narrow, key=b"k", range_end=b"l", fragment=True)
    small.engine.execute(request_of(requests.Txn, rpc.TxnRequest(success=operations[:1])))
    apply_request(small.engine.state, Request(request_of(requests.Txn, rpc.TxnRequest(success=operations[:7])), 1))
    small.engine.hub.publish(list(small.engine.state.records())[1:])
    small.handler.submitted()
    first, *parts = got(small, narrow)
    assert len(first.events) == 1
    assert [len(part.events) for part in parts] == [2, 2, 2, 1]
    assert [part.fragment for part in parts] == [True, True, True, False]
    assert {part.header.revision for part in parts} == {3}


def test_progress_is_sent_when_all_watchers_are_synced() -> None:
    served = HandlerWithStore()
    stream = served.open(Op.WATCH)
    ask = rpc.WatchRequest(progress_request=rpc.WatchProgressRequest())
    served.message(stream, Op.WATCH, ask)
    assert not got(served, stream)
    create(served, stream, key=b"a")
    served.put(b"b")
    served.message(stream, Op.WATCH, ask)
    (note,) = got(served, stream)
    assert note.watch_id == -1 and note.header.revision == 2 and not note.events
    create(served, stream, key=b"a", start_revision=50)
    served.message(stream, Op.WATCH, ask)
    assert not got(served, stream)


def test_notes_of_progress_come_after_the_events_they_speak_of() -> None:
    served = HandlerWithStore()
    stream = served.open(Op.WATCH)
    create(served, stream, key=b"a", progress_notify=True)
    served.tick()
    served.put(b"b")
    served.tick(seconds=700)
    (note,) = got(served, stream)
    assert note.watch_id == 0 and note.header.revision == 2 and not note.events


def test_a_client_that_does_not_read_is_stalled_and_misses_nothing() -> None:
    served = HandlerWithStore()
    stream, other = served.open(Op.WATCH), served.open(Op.WATCH)
    create(served, stream, key=b"k", prev_kv=True)
    create(served, other, key=b"k")
    served.transport.backlog = SLOW
    served.put(b"k", b"0")
    first = got(served, stream)
    assert len(first) == 1
    served.transport.backlog = 0
    for number in range(1, 50):
        served.put(b"k", b"%d" % number)
    assert not got(served, stream), "nothing more is given to it"
    served.message(stream, Op.WATCH, rpc.WatchRequest(progress_request=rpc.WatchProgressRequest()))
    assert not got(served, stream), "and no progress is claimed"
    assert served.engine.hub.slow_count == 2
    served.tick()
    rest = got(served, stream)
    assert [event.kv.value for each in rest for event in each.events] == [b"%d" % number for number in range(1, 50)]
    assert served.engine.hub.slow_count == 0


def test_each_watcher_gets_every_change_once_while_others_join_leave_or_stall() -> None:
    chosen, served = random.Random(11), HandlerWithStore()
    streams = [served.open(Op.WATCH) for _ in range(6)]
    wanted: dict[tuple[StreamId, int], list[int]] = {}
    ranges: dict[tuple[StreamId, int], tuple[bytes, bytes]] = {}
    given: dict[tuple[StreamId, int], list[int]] = {}

    def read() -> None:
        served.run_posted()
        for stream in streams:
            for response in served.received(stream, rpc.WatchResponse):
                seen = [event.kv.mod_revision for event in response.events]
                given.setdefault((stream, response.watch_id), []).extend(seen)

    for _ in range(600):
        stream, what = chosen.choice(streams), chosen.random()
        if what < 0.15:
            read()
            key, end = chosen.choice(((b"a", b"b"), (b"a1", b""), (b"a", b"a2"), (b"\0", b"\0")))
            has = {"prev_kv": chosen.random() < 0.5, "fragment": chosen.random() < 0.1}
            number = create(served, stream, key=key, range_end=end, **has).watch_id
            wanted[stream, number], ranges[stream, number] = [], (key, end)
        elif what < 0.2 and ranges:
            place = chosen.choice(list(ranges))
            served.message(
                place[0], Op.WATCH, rpc.WatchRequest(cancel_request=rpc.WatchCancelRequest(watch_id=place[1]))
            )
            del ranges[place]
            read()
            seen, all_of_it = given.pop(place, []), wanted.pop(place)
            assert seen == all_of_it[: len(seen)], "who leaves has no gap either"
        elif what < 0.25:
            served.transport.backlog = SLOW - served.transport.backlog
            served.tick()
        else:
            keys = [chosen.choice((b"a1", b"a2", b"b")) for _ in range(chosen.randrange(1, 4))]
            first = served.engine.state.revision + 1
            served.handle(*((Op.PUT, CONN, None, key, b"", 0, 0) for key in keys))
            for revision, key in enumerate(keys, first):
                for place, (start, end) in ranges.items():
                    if key_range(start, end).holds(key):
                        wanted[place].append(revision)
    served.transport.backlog = 0
    served.tick()
    read()
    assert len(wanted) > 20 and {place: given.get(place, []) for place in wanted} == wanted


def test_rights_are_checked_when_a_watcher_is_created() -> None:
    served = HandlerWithStore()
    grant_everything_to_root(served)
    alice = log_in(served, "alice", "a")
    stream = served.open(Op.WATCH, token=alice)
    denied = create(served, stream, key=b"b")
    assert denied.canceled and denied.watch_id == -1
    assert denied.cancel_reason == "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
    assert create(served, stream, key=b"a").watch_id == 0
    bad = served.open(Op.WATCH, token=b"nonsense")
    refused = create(served, bad, key=b"a")
    assert refused.cancel_reason == "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token"


def test_a_client_that_left_leaves_nothing_behind() -> None:
    served = HandlerWithStore()
    stream = served.open(Op.WATCH)
    create(served, stream, key=b"a")
    served.handle((Op.HALF_CLOSE, CONN, None, stream, Op.WATCH, b""))
    served.put(b"a")
    assert events(got(served, stream)) == ["+a"]
    served.handle((Op.CANCEL, CONN, None, stream, Op.WATCH, b""))
    served.put(b"a")
    assert not got(served, stream) and served.engine.hub.watcher_count == 0


def test_a_stalled_client_still_learns_that_its_watcher_was_compacted() -> None:
    served = HandlerWithStore()
    stream = served.open(Op.WATCH)
    served.put(b"a"), served.put(b"b"), served.put(b"a"), served.put(b"b"), served.put(b"a")
    served.ask(Op.COMPACT, rpc.CompactionRequest(revision=5), rpc.CompactionResponse)
    served.transport.backlog = SLOW
    for key, start in ((b"a", 5), (b"b", 2)):
        fields = rpc.WatchCreateRequest(key=key, start_revision=start)
        served.handler.context.entries += served.handler(
            [(Op.MESSAGE, CONN, None, stream, Op.WATCH, rpc.WatchRequest(create_request=fields).SerializeToString())]
        )[1]
    served.handler.submitted()
    responses = got(served, stream)
    assert [(each.watch_id, each.compact_revision) for each in responses if not each.created] == [(0, 0), (1, 5)]


def with_lost_key(puts: int) -> HandlerWithStore:
    """An encrypted store that cannot decrypt the value of `lost`, which was written after `puts` readable values."""
    served, old, new = HandlerWithStore(), keys(), keys(b"2" * 32)
    new.give_up(old.note().probes)
    served.engine.state.sealing = new
    for _ in range(puts // 2):
        pair = [rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=b"readable")) for key in (b"a", b"b")]
        served.call(Op.TXN, rpc.TxnRequest(success=pair))
    served.engine.state.sealing = old
    served.put(b"lost", b"secret")
    served.engine.state.sealing = new
    return served


@pytest.mark.parametrize("fragment", [False, True])
@pytest.mark.parametrize(("puts", "start"), [(2, 0), (2, 1), (MANY_EVENTS + 2, 1)], ids=["new", "old", "many"])
def test_a_watcher_is_cancelled_at_a_value_whose_key_is_lost(puts: int, start: int, fragment: bool) -> None:
    served = with_lost_key(puts)
    stream = served.open(Op.WATCH)
    other = create(served, stream, key=b"later").watch_id
    own = create(served, stream, key=b"a", range_end=b"z", start_revision=start, fragment=fragment).watch_id
    served.put(b"lost", bits=IGNORE_VALUE)
    served.put(b"later", b"readable")
    responses = got(served, stream)
    (last,) = (response for response in responses if response.watch_id == own)
    assert last.canceled and "store-630dcd29" in last.cancel_reason and not last.events
    assert events(response for response in responses if response.watch_id == other) == ["+later"]


@pytest.mark.parametrize("change", ["+lost", "-lost"])
def test_an_event_lacks_a_previous_value_whose_key_is_lost(change: str) -> None:
    served = with_lost_key(0)
    stream = served.open(Op.WATCH)
    create(served, stream, key=b"lost", prev_kv=True)
    if change == "+lost":
        served.put(b"lost", b"new")
    else:
        served.call(Op.DELETE_RANGE, rpc.DeleteRangeRequest(key=b"lost"))
    (response,) = got(served, stream)
    assert events([response]) == [change] and not response.events[0].HasField("prev_kv")
