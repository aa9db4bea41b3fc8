"""An encrypted store answers every request like a plain one, and its memory and its log have only sealed values."""

import random
from itertools import product

import pytest

from backstay.formats import requests
from backstay.formats.mvcc import Record
from backstay.formats.raft import EntryType, LogEntry
from backstay.formats.requests import CompareResult, CompareTarget, Message, SortOrder, SortTarget, decode_request
from backstay.store import request_errors
from backstay.store.apply import apply_entry
from backstay.store.engine import Engine
from backstay.store.range_request import read_encoded
from backstay.store.request_errors import Refused
from backstay.store.state import StoreState
from backstay.store.watch import WatchSpec
from tests.model.random_requests import random_request
from tests.support.harness.sampling import few
from tests.unit.store.encryption.sealed_engines import engine, keys
from tests.unit.store.engine.engines import refusal
from tests.unit.store.sample_states import empty

STEPS = 600
EVERYTHING = WatchSpec(b"\0", b"\0", previous=True)


def _ask(store: Engine, body: Message, log: list[bytes]) -> object:
    try:
        outcome = store.execute(body)
    except Refused as refused:
        return refused.refusal
    finally:
        log += store.take_raised()
    if outcome.entry is not None:
        log.append(outcome.entry)
    return outcome.revision, outcome.answer


def _written(body: Message | None) -> list[bytes]:
    if isinstance(body, requests.Put):
        return [body.value]
    if isinstance(body, requests.Txn):
        assert not body.compare and not body.failure, "the log has more than what the transaction did"
        return [each.put.value for each in body.success if each.put is not None]
    return []


def _puts(state: StoreState) -> list[Record]:
    return [each for each in state.records() if not each.revision.tombstone]


@pytest.mark.usefixtures("implementation")
@pytest.mark.parametrize("seed", few(range(12), 2))
def test_random_requests_get_the_answers_of_a_plain_store(seed: int) -> None:
    plain, sealed = engine(None), engine(keys())
    log: list[bytes] = []
    chosen = random.Random(seed)
    streams = [each.hub.open_stream() for each in (plain, sealed)]
    for each, stream in zip((plain, sealed), streams, strict=True):
        each.watch(stream, EVERYTHING)
    for step in range(STEPS):
        body = random_request(chosen, plain.state.revision)
        assert _ask(sealed, body, log) == _ask(plain, body, []), f"step {step}: {body}"
        assert [batch for _, batch in sealed.hub.collect()] == [batch for _, batch in plain.hub.collect()], body
        for each in (plain, sealed):
            each.tick()
    whole = requests.Range(b"\0", b"\0", limit=1000)
    assert read_encoded(sealed.state, whole) == read_encoded(plain.state, whole)

    assert all(each.item.value.startswith(b"k8s:enc:aesgcm:v1:store-") for each in _puts(sealed.state))
    assert all(each.startswith(b"k8s:enc:") for entry in log for each in _written(decode_request(entry).body))
    replayed = empty()
    for index, entry in enumerate(log, 1):
        apply_entry(replayed, LogEntry(1, index, EntryType.NORMAL, entry))
    while sealed.is_dropping_history:
        sealed.drop_history()
    assert len(list(replayed.compact_in_steps(1000))) > 0
    assert _puts(replayed) == _puts(sealed.state)


def test_values_are_compared_and_sorted_as_clients_have_written_them() -> None:
    stores = engine(None), engine(keys())
    for store in stores:
        for key, value in zip((b"a", b"b", b"c", b"d"), (b"3", b"1", b"", b"2"), strict=True):
            store.put(key, value)
    questions: list[Message] = [
        requests.Range(b"\0", b"\0", limit=limit, sort_order=order, sort_target=SortTarget.VALUE, keys_only=keys_only)
        for limit, order, keys_only in product((0, 2), (SortOrder.ASCEND, SortOrder.DESCEND), (False, True))
    ]
    for result, value in product(CompareResult, (b"", b"1", b"2", b"3")):
        compare = requests.Compare(result, CompareTarget.VALUE, b"a", value=value, range_end=b"c")
        questions.append(requests.Txn((compare,), (), (requests.Operation(range=requests.Range(b"a")),)))
    for question in questions:
        plain, sealed = (each.execute(question).answer for each in stores)
        assert sealed == plain, question


def test_fast_calls_seal_and_open_too() -> None:
    store = engine(keys())
    _, entry = store.put(b"a", b"one")
    assert b"one" not in entry
    revision, item = store.get(b"a")
    assert (revision, item and item.value) == (2, b"one")
    assert b"two" not in (store.update(b"a", 2, b"two", b"\x0a\x02two")[3] or b"two")
    done, _, found, _ = store.update(b"a", 2, b"three")
    assert (done, found and found.value) == (False, b"two")


def test_a_value_that_an_api_server_has_sealed_with_the_same_key_is_refused() -> None:
    store = engine(keys())
    stolen = store.state.sealing and store.state.sealing.seal(b"a", b"one")
    assert refusal(lambda: store.put(b"a", stolen or b"")) == request_errors.SEALED_WITH_OUR_KEY
    foreign = b"k8s:enc:aescbc:v1:key1:..."
    store.put(b"a", foreign)
    assert (item := store.get(b"a")[1]) and item.value == foreign
