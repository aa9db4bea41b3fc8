"""Paged reads return every key once, and their cost for etcd is linear in the number of keys."""

import random
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator

import pytest

from backstay.etcd.messages.pagination import DEFAULT_PAGE_KEYS, PageReader
from backstay.etcd.messages.results import Header, KeyValue, RangeResult
from backstay.text.values import LeaseId, Revision

KEYS = 60_000
_RANDOM = random.Random(1)
LAYOUTS: dict[str, Callable[[int], bytes]] = {
    "numbered": lambda number: b"/jobs/%09d" % number,
    "binary": lambda _: _RANDOM.randbytes(12),
    "highest bytes": lambda number: b"\xff" * 9 + number.to_bytes(3),
    "long common prefix": lambda number: b"/x" * 200 + b"%d" % number,
    "small namespaces": lambda number: b"/registry/configmaps/team-%d/c%d" % divmod(number, 100),
    "medium namespaces": lambda number: b"/registry/pods/team-%d/frontend-7d9f8b6c5-%x" % divmod(number, 1200),
    "large namespaces": lambda number: b"/registry/pods/team-%d/frontend-7d9f8b6c5-%x" % divmod(number, 10_000),
    "many types": lambda number: b"/registry/type%dx/shop-%d/web-%d" % (number.bit_length(), number % 97, number),
}


class CountingEtcd:
    """Responds to range requests as etcd does, and records what they cost."""

    def __init__(self, keys: Iterable[bytes], value: bytes = b"") -> None:
        self.keys = sorted(keys)
        self.counted = 0
        self.revisions: list[int] = []
        self._value = value

    def pages(self, prefix: bytes = b"", range_end: bytes = b"") -> Iterator[RangeResult]:
        reader = PageReader(prefix, 0, {}, page_keys=DEFAULT_PAGE_KEYS, range_end=range_end)
        while not reader.is_over:
            request = reader.request()
            start = bisect_left(self.keys, request.key)
            stop = len(self.keys) if request.range_end == b"\0" else bisect_left(self.keys, request.range_end)
            self.counted += stop - start
            self.revisions.append(request.revision)
            keys = self.keys[start : min(stop, start + request.limit)]
            items = tuple(KeyValue(key, self._value, Revision(2), Revision(2), 1, LeaseId(0)) for key in keys)
            header = Header(1, 1, Revision(100 + len(self.revisions)), 1)  # type: ignore[arg-type] # plain IDs
            page = reader.accept(RangeResult(header, items, more=len(items) < stop - start, count=stop - start))
            if page is not None:
                yield page


@pytest.mark.parametrize("layout", LAYOUTS)
def test_etcd_counts_each_key_only_a_few_times(layout: str) -> None:
    etcd = CountingEtcd(map(LAYOUTS[layout], range(KEYS)))
    assert [item.key for page in etcd.pages() for item in page.items] == etcd.keys
    assert etcd.counted < 10 * KEYS
    assert len(etcd.revisions) < KEYS / 150
    assert etcd.revisions[0] == 0
    assert set(etcd.revisions[1:]) == {101}


def test_pages_describe_the_rest_of_the_range_and_stop_at_its_end() -> None:
    etcd = CountingEtcd(map(LAYOUTS["numbered"], range(30_000)))
    unread = 20_000
    for page in etcd.pages(etcd.keys[5000], etcd.keys[25_000]):
        assert page.items[0].key == etcd.keys[25_000 - unread]
        assert page.count == unread
        unread -= len(page.items)
        assert page.more == (unread > 0)
    assert unread == 0


def test_pages_of_large_values_have_few_keys() -> None:
    etcd = CountingEtcd(map(LAYOUTS["numbered"], range(200)), bytes(500_000))
    first, *others = (len(page.items) for page in etcd.pages())
    assert first == 50
    assert max(others) == 4


def test_the_limit_stays_bounded_after_small_values_because_large_ones_may_follow() -> None:
    etcd = CountingEtcd(map(LAYOUTS["numbered"], range(5000)), b"small")
    assert max(len(page.items) for page in etcd.pages()) == 400
