"""Executes large range requests in slices, with the same result as `range_request.read_range`.

The generators yield after each slice. Writes can proceed in between, because every slice is read from the same
`ReadView`.

For a sorted request, the keys are sorted first, and only the rows that appear in the response are encoded.
"""

import heapq
import sys
from collections.abc import Callable, Generator, Iterator
from itertools import chain, compress, islice
from operator import itemgetter
from typing import NamedTuple

from backstay.formats import requests
from backstay.formats.mvcc import KeyValue, encode_key_value, encode_rows
from backstay.formats.protowire import bytes_field
from backstay.formats.requests import SortOrder, SortTarget
from backstay.store.key_index import MAIN_SHIFT
from backstay.store.key_ranges import KeyRange, key_range
from backstay.store.range_request import SORT_KEYS, has_filters, is_in_key_order, passes_filters, stops_at_limit
from backstay.store.read_view import ReadView, UnreadRows

SLICE_KEYS = 500
SLICE_BYTES = 1 << 20
"""The target size of a response slice in bytes. If values are large, a slice contains fewer keys to stay near this size."""

_Ranked = tuple[int | bytes, bytes]
"""A pair of a sort value and the etcd key that it belongs to."""
_RANK = itemgetter(0)


class EncodedRows(NamedTuple):
    """The encoded rows of a range response, and whether the limit truncated the result."""

    slices: list[bytes]
    more: bool
    total: int | None
    """The total number of keys in the range, or None if it was already known."""


def read_in_slices(rows: UnreadRows) -> Generator[None, None, EncodedRows]:
    """Read and encode the rows of a RangeResponse, yielding between slices. May raise `FormatError` or `Refused`."""
    view, request, is_counted = rows
    total, key_slices = (None, _key_slices(view, request)) if is_counted else (yield from _count(view, request))
    if request.count_only:
        return EncodedRows([], more=False, total=total)
    keys: Iterator[bytes] = chain.from_iterable(key_slices)
    if not is_in_key_order(request):
        keys = yield from _sorted_keys(view, request, key_slices)
    wanted = islice(keys, request.limit if request.limit > 0 else None)
    slices = yield from encode_in_slices(wanted, lambda some: _encode(view, request, some))
    return EncodedRows(slices, more=next(keys, None) is not None, total=total)


def read_deleted_in_slices(rows: UnreadRows) -> Generator[None, None, list[bytes]]:
    """Read and encode the previous key-value pairs for a DeleteRangeResponse, yielding between slices. May raise
    `FormatError` or `Refused`.
    """

    def encode(keys: list[bytes]) -> bytes:
        items = rows.view.state.opened_all(rows.view.read_all(keys))
        return b"".join(bytes_field(3, encode_key_value(item)) for item in items)

    return encode_in_slices(chain.from_iterable(_key_slices(rows.view, rows.request)), encode)


def encode_in_slices[Item](
    items: Iterator[Item], encode: Callable[[list[Item]], bytes]
) -> Generator[None, None, list[bytes]]:
    """Encode `items` in slices of at most `SLICE_KEYS` items or about `SLICE_BYTES` bytes, yielding after each slice."""
    slices: list[bytes] = []
    size = 1
    while some := list(islice(items, size)):
        slices.append(encode(some))
        size = min(4 * size, SLICE_KEYS, 1 + size * SLICE_BYTES // len(slices[-1]))
        yield
    return slices


def _key_slices(view: ReadView, request: requests.Range) -> Iterator[list[bytes]]:
    """Yield the keys needed for the response in slices, in key order. Each slice requires a new index lookup because
    writes may modify the index between slices.
    """
    start, end = key_range(request.key, request.range_end)
    left = _most_needed(request)
    while keys := list(islice(view.keys(KeyRange(start, end)), min(SLICE_KEYS, left))):
        yield keys
        start, left = keys[-1] + b"\0", left - len(keys)


def _count(view: ReadView, request: requests.Range) -> Generator[None, None, tuple[int, Iterator[list[bytes]]]]:
    """Count the keys in a range at an older revision. Return the count, and the keys needed for the response in slices.

    Each step scans a fixed number of index entries. Scanning until a fixed number of keys is found could take
    arbitrarily long, because many indexed keys may not have existed at that revision.
    """
    start, end = key_range(request.key, request.range_end)
    total, needed, slices = 0, _most_needed(request), list[list[bytes]]()
    while known := list(islice(view.state.index.keys(start, end), SLICE_KEYS)):
        after = known[-1] + b"\0"
        keys = list(view.keys(KeyRange(start, after)))
        if keys and total < needed:
            slices.append(keys[: needed - total])
        start, total = after, total + len(keys)
        yield
    return total, iter(slices)


def _most_needed(request: requests.Range) -> int:
    """Return the maximum number of keys, counted from the start of the range, that are needed to build the response."""
    return request.limit + 1 if stops_at_limit(request) else sys.maxsize


def _sorted_keys(
    view: ReadView, request: requests.Range, key_slices: Iterator[list[bytes]]
) -> Generator[None, None, Iterator[bytes]]:
    """Return the keys that pass the filters, in the requested sort order. Ties are kept in key order. Keys after the
    first `limit` + 1 may be omitted.
    """
    descends = request.sort_order == SortOrder.DESCEND
    runs: list[list[_Ranked]] = []
    for keys in key_slices:
        ranked = _rank(view, request, keys)
        if 0 < request.limit <= SLICE_KEYS:  # Keep only the top `limit` + 1 keys seen so far.
            runs = [sorted(chain(*runs, ranked), key=_RANK, reverse=descends)[: request.limit + 1]]
        else:
            runs.append(sorted(ranked, key=_RANK, reverse=descends))
        yield
    return (key for _, key in heapq.merge(*runs, key=_RANK, reverse=descends))


def _rank(view: ReadView, request: requests.Range, keys: list[bytes]) -> list[_Ranked]:
    """Return the keys that pass the filters, paired with their sort values. Keys that cannot be among the first `limit`
    + 1 results may be omitted. Records are only read if the index does not have the required information.
    """
    target = request.sort_target
    if target in (SortTarget.KEY, SortTarget.MOD) and not (request.min_create_revision or request.max_create_revision):
        packed = view.packed_revisions(keys)
        if target == SortTarget.MOD and 0 < request.limit < len(keys) and not has_filters(request):
            keys, packed = _contenders(keys, packed, request)
        revisions = [each >> MAIN_SHIFT for each in packed]
        if not has_filters(request):
            return list(zip(keys if target == SortTarget.KEY else revisions, keys, strict=True))
        items = [KeyValue(key, mod_revision=revision) for key, revision in zip(keys, revisions, strict=True)]
    else:
        items = view.read_all(keys)
    if has_filters(request):
        items = [item for item in items if passes_filters(item, request)]
    if target == SortTarget.VALUE:
        items = view.state.opened_all(items)
    return [(SORT_KEYS[target](item), item.key) for item in items]


def _contenders(keys: list[bytes], packed: list[int], request: requests.Range) -> tuple[list[bytes], list[int]]:
    """Return the keys and revisions that can be among the first `limit` + 1 results when sorting by mod revision.

    Keys written by the same transaction have the same revision, so they are kept or dropped together.
    """
    descends = request.sort_order == SortOrder.DESCEND
    last = sorted(packed, reverse=descends)[request.limit] >> MAIN_SHIFT
    is_within = (last << MAIN_SHIFT).__le__ if descends else ((last + 1) << MAIN_SHIFT).__gt__
    chosen = list(map(is_within, packed))
    return list(compress(keys, chosen)), list(compress(packed, chosen))


def _encode(view: ReadView, request: requests.Range, keys: list[bytes]) -> bytes:
    # etcd includes leases in a keys-only response only when sorting by value.
    if request.keys_only and request.sort_target == SortTarget.VALUE:
        return encode_rows(item._replace(value=b"") for item in view.read_all(keys))
    return view.encode_all(keys, keys_only=request.keys_only)
