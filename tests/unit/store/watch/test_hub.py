"""Watching: what each watcher is given, in which batches, and how it ends."""

import random

import pytest

from backstay.formats.mvcc import KeyValue
from backstay.formats.requests import Compaction, DeleteRange, LeaseGrant, LeaseRevoke, Operation, Put, Txn
from backstay.store import request_errors
from backstay.store.engine import Engine
from backstay.store.watch import WatchBatch, WatchEvent, WatchSpec, hub
from backstay.text.values import Revision
from tests.unit.store.engine.engines import HandClock, engine, run

EVERYTHING = WatchSpec(b"\0", b"\0")


def shown(batch: WatchBatch) -> str:
    """A batch in short: `5: +a=1 -b`."""
    events = [f"-{each.item.key.decode()}" if each.is_deletion else _put(each.item) for each in batch.events]
    return f"{batch.revision}: {' '.join(events)}".strip()


def _put(item: KeyValue) -> str:
    return f"+{item.key.decode()}={item.value.decode()}"


def collected(store: Engine) -> list[str]:
    return [shown(batch) for _, batch in store.hub.collect()]


def test_a_live_watcher_gets_one_batch_for_each_revision_in_the_order_of_execution() -> None:
    store = engine()
    stream = store.hub.open_stream()
    assert store.watch(stream, EVERYTHING) == (0, 1, "")
    writes = tuple(Operation(put=Put(key, b"1")) for key in (b"b", b"a"))
    run(store, Put(b"c", b"1"), Txn((), writes), DeleteRange(b"a", b"c"), DeleteRange(b"none"))
    assert collected(store) == ["2: +c=1", "3: +b=1 +a=1", "4: -a -b"]
    assert collected(store) == []


def test_history_comes_in_batches_of_whole_revisions_and_joins_the_present_without_a_gap() -> None:
    store = engine()
    for number in range(1_500):
        store.put(b"key%d" % (number % 3), b"%d" % number)
    stream = store.hub.open_stream()
    store.watch(stream, WatchSpec(b"\0", b"\0", start_revision=2))
    assert store.hub.progress(stream) is None
    ((_, first),) = store.hub.collect()
    store.put(b"late", b"")
    ((_, second),) = store.hub.collect()
    third = store.hub.collect()
    store.put(b"live", b"")
    everything = [*first.events, *second.events, *(event for _, batch in third for event in batch.events)]
    everything += [event for _, batch in store.hub.collect() for event in batch.events]
    assert len(first.events) == 1_000 and first.revision == 1_501 and second.revision == 1_502
    assert [event.item.mod_revision for event in everything] == list(range(2, 1_504))
    assert store.hub.progress(stream) == 1_503


def test_filters_and_previous_values() -> None:
    store = engine()
    stream = store.hub.open_stream()
    store.watch(stream, WatchSpec(b"a", wants_puts=False, previous=True))
    store.watch(stream, WatchSpec(b"a", wants_deletes=False, previous=True))
    run(store, Put(b"a", b"1"), Put(b"a", b"2"), DeleteRange(b"a"))
    seen = [(watcher.watch_id, event.previous and event.previous.value) for (watcher,), batch in store.hub.collect()
            for event in batch.events]  # fmt: skip
    assert seen == [(1, None), (1, b"1"), (0, b"2")]


def test_a_watcher_of_the_future_waits_and_counts_as_behind() -> None:
    store = engine()
    stream = store.hub.open_stream()
    store.watch(stream, WatchSpec(b"a", start_revision=3))
    run(store, Put(b"a", b"1"))
    assert collected(store) == [] and store.hub.progress(stream) is None
    run(store, Put(b"a", b"2"))
    assert collected(store) == ["3: +a=2"] and store.hub.progress(stream) == 3


def test_an_invalid_watch_is_refused_in_the_response() -> None:
    store = engine()
    stream = store.hub.open_stream()
    assert store.watch(stream, WatchSpec(b"b", b"a")).refusal == "mvcc: watcher range is empty"
    assert store.watch(stream, WatchSpec(b"b", b"a", start_revision=-1)).refusal == request_errors.COMPACTED.text
    assert store.watch(stream, WatchSpec(b"a", watch_id=-4)).watch_id == -4
    assert store.watch(stream, WatchSpec(b"a", watch_id=-4)).watch_id == -1
    assert store.watch(stream, WatchSpec(b"a")).watch_id == 0
    store.hub.cancel(stream, 0)
    assert store.watch(stream, WatchSpec(b"a")).watch_id == 1
    assert not store.hub.cancel(stream, 0)


def test_a_watcher_that_a_compaction_overtakes_ends_and_stops_progress() -> None:
    store = engine()
    run(store, Put(b"a", b"1"), Put(b"a", b"2"), Put(b"a", b"3"), Compaction(3))
    stream = store.hub.open_stream()
    store.watch(stream, WatchSpec(b"a", start_revision=2))
    ((_, batch),) = store.hub.collect()
    assert batch == WatchBatch(Revision(0), (), Revision(3))
    assert store.hub.progress(stream) is None
    assert store.hub.cancel(stream, 0)
    store.watch(stream, WatchSpec(b"a", start_revision=3, previous=True))
    ((_, batch),) = store.hub.collect()
    assert [event.previous and event.previous.value for event in batch.events] == [None, b"2"]


def test_a_slow_client_is_given_the_rest_from_history() -> None:
    store = engine()
    stream = store.hub.open_stream()
    store.watch(stream, EVERYTHING)
    run(store, Put(b"a", b"1"), Put(b"b", b"2"), Put(b"c", b"3"))
    store.hub.fall_behind(stream.watchers[0], 3)
    assert collected(store) == ["4: +b=2 +c=3"]


def test_a_revoked_lease_is_one_batch_of_deletions() -> None:
    store = engine()
    stream = store.hub.open_stream()
    run(store, LeaseGrant(60, 7), Put(b"b", lease=7), Put(b"a", lease=7))
    store.watch(stream, EVERYTHING)
    run(store, LeaseRevoke(7))
    assert collected(store) == ["4: -a -b"]


def test_notes_of_progress_go_to_quiet_watchers_only() -> None:
    clock = HandClock()
    store = engine(clock)
    stream = store.hub.open_stream()
    store.watch(stream, WatchSpec(b"a", progress_notify=True))
    store.watch(stream, WatchSpec(b"b", progress_notify=True))
    store.watch(stream, WatchSpec(b"c"))
    run(store, Put(b"a", b"1"))
    store.hub.collect()
    assert store.progress_notes() == []
    clock.seconds += 660
    assert [(watcher.watch_id, batch.revision) for (watcher,), batch in store.progress_notes()] == [(1, 2)]
    assert store.progress_notes() == []
    clock.seconds += 660
    assert [watcher.watch_id for (watcher,), _ in store.progress_notes()] == [0, 1]


def test_late_ticks_do_not_make_notes_of_progress_rarer() -> None:
    """If the next time were counted from a late tick, every second tick would be missed."""
    clock = HandClock()
    store = engine(clock)
    store.watch(store.hub.open_stream(), WatchSpec(b"a", progress_notify=True))
    notes = 0
    for _ in range(100):
        notes += len(store.progress_notes())
        clock.seconds += store.options.progress_interval * 1.02
    assert notes >= 90


def test_history_is_the_same_by_revision_and_by_key(monkeypatch: pytest.MonkeyPatch) -> None:
    chance = random.Random(7)
    store = engine()
    for _ in range(600):
        if chance.random() < 0.2:
            run(store, DeleteRange(b"%d" % chance.randrange(5), b"%d" % chance.randrange(5, 10)))
        else:
            writes = {b"%d" % chance.randrange(40) for _ in range(chance.randrange(1, 4))}
            run(store, Txn((), tuple(Operation(put=Put(key, b"v")) for key in sorted(writes))))
    # The put of the compact revision itself is gone: the same transaction deleted its key.
    both = (Operation(put=Put(b"5", b"v")), Operation(delete_range=DeleteRange(b"\0", b"\0")))
    run(store, Txn((), both))
    compacted = store.state.revision
    run(store, Put(b"6", b"v"), Compaction(compacted))
    while store.is_dropping_history:
        store.drop_history()
    for _ in range(300):
        run(store, Put(b"%d" % chance.randrange(40), b"v"))

    def seen(most: int, spec: WatchSpec) -> list[WatchEvent]:
        monkeypatch.setattr(hub, "MAX_SCANNED", most)
        stream = store.hub.open_stream()
        store.watch(stream, spec)
        events: list[WatchEvent] = []
        while store.hub.has_more:
            events += [event for _, batch in store.hub.collect() for event in batch.events]
        store.hub.close_stream(stream)
        return events

    for start in (compacted, compacted + 1, compacted + 250):
        for key, end in ((b"\0", b"\0"), (b"1", b"2"), (b"7", b"")):
            spec = WatchSpec(key, end, start, previous=True)
            assert seen(1, spec) == seen(7, spec) == seen(10_000, spec)
    assert len(seen(7, WatchSpec(b"\0", b"\0", compacted + 1))) == 301


@pytest.mark.slow
@pytest.mark.parametrize("sealed", [False, True])
@pytest.mark.parametrize("seed", range(10))
def test_no_compaction_overtakes_a_watcher_that_had_caught_up(seed: int, sealed: bool) -> None:
    store, source = engine(), random.Random(seed)
    store.watch(store.hub.open_stream(), WatchSpec(b"\0", b"\0", sealed=sealed))
    batches: list[WatchBatch] = []
    for _ in range(20):
        for number in range(source.choice([1, 3, 3, hub.REVISIONS_PER_BATCH + 5])):
            store.put(b"key%d" % (number % 3), b"")
        if source.random() < 0.3:
            batches += [batch for _, batch in store.hub.collect()]
        if source.random() < 0.7:
            run(store, Compaction(store.state.revision))
            store.drop_history()
    batches += [batch for _, batch in store.hub.collect()]
    revisions = [event.item.mod_revision for batch in batches for event in batch.events]
    assert revisions == list(range(2, store.state.revision + 1))
