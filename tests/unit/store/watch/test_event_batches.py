"""Batches that are joined into one message: every watcher gets every event once, in order."""

import random

import pytest

from backstay.formats.mvcc import KeyValue
from backstay.formats.requests import DeleteRange, Put
from backstay.store.watch import WatchBatch, Watcher, WatchEvent, WatchSpec, WatchStream
from backstay.store.watch.hub import JOINED_BYTES, Delivery, joined
from backstay.text.values import Revision
from tests.unit.store.engine.engines import engine, run


def given(deliveries: list[Delivery]) -> dict[int, list[tuple[int, ...]]]:
    """By the number of the watcher: revision of each event, or of the note."""
    found: dict[int, list[tuple[int, ...]]] = {}
    for watchers, batch in deliveries:
        for watcher in watchers:
            seen = [(event.item.mod_revision,) for event in batch.events] or [(batch.revision, 0)]
            found.setdefault(watcher.watch_id, []).extend(seen)
    return found


def test_joining_loses_doubles_and_reorders_nothing() -> None:
    chance = random.Random(7)
    spec = WatchSpec(b"a", b"b")
    watchers = [Watcher(WatchStream(), number, spec, spec.within, 1) for number in range(4)]
    for _ in range(300):
        deliveries: list[Delivery] = []
        for revision in range(2, chance.randrange(3, 20)):
            event = WatchEvent(False, KeyValue(b"a", 2, revision, 1, b"v" * chance.choice((1, 200_000))))
            events = () if chance.random() < 0.1 else (event,)
            deliveries.append(
                (chance.choice((watchers, watchers[:2], watchers[2:3])), WatchBatch(Revision(revision), events))
            )
        whole = list(joined(deliveries))
        assert given(whole) == given(deliveries)
        for _, batch in whole:
            sizes = [len(event.item.value) for event in batch.events]
            assert sum(sizes) <= JOINED_BYTES
            assert not batch.events or batch.revision == batch.events[-1].item.mod_revision


def test_watchers_of_the_same_puts_share_one_message() -> None:
    spec = WatchSpec(b"a", b"b")
    watchers = [Watcher(WatchStream(), 0, spec, spec.within, 1) for _ in range(50)]
    puts = [WatchEvent(False, KeyValue(b"a", 2, revision, 1, b"v")) for revision in range(2, 34)]
    deliveries = [(list(watchers), WatchBatch(Revision(put.item.mod_revision), (put,))) for put in puts]
    assert list(joined(deliveries)) == [(watchers, WatchBatch(Revision(33), tuple(puts)))]


@pytest.mark.parametrize("deletes", [False, True])
def test_previous_values_count_for_the_size_of_a_message(deletes: bool) -> None:
    """Many clients refuse messages of more than 4 MiB."""
    store = engine()
    keys = [b"a%d" % number for number in range(30)]
    for key in keys:
        store.put(key, b"v" * 100_000)
    store.watch(store.hub.open_stream(), WatchSpec(b"a", b"b", previous=True))
    for key in keys:
        if deletes:
            run(store, DeleteRange(key))
        else:
            store.put(key, b"small")
    assert [len(batch.events) for _, batch in joined(store.hub.collect())] == [2] * 15


def test_puts_that_are_published_together_give_the_events_of_puts_that_are_published_one_by_one() -> None:
    chance = random.Random(3)
    fast, slow = engine(), engine()
    streams = {store: store.hub.open_stream() for store in (fast, slow)}
    seen: dict[object, dict[int, list[WatchEvent]]] = {fast: {}, slow: {}}
    for step in range(1, 3_000):
        key, action = chance.choice((b"a", b"ab", b"b")), chance.random()
        start = chance.choice((0, 0, fast.state.revision + 3))
        spec = WatchSpec(key, chance.choice((b"", b"b", b"c")), start, step, previous=chance.random() < 0.5)
        cancelled = chance.choice([0, *streams[fast].watchers])
        for store, stream in streams.items():
            if action < 0.08:
                store.watch(stream, spec)
            elif action < 0.16:
                store.hub.cancel(stream, cancelled)
            elif action < 0.24:
                run(store, DeleteRange(key))
            elif action < 0.32:
                for watchers, batch in store.hub.collect():
                    for watcher in watchers:
                        seen[store].setdefault(watcher.watch_id, []).extend(batch.events)
            elif store is fast:
                store.put(key, b"%d" % step)
            else:
                run(store, Put(key, b"%d" % step))
    assert seen[fast] == seen[slow] and len(seen[fast]) > 100
