"""The comparisons and operations that make up a transaction.

Callers of `kv.txn` create these objects, and this module converts them to etcd's protobuf messages.
"""

from dataclasses import dataclass
from typing import Self, Unpack

from backstay.etcd.messages.requests import FROM_KEY as FROM_KEY
from backstay.etcd.messages.requests import PutOptions, RangeOptions, delete_request, put_request, range_request
from backstay.etcd.messages.requests import prefix_end as prefix_end
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.formats.sort_order import SortOrder as SortOrder
from backstay.formats.sort_order import SortTarget as SortTarget
from backstay.text.values import LeaseId, Revision

_SIGNS = {
    "=": rpc.Compare.EQUAL,
    ">": rpc.Compare.GREATER,
    "<": rpc.Compare.LESS,
    "!=": rpc.Compare.NOT_EQUAL,
}


@dataclass(frozen=True, slots=True)
class Compare:
    """A condition in a transaction. Create one with a class method, where `sign` is `=`, `!=`, `<` or `>`."""

    message: rpc.Compare

    @classmethod
    def value(cls, key: bytes, sign: str, value: bytes, *, range_end: bytes = b"") -> Self:
        """Compare the key's value."""
        return cls(_compare(rpc.Compare.VALUE, key, sign, range_end, value=value))

    @classmethod
    def version(cls, key: bytes, sign: str, version: int, *, range_end: bytes = b"") -> Self:
        """Compare the key's version, which is 0 if the key does not exist."""
        return cls(_compare(rpc.Compare.VERSION, key, sign, range_end, version=version))

    @classmethod
    def create_revision(cls, key: bytes, sign: str, revision: Revision | int, *, range_end: bytes = b"") -> Self:
        """Compare the key's creation revision, which is 0 if the key does not exist."""
        return cls(_compare(rpc.Compare.CREATE, key, sign, range_end, create_revision=revision))

    @classmethod
    def mod_revision(cls, key: bytes, sign: str, revision: Revision | int, *, range_end: bytes = b"") -> Self:
        """Compare the key's modification revision, which is 0 if the key does not exist."""
        return cls(_compare(rpc.Compare.MOD, key, sign, range_end, mod_revision=revision))

    @classmethod
    def lease(cls, key: bytes, sign: str, lease: LeaseId | int, *, range_end: bytes = b"") -> Self:
        """Compare the key's lease ID, which is 0 if the key has no lease."""
        return cls(_compare(rpc.Compare.LEASE, key, sign, range_end, lease=lease))


def _compare(
    target: rpc.Compare.CompareTarget,
    key: bytes,
    sign: str,
    range_end: bytes,
    *,
    value: bytes | None = None,
    version: int | None = None,
    create_revision: int | None = None,
    mod_revision: int | None = None,
    lease: int | None = None,
) -> rpc.Compare:
    if sign not in _SIGNS:
        raise ValueError(f"unknown comparison {sign!r}: use one of {', '.join(_SIGNS)}")
    return rpc.Compare(
        result=_SIGNS[sign], target=target, key=key, range_end=range_end,
        value=value, version=version, create_revision=create_revision, mod_revision=mod_revision, lease=lease,
    )  # fmt: skip


@dataclass(frozen=True, slots=True)
class Operation:
    """An operation in a transaction. Create one with a class method."""

    message: rpc.RequestOp

    @classmethod
    def range(cls, key: bytes, **options: Unpack[RangeOptions]) -> Operation:
        """Read a key or a range."""
        return cls(rpc.RequestOp(request_range=range_request(key, options)))

    @classmethod
    def put(cls, key: bytes, value: bytes, **options: Unpack[PutOptions]) -> Operation:
        """Write a key."""
        return cls(rpc.RequestOp(request_put=put_request(key, value, options)))

    @classmethod
    def delete_range(cls, key: bytes, *, range_end: bytes = b"", previous: bool = False) -> Operation:
        """Delete a key or a range."""
        return cls(rpc.RequestOp(request_delete_range=delete_request(key, range_end, previous=previous)))

    @classmethod
    def txn(
        cls, compare: tuple[Compare, ...], success: tuple[Operation, ...], failure: tuple[Operation, ...] = ()
    ) -> Operation:
        """Create a nested transaction."""
        return cls(rpc.RequestOp(request_txn=txn_request(compare, success, failure)))


def txn_request(
    compare: tuple[Compare, ...], success: tuple[Operation, ...], failure: tuple[Operation, ...]
) -> rpc.TxnRequest:
    """Build a `TxnRequest` message."""
    return rpc.TxnRequest(
        compare=[condition.message for condition in compare],
        success=[operation.message for operation in success],
        failure=[operation.message for operation in failure],
    )
