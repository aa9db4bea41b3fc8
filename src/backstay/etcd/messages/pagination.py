"""Paginate a range read so that etcd's work is linear in the number of keys and each response is small.

etcd counts every key up to a request's `range_end`, regardless of `limit`, so requesting the rest of the range for each
page would take quadratic time. Each request therefore covers a window that is expected to contain only a few pages, and
the count in the response is used to adjust the next window. The estimates affect only performance: each request starts
immediately after the last key received, and the final request extends to the end of the range.

This module does no I/O.
"""

import math
from dataclasses import replace

from backstay.etcd.messages.requests import FROM_KEY, RangeOptions, prefix_end, range_request
from backstay.etcd.messages.results import RangeResult
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.text.values import Revision

DEFAULT_PAGE_KEYS = 1000

_FIRST_PAGE_KEYS = 50
"""The key limit of the first request that includes values, when their sizes are not yet known."""
_MOST_VALUES = 400
"""The maximum number of keys per request when values are included. The cap is needed because large values may follow
small ones, and etcd builds each response in memory.
"""
_PAGE_BYTES = 2 << 20
_WINDOW_KEYS = 2000
"""The target number of keys per keys-only window. Counting them costs etcd about as much as one extra request."""
_MOST_WINDOW_KEYS = 5 * _WINDOW_KEYS
_WINDOW_VALUES = 750
"""The number of keys that the key range of one request should contain when values are read too. It is lower than for a
keys-only read, because fewer keys fit in a page with values.
"""
_MOST_WINDOW_VALUES = 3 * _WINDOW_VALUES
_GROWTH_BITS = 4
"""The base-2 logarithm of the factor by which the requested key range is widened if it contained too few keys.

A larger factor would cross empty parts of the key space in fewer requests. However, the range would overshoot further,
so etcd would have to count more keys.
"""


class PageReader:
    """A paginator that builds the request for each page of a prefix until `is_over` is true.

    All pages are read at the same revision: `revision`, or the revision of the first response if `revision` is 0. If
    `range_end` is given, the range runs from the key `prefix` up to, but not including, `range_end`. A page has at most
    `page_keys` keys, or fewer if the previous page contained large values.
    """

    def __init__(
        self, prefix: bytes, revision: Revision | int, options: RangeOptions, *, page_keys: int, range_end: bytes = b""
    ) -> None:
        self.is_over = False
        self._key = prefix or FROM_KEY
        self._range_end = range_end or prefix_end(prefix)
        self._window_end = self._range_end
        keys_only = options.get("keys_only")
        self._window = (
            _Window(_WINDOW_KEYS, _MOST_WINDOW_KEYS) if keys_only else _Window(_WINDOW_VALUES, _MOST_WINDOW_VALUES)
        )
        self._revision = revision
        self._options = options
        self._page_keys = page_keys if keys_only else min(page_keys, _MOST_VALUES)
        self._limit = page_keys if keys_only else min(page_keys, _FIRST_PAGE_KEYS)
        self._unread = 0

    def request(self) -> rpc.RangeRequest:
        """Return the request for the next page."""
        bounds: RangeOptions = {"range_end": self._window_end, "revision": self._revision, "limit": self._limit}
        return range_request(self._key, self._options | bounds)

    def accept(self, response: RangeResult) -> RangeResult | None:
        """Convert a response to the next page of results.

        A request may cover only part of the key range, so the page's `count` and `more` are adjusted to describe the
        whole remaining range. Return `None` if the response is empty and the read is not finished.
        """
        self._revision = self._revision or response.header.revision
        if self._window_end == self._range_end:
            self._unread = response.count
            self.is_over = not response.more or not response.items
        page = replace(response, count=self._unread, more=not self.is_over)
        if self.is_over:
            return page
        self._unread -= len(page.items)
        self._window.adjust(response)
        if page.items:
            self._key = page.items[-1].key + b"\x00"
            self._limit = self._limit_after(page)
        self._window_end = self._next_window_end()
        return page if page.items else None

    def _limit_after(self, page: RangeResult) -> int:
        """Return the key limit for the next page, assuming that its items are the same size as those in `page`."""
        size = sum(len(item.key) + len(item.value) for item in page.items)
        fitting = max(1, _PAGE_BYTES * len(page.items) // size)
        return min(fitting, 2 * self._limit, self._page_keys) if self._page_keys > 0 else 0

    def _next_window_end(self) -> bytes:
        end = self._window.end_after(self._key)
        if end is None or self._unread <= self._window.keys:
            return self._range_end
        return end if self._range_end == FROM_KEY else min(end, self._range_end)


class _Window:
    """The width of the key range for the next request.

    To measure distances between keys, each key is read as a binary fraction between 0 and 1. On that scale, the width
    is `2 ** -_bits`.
    """

    def __init__(self, keys: int, most_keys: int) -> None:
        self.keys = keys
        self._most_keys = most_keys
        self._bits = 0
        self._was_too_wide = True

    def end_after(self, key: bytes) -> bytes | None:
        """Return the `range_end` for a request that starts at `key`, or None if the range would extend past the last
        possible key.
        """
        length = math.ceil(self._bits / 8)
        end = _number(key, length) + (1 << (8 * length - self._bits))
        return end.to_bytes(length) if end.bit_length() <= 8 * length else None

    def adjust(self, response: RangeResult) -> None:
        """Widen or narrow the key range for the next request, based on the number of keys that etcd counted in the
        previous range.
        """
        is_too_wide = response.count > self._most_keys
        if is_too_wide:
            self._bits += round(math.log2(response.count / self.keys))
            if self._was_too_wide and response.items:
                # The keys share a long prefix, so estimate their density from the keys that were returned.
                self._bits = max(self._bits, _bits_for_density(response, self.keys))
        elif not response.more:
            self._bits = max(0, self._bits - _GROWTH_BITS)
        self._was_too_wide = is_too_wide


def _bits_for_density(page: RangeResult, keys: int) -> int:
    """Estimate the width of a key range that contains `keys` keys, assuming the same key density as in `page`.

    The result is an exponent: the width is `2 ** -result` on the scale that `_Window` uses.
    """
    first = page.items[0].key
    last = page.items[-1].key
    length = max(len(first), len(last))
    span = _number(last, length) - _number(first, length)
    return 8 * length - (span * keys // len(page.items)).bit_length()


def _number(key: bytes, length: int) -> int:
    return int.from_bytes(key[:length].ljust(length, b"\x00"))
