"""Executes range requests, including the revision, filter, sort and limit options, either directly on the MVCC state or
within a transaction.
"""

import sys
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Protocol

from backstay.formats import requests
from backstay.formats.mvcc import KeyValue
from backstay.formats.requests import SortOrder, SortTarget
from backstay.store import request_errors
from backstay.store.encryption import Sealing
from backstay.store.key_ranges import KeyRange, key_range
from backstay.store.request_errors import Refused
from backstay.store.responses import RangeAnswer
from backstay.store.state import StoreState
from backstay.text.values import Revision


class View(Protocol):
    """The read interface shared by `StoreState` and `WriteBatch`."""

    @property
    def revision(self) -> Revision: ...
    @property
    def compact_revision(self) -> Revision: ...
    def read(self, key: bytes, at: Revision | None = None) -> KeyValue | None: ...
    def read_all(self, keys: Iterable[bytes], at: Revision | None = None) -> list[KeyValue]: ...
    def keys(self, within: KeyRange, at: Revision | None = None) -> Iterator[bytes]: ...
    def count(self, within: KeyRange, at: Revision | None = None) -> int: ...
    def opened_all(self, items: list[KeyValue]) -> list[KeyValue]: ...


SORT_KEYS: dict[int, Callable[[KeyValue], int | bytes]] = {
    SortTarget.KEY: lambda item: item.key,
    SortTarget.VERSION: lambda item: item.version,
    SortTarget.CREATE: lambda item: item.create_revision,
    SortTarget.MOD: lambda item: item.mod_revision,
    SortTarget.VALUE: lambda item: item.value,
}


def check_revision(view: View, revision: int) -> None:
    """Raise `Refused` if `revision` is in the future or has been compacted."""
    if revision > view.revision:
        raise Refused(request_errors.FUTURE_REVISION)
    if revision < view.compact_revision:
        raise Refused(request_errors.COMPACTED)


def read_range(view: View, request: requests.Range) -> RangeAnswer:
    """Execute a range request. Raises `Refused` if the sort options are invalid or the requested data is unavailable."""
    if request.sort_target not in SORT_KEYS or request.sort_order not in SortOrder.__members__.values():
        raise Refused(request_errors.INVALID_SORT)
    at = _asked_revision(view, request)
    within = key_range(request.key, request.range_end)
    if request.count_only:
        return RangeAnswer(view.revision, total=view.count(within, at))

    in_key_order = request.sort_target == SortTarget.KEY and request.sort_order != SortOrder.DESCEND
    limit = max(request.limit, 0)
    if stops_at_limit(request):
        wanted, total = _first(view.keys(within, at), limit), view.count(within, at)
    else:
        wanted = list(view.keys(within, at))
        total = len(wanted)
    items = view.read_all(wanted, at)
    if has_filters(request):
        items = [item for item in items if passes_filters(item, request)]
    by_value = request.sort_target == SortTarget.VALUE
    if by_value:
        items = view.opened_all(items)
    if not in_key_order:
        items.sort(key=SORT_KEYS[request.sort_target], reverse=request.sort_order == SortOrder.DESCEND)
    more = bool(limit) and len(items) > limit
    if limit:
        items = items[:limit]
    if request.keys_only:
        # etcd 3.7 serves keys-only requests from its index, which does not contain leases, unless the result is sorted
        # by value.
        items = [item._replace(value=b"", lease=item.lease if by_value else 0) for item in items]
    elif not by_value:
        items = view.opened_all(items)
    return RangeAnswer(view.revision, tuple(items), more, total)


def read_encoded(state: StoreState, request: requests.Range) -> tuple[Revision, bytes, bool, int]:
    """Execute a range request and return (revision, encoded rows, more, total).

    The request must have a limit and must satisfy `is_in_key_order`.
    """
    at, within = _asked_revision(state, request), key_range(request.key, request.range_end)
    rows, further = read_piece(state, within, at, request.limit, keys_only=request.keys_only)
    return state.revision, rows, further is not None, state.count(within, at)


def read_one_encoded(state: StoreState, key: bytes, sealing: Sealing) -> tuple[Revision, bytes, bool, int]:
    """Read a single key from an encrypted database at the latest revision, and return the same tuple as `read_encoded`.
    Raises `Refused` if the request is rejected.
    """
    if not key:
        raise Refused(request_errors.KEY_NOT_PROVIDED)
    item = state.read(key)
    return (state.revision, sealing.encode(item), False, 1) if item is not None else (state.revision, b"", False, 0)


def is_in_key_order(request: requests.Range) -> bool:
    """Check whether the request returns unfiltered keys in ascending key order, which allows the range to be read in chunks."""
    by_key = request.sort_target == SortTarget.KEY and request.sort_order in (SortOrder.NONE, SortOrder.ASCEND)
    return by_key and not request.count_only and not has_filters(request)


def stops_at_limit(request: requests.Range) -> bool:
    """Check whether reading can stop once the limit is reached. If a request has a sort target but no sort order, etcd
    applies the limit before sorting.
    """
    if request.limit <= 0 or has_filters(request):
        return False
    return request.sort_order == SortOrder.NONE or is_in_key_order(request)


def most_keys(state: StoreState, request: requests.Range) -> int:
    """Estimate the maximum number of keys that `request` reads. Single-key requests count as 0."""
    if visited := keys_to_count(state, request):
        return visited
    if request.count_only or not request.range_end:
        return 0
    within = key_range(request.key, request.range_end)
    keys = state.index.count_known(*within) if request.revision > 0 else state.index.count(*within)
    return min(keys, request.limit) if stops_at_limit(request) else keys


def keys_to_count(state: StoreState, request: requests.Range) -> int:
    """Return the number of keys that must be scanned to compute the response's count. Usually no scan is needed, and
    the result is 0.
    """
    if request.revision <= 0 or not request.range_end:
        return 0
    return state.index.keys_to_count(*key_range(request.key, request.range_end), Revision(request.revision))


def read_piece(
    state: StoreState, within: KeyRange, at: Revision | None, limit: int, *, keys_only: bool
) -> tuple[bytes, bytes | None]:
    """Return the first `limit` keys of a range as encoded rows, together with the next key in the range or None if
    there are no more keys.
    """
    keys = _first(state.keys(within, at), limit)
    further = keys.pop() if len(keys) > limit else None
    return state.encode_all(keys, at, keys_only=keys_only), further


def _first(keys: Iterator[bytes], limit: int) -> list[bytes]:
    """Return the first `limit` + 1 keys. Some clients send the largest possible limit, and adding 1 to it would make
    `islice` fail, so the limit is capped.
    """
    return list(islice(keys, min(limit, sys.maxsize - 1) + 1))


def _asked_revision(view: View, request: requests.Range) -> Revision | None:
    if request.revision <= 0:
        return None
    check_revision(view, request.revision)
    return Revision(request.revision)


def has_filters(request: requests.Range) -> bool:
    """Check whether the request filters by mod revision or create revision."""
    return bool(
        request.min_mod_revision
        or request.max_mod_revision
        or request.min_create_revision
        or request.max_create_revision
    )


def passes_filters(item: KeyValue, request: requests.Range) -> bool:
    """Check whether `item` passes the request's revision filters."""
    return (
        (not request.min_mod_revision or item.mod_revision >= request.min_mod_revision)
        and (not request.max_mod_revision or item.mod_revision <= request.max_mod_revision)
        and (not request.min_create_revision or item.create_revision >= request.min_create_revision)
        and (not request.max_create_revision or item.create_revision <= request.max_create_revision)
    )
