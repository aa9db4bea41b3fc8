"""Lists that are kept and updated are those that reading everything gives."""

import random
from collections.abc import Iterator

import pytest

from backstay.formats import mvcc
from backstay.formats.mvcc import Record
from backstay.formats.requests import Compaction, DeleteRange, LeaseGrant, Put, Range
from backstay.store import range_cache
from backstay.store.base import Base
from backstay.store.range_cache import RepeatedLists
from backstay.store.range_request import read_encoded
from backstay.store.state import StoreState
from backstay.text.values import Revision
from tests.unit.store.sample_states import database, do, empty

LISTS = [(b"a/", b"a0"), (b"b/", b"b0"), (b"a/5", b"b/5"), (b"a/", b"\0"), (b"b/7", b""), (b"z", b"a")]


@pytest.mark.slow
def test_a_cached_list_equals_a_fresh_read(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(range_cache, "KEPT_BYTES", 60_000)  # some lists have no room
    for seed in range(4):
        chance = random.Random(seed)
        state = empty()
        do(state, LeaseGrant(60, 5))
        lists = RepeatedLists(state)
        for _ in range(250):
            for _ in range(chance.choice((0, 1, 3, 40))):
                change(state, chance)
            key, end = chance.choice(LISTS)
            asked = Range(key, end, limit=chance.choice((1, 30, 500)), keys_only=chance.random() < 0.1)
            assert lists.read(asked) == read_encoded(state, asked)


def change(state: StoreState, chance: random.Random) -> None:
    key = b"%c/%d" % (chance.choice(b"ab"), chance.randrange(100))
    kind = chance.random()
    if kind < 0.15:
        do(state, DeleteRange(key))
    elif kind < 0.17:
        do(state, DeleteRange(key, b"b/3"))
    elif kind < 0.3:
        do(state, Put(key, b"leased", 5))
    elif kind < 0.31 and state.revision > state.compact_revision + 1:
        do(state, Compaction(state.revision - 1))
        list(state.compact_in_steps(10))
    elif kind < 0.312:
        state.adopt_base(Base(database(every_record(state))), state.revision)  # as after a checkpoint
    else:
        state.put_plain(key, b"v" * chance.choice((0, 5, 100, 200)))


def every_record(state: StoreState) -> Iterator[Record]:
    for data, spans in state.pages():
        for _, key, value, end in spans:
            yield Record(mvcc.decode_revision(data[key:value]), mvcc.decode_key_value(data[value:end]))


def test_a_list_without_changes_is_not_read_again(monkeypatch: pytest.MonkeyPatch) -> None:
    state = empty()
    for number in range(50):
        state.put_plain(b"a/%d" % number, b"v")
    lists, asked = RepeatedLists(state), Range(b"a/", b"a0", limit=500)
    expected = [lists.read(asked) for _ in range(2)][-1]
    monkeypatch.setattr(range_cache.range_request, "read_encoded", None)
    assert lists.read(asked) == expected
    state.put_plain(b"b", b"elsewhere")
    assert lists.read(asked) == (Revision(52), *expected[1:])
