"""The index finds the same watchers for a key as comparing the key with every watcher, and each once."""

import random

import pytest

from backstay.store.key_ranges import KeyRange
from backstay.store.watch import Watcher, WatchSpec, WatchStream
from backstay.store.watch.watcher_index import WatcherIndex, is_prefix

STARTS = (b"a", b"ab", b"abc", b"abcd", b"b", b"\xff", b"a\xff", b"")
ENDS = (b"", b"", b"\0", b"b", b"ac", b"abd", b"abce", b"a\xff\0", b"c")


@pytest.mark.slow
def test_a_key_finds_each_of_its_watchers_once() -> None:
    chosen = random.Random(5)
    index = WatcherIndex()
    watchers: list[Watcher] = []
    for step in range(3_000):
        if watchers and chosen.random() < 0.4:
            index.remove(watchers.pop(chosen.randrange(len(watchers))))
        else:
            spec = WatchSpec(chosen.choice(STARTS), chosen.choice(ENDS))
            if not spec.within.is_empty:
                watchers.append(Watcher(WatchStream(), step, spec, spec.within, 1))
                index.add(watchers[-1])
        assert bool(index.count) == bool(watchers)
        for key in (b"a", b"ab", b"abc", b"abcde", b"b", b"\xff", b"\xffx", b"a\xff", b"\0", b"zz"):
            found = [watcher for each in index.matching(key) for watcher in each.watchers]
            assert len(found) == len(set(found))
            assert set(found) == {each for each in watchers if each.within.holds(key)}
    for watcher in watchers:
        index.remove(watcher)
        index.remove(watcher)
    assert not index.count and not index._lengths


def test_prefix_ranges_are_recognized() -> None:
    assert is_prefix(KeyRange(b"/registry/", b"/registry0")) and is_prefix(KeyRange(b"a", b"b"))
    for within in ((b"a", b"a\0"), (b"a", None), (b"", b"\x01"), (b"\xff", b"\xff\0"), (b"a", b"c"), (b"a\xff", b"b")):
        assert not is_prefix(KeyRange(*within))
