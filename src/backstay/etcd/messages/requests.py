"""Build KV service requests from the options shared by both clients, transactions and `ctl`.

This module does no I/O.
"""

from typing import TypedDict

from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.text.values import LeaseId, Revision, after_prefix
lazy from backstay.formats.sort_order import SortOrder, SortTarget

FROM_KEY = b"\x00"
"""The `range_end` value that selects all keys greater than or equal to the start key."""


def prefix_end(prefix: bytes) -> bytes:
    r"""Return the `range_end` that selects all keys with `prefix`. If the prefix is empty, the caller must use `\x00` as
    the start key.
    """
    return after_prefix(prefix) or FROM_KEY


class RangeOptions(TypedDict, total=False):
    """The options of a range request, named after etcd's fields.

    Without `range_end`, a single key is read. A `revision` of 0 means the latest revision. With `serializable`, the
    member serves the read locally and may return stale data.
    """

    range_end: bytes
    limit: int
    revision: Revision | int
    sort_order: SortOrder
    sort_target: SortTarget
    serializable: bool
    keys_only: bool
    count_only: bool
    min_mod_revision: Revision | int
    max_mod_revision: Revision | int
    min_create_revision: Revision | int
    max_create_revision: Revision | int


class PutOptions(TypedDict, total=False):
    """The options of a put request. `previous` returns the old value, and `ignore_value` and `ignore_lease` keep the
    key's current value and lease.
    """

    lease: LeaseId | int
    previous: bool
    ignore_value: bool
    ignore_lease: bool


def range_request(key: bytes, options: RangeOptions) -> rpc.RangeRequest:
    """Build a `RangeRequest` message."""
    return rpc.RangeRequest(key=key, **options)  # type: ignore[arg-type] # our enumerations have etcd's numbers


def put_request(key: bytes, value: bytes, options: PutOptions) -> rpc.PutRequest:
    """Build a `PutRequest` message."""
    fields = {"prev_kv" if name == "previous" else name: option for name, option in options.items()}
    return rpc.PutRequest(key=key, value=value, **fields)  # type: ignore[arg-type] # as above


def delete_request(key: bytes, range_end: bytes, *, previous: bool) -> rpc.DeleteRangeRequest:
    """Build a `DeleteRangeRequest` message."""
    return rpc.DeleteRangeRequest(key=key, range_end=range_end, prev_kv=previous)
