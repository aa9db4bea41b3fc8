"""The work of a call on the store's thread does not grow with keys that it does not touch: counted, not timed.

Every key counts how often it is compared or hashed, and whoever lists keys needs memory for the list. Both must be about the same
in a small store and in one of eight times the size.
"""

import random
import tracemalloc
from collections.abc import Callable

import pytest

from backstay.formats.mvcc import KeyValue, Record, RevisionKey
from backstay.formats.requests import Compaction, DeleteRange, LeaseGrant, LeaseRevoke, Operation, Put, Range, Txn
from backstay.store.engine import Engine, EngineOptions
from backstay.store.loader import load_state
from backstay.store.watch import WatchSpec
from backstay.text.values import ClusterId, LeaseId, MemberId
from tests.unit.store.engine.engines import HandClock, run
from tests.unit.store.sample_states import database

SMALL, BIG = 1_500, 12_000
PREFIX, END = b"/pods/", b"/pods0"
touched = 0


class Key(bytes):
    """A key that notices when it is looked at."""

    def __hash__(self) -> int:
        global touched
        touched += 1
        return bytes.__hash__(self)

    def __eq__(self, other: object) -> bool:
        global touched
        touched += 1
        return bytes.__eq__(self, other)

    def __lt__(self, other: bytes) -> bool:
        global touched
        touched += 1
        return bytes.__lt__(self, other)


def name(number: int) -> bytes:
    return b"/pods/%08d" % number


def store_of(count: int, clock: HandClock) -> Engine:
    """A store with so many keys, half of them in its base, and as many leases; compacted, and written to a little since."""
    base = (
        Record(RevisionKey(each + 2, 0), KeyValue(name(each), each + 2, each + 2, 1, b"v"))
        for each in range(count // 2)
    )
    state = load_state(database(base))
    store = Engine(state, clock, random.Random(1), EngineOptions(MemberId(1), ClusterId(2)))
    for number in range(count // 2, count):
        store.put(Key(name(number)), b"v")
        run(store, LeaseGrant(1_000_000, number))
    run(store, Compaction(state.revision))
    drop_history(store)
    for number in range(0, count, count // 5):
        store.put(name(number), b"w")
    run(store, DeleteRange(name(7)), DeleteRange(name(count - 7)))
    return store


def drop_history(store: Engine) -> None:
    while store.is_dropping_history:
        store.drop_history()


def watch_from_the_past(store: Engine) -> None:
    stream = store.hub.open_stream()
    store.watch(stream, WatchSpec(PREFIX, END, start_revision=store.state.revision - 4))
    (delivery,) = store.hub.collect()
    assert len(delivery[1].events) == 5 and not store.hub.has_more


def compact(store: Engine) -> None:
    run(store, Compaction(store.state.revision))
    drop_history(store)


def create_and_list(store: Engine) -> None:
    for number in range(40):
        store.put(b"/pods/%08d-new" % number, b"v")
        if number % 20 == 0:
            store.page(Range(PREFIX, END, limit=10))


def count(store: Engine) -> None:
    run(
        store,
        Range(PREFIX, END, count_only=True),
        Range(PREFIX, END, revision=store.state.revision - 4, count_only=True),
    )


def count_in_a_transaction(store: Engine) -> None:
    counted = Operation(range=Range(PREFIX, END, count_only=True))
    run(store, Txn((), (Operation(put=Put(b"/pods/", b"v")), counted)))


def delete_and_create(store: Engine) -> None:
    for number in range(20, 40):
        run(store, DeleteRange(name(number)))
        store.put(name(number), b"v")
    run(store, Range(PREFIX, END, limit=1))


def keep_leases(store: Engine) -> None:
    lease = next(iter(store.state.leases.granted))
    store.keep_alive(LeaseId(lease))
    store.time_to_live(LeaseId(lease), keys=True)
    store.tick()
    run(store, LeaseRevoke(lease))


CALLS = (watch_from_the_past, compact, create_and_list, count, count_in_a_transaction, delete_and_create, keep_leases)


def cost(store: Engine, call: Callable[[Engine], None]) -> tuple[int, int]:
    """How often keys were looked at, and the most bytes that were needed at once."""
    global touched
    tracemalloc.start()
    touched = 0
    call(store)
    _, most = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    return touched, most


@pytest.fixture(scope="module")
def stores() -> tuple[Engine, Engine]:
    return store_of(SMALL, HandClock()), store_of(BIG, HandClock())


@pytest.mark.parametrize("call", CALLS, ids=lambda call: call.__name__)
def test_a_call_costs_the_same_however_many_other_keys_there_are(
    stores: tuple[Engine, Engine], call: Callable[[Engine], None]
) -> None:
    (few_looks, few_bytes), (many_looks, many_bytes) = (cost(store, call) for store in stores)
    assert many_looks <= 1.5 * few_looks + 100
    assert many_bytes <= 1.5 * few_bytes + 20_000  # a list of all keys takes 96,000
