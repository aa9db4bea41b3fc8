"""Answers range requests, including their revision, filters, sort order and limit, from a state or inside a transaction."""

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
    """The methods for reading keys that `StoreState` and `WriteBatch` have in common."""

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
    """Raise `Refused` for a future or compacted revision."""
    if revision > view.revision:
        raise Refused(request_errors.FUTURE_REVISION)
    if revision < view.compact_revision:
        raise Refused(request_errors.COMPACTED)


def read_range(view: View, request: requests.Range) -> RangeAnswer:
    """Answer `request`. Raises `Refused`."""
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
        # etcd 3.7 answers from its index, which has no leases, unless it must sort by value.
        items = [item._replace(value=b"", lease=item.lease if by_value else 0) for item in items]
    elif not by_value:
        items = view.opened_all(items)
    return RangeAnswer(view.revision, tuple(items), more, total)


def read_encoded(state: StoreState, request: requests.Range) -> tuple[Revision, bytes, bool, int]:
    """Like `read_range`, but returns encoded rows: (revision, rows, more, total).

    The request must have a limit, and `is_in_key_order` must be true for it.
    """
    at, within = _asked_revision(state, request), key_range(request.key, request.range_end)
    rows, further = read_piece(state, within, at, request.limit, keys_only=request.keys_only)
    return state.revision, rows, further is not None, state.count(within, at)


def read_one_encoded(state: StoreState, key: bytes, sealing: Sealing) -> tuple[Revision, bytes, bool, int]:
    """The same as `read_encoded` for one key of an encrypted store, at the newest revision. Raises `Refused`."""
    if not key:
        raise Refused(request_errors.KEY_NOT_PROVIDED)
    item = state.read(key)
    return (state.revision, sealing.encode(item), False, 1) if item is not None else (state.revision, b"", False, 0)


def is_in_key_order(request: requests.Range) -> bool:
    """Whether the answer contains all keys of the range in order, without filters, so that it can be read in pieces."""
    by_key = request.sort_target == SortTarget.KEY and request.sort_order in (SortOrder.NONE, SortOrder.ASCEND)
    return by_key and not request.count_only and not has_filters(request)


def stops_at_limit(request: requests.Range) -> bool:
    """Whether only the first keys of the range matter. With a sort target but no sort order, etcd limits before it sorts."""
    if request.limit <= 0 or has_filters(request):
        return False
    return request.sort_order == SortOrder.NONE or is_in_key_order(request)


def most_keys(state: StoreState, request: requests.Range) -> int:
    """How many keys `request` reads at most. A single key does not count."""
    if visited := keys_to_count(state, request):
        return visited
    if request.count_only or not request.range_end:
        return 0
    within = key_range(request.key, request.range_end)
    keys = state.index.count_known(*within) if request.revision > 0 else state.index.count(*within)
    return min(keys, request.limit) if stops_at_limit(request) else keys


def keys_to_count(state: StoreState, request: requests.Range) -> int:
    """How many keys must be visited for the answer's count; usually none."""
    if request.revision <= 0 or not request.range_end:
        return 0
    return state.index.keys_to_count(*key_range(request.key, request.range_end), Revision(request.revision))


def read_piece(
    state: StoreState, within: KeyRange, at: Revision | None, limit: int, *, keys_only: bool
) -> tuple[bytes, bytes | None]:
    """The first `limit` keys of a range as encoded rows, and the next key of the range; None if there is no next key."""
    keys = _first(state.keys(within, at), limit)
    further = keys.pop() if len(keys) > limit else None
    return state.encode_all(keys, at, keys_only=keys_only), further


def _first(keys: Iterator[bytes], limit: int) -> list[bytes]:
    """The first `limit` + 1 keys. Some clients set the largest possible limit, and `islice` does not accept a larger number."""
    return list(islice(keys, min(limit, sys.maxsize - 1) + 1))


def _asked_revision(view: View, request: requests.Range) -> Revision | None:
    if request.revision <= 0:
        return None
    check_revision(view, request.revision)
    return Revision(request.revision)


def has_filters(request: requests.Range) -> bool:
    """Whether the request has bounds for the revisions of its keys."""
    return bool(
        request.min_mod_revision
        or request.max_mod_revision
        or request.min_create_revision
        or request.max_create_revision
    )


def passes_filters(item: KeyValue, request: requests.Range) -> bool:
    """Whether `item` is within the request's bounds for revisions."""
    return (
        (not request.min_mod_revision or item.mod_revision >= request.min_mod_revision)
        and (not request.max_mod_revision or item.mod_revision <= request.max_mod_revision)
        and (not request.min_create_revision or item.create_revision >= request.min_create_revision)
        and (not request.max_create_revision or item.create_revision <= request.max_create_revision)
    )
