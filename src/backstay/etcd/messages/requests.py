"""Builds requests of the KV service, from the options that all its callers share: both clients, transactions, and `ctl`.

This module is pure.
"""

from typing import TypedDict

from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.text.values import LeaseId, Revision, after_prefix
lazy from backstay.formats.sort_order import SortOrder, SortTarget

FROM_KEY = b"\x00"
"""As `range_end`, this means: every key from the given key on."""


def prefix_end(prefix: bytes) -> bytes:
    """The `range_end` of all keys that begin with `prefix`; use key `\\x00` for the empty prefix."""
    return after_prefix(prefix) or FROM_KEY


class RangeOptions(TypedDict, total=False):
    """The options of a range request, with the names of etcd's fields.

    Without `range_end`, only one key is read. `revision` 0 means the newest revision. With `serializable`, one member answers
    alone, and its data may be old.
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
    """The options of a put. `previous` returns the old value; `ignore_value` and `ignore_lease` keep the key's value and lease."""

    lease: LeaseId | int
    previous: bool
    ignore_value: bool
    ignore_lease: bool


def range_request(key: bytes, options: RangeOptions) -> rpc.RangeRequest:
    """The request for a range."""
    return rpc.RangeRequest(key=key, **options)  # type: ignore[arg-type] # our enumerations have etcd's numbers


def put_request(key: bytes, value: bytes, options: PutOptions) -> rpc.PutRequest:
    """The request for a put."""
    fields = {"prev_kv" if name == "previous" else name: option for name, option in options.items()}
    return rpc.PutRequest(key=key, value=value, **fields)  # type: ignore[arg-type] # as above


def delete_request(key: bytes, range_end: bytes, *, previous: bool) -> rpc.DeleteRangeRequest:
    """The request for a deletion."""
    return rpc.DeleteRangeRequest(key=key, range_end=range_end, prev_kv=previous)
