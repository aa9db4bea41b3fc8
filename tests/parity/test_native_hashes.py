"""HashKV of a store at work: the extension and its twin in Python agree, whatever lies in the base and whatever in memory."""

import random

import pytest

from backstay.formats import hashkv
from backstay.formats.mvcc import KeyValue, Record, RevisionKey
from backstay.formats.requests import Compaction, DeleteRange, LeaseGrant, Operation, Put, Txn
from backstay.runtime import native
from backstay.store import hashkv as store_hashkv
from backstay.store.hashkv import plan_hash_kv
from backstay.store.loader import load_state
from backstay.store.state import StoreState
from backstay.text.values import Revision
from tests.unit.store.sample_states import database, do

pytestmark = pytest.mark.skipif(native.absent is not None, reason=f"there is nothing to compare: {native.absent}")


def written(chance: random.Random) -> StoreState:
    """A store with some history above its base, compacted once or twice, its compacted history dropped or not."""
    base = [
        Record(RevisionKey(main, 0), KeyValue(b"%d" % main, main, main, 1, b"v" * chance.randrange(300)))
        for main in range(2, chance.randrange(3, 30))
    ]
    state = load_state(database(base))
    do(state, LeaseGrant(60, 5))
    for _ in range(chance.randrange(60)):
        key = b"%d" % chance.randrange(30)
        if chance.random() < 0.3:
            do(state, DeleteRange(key))
        elif chance.random() < 0.3:
            do(state, Txn((), (Operation(put=Put(key, b"1", 5)), Operation(put=Put(key + b"x", b"2")))))
        else:
            state.put_plain(key, b"v" * chance.randrange(300))
        if chance.random() < 0.05 and state.revision > state.compact_revision:
            do(state, Compaction(chance.randrange(state.compact_revision + 1, state.revision + 1)))
            if chance.random() < 0.5:
                list(state.compact_in_steps(3))
    return state


def test_both_give_the_same_hash_at_every_revision(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store_hashkv, "_MEMORY_BYTES", 500)
    for seed in range(40):
        state = written(random.Random(seed))
        compacted = state.compact_revision
        for at in {max(compacted, 1), state.revision, (max(compacted, 1) + state.revision) // 2}:
            expected = hashkv.hash_kv(state.pages, Revision(at), compacted)
            with monkeypatch.context() as patched:
                patched.setattr(hashkv, "hash_kv", None)  # the twin is not asked
                assert plan_hash_kv(state, Revision(at), compacted)() == expected, (seed, at)
