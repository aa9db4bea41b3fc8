"""Converts Range and Put between protobuf and the tuples of `contract`.

Most calls of a store are Range and Put, so a transport decodes these calls before the handler gets them. All other calls stay
protobuf. A Range also stays protobuf if it may read many keys, as any range at an older revision may for its count, or if the
tuple has no place for one of its fields (bounds of revisions, an unknown sort order).
"""

from typing import cast

from backstay.etcd.pb import rpc_pb2
from backstay.formats.mvcc import KeyValue, encode_rows
from backstay.server.calls.contract import (
    COUNT_ONLY,
    IGNORE_LEASE,
    IGNORE_VALUE,
    KEYS_ONLY,
    PREV_KV,
    SERIALIZABLE,
    SORT_ORDER_SHIFT,
    SORT_TARGET_SHIFT,
    Conn,
    PutCall,
    RangeCall,
    Reply,
    Status,
    Token,
)
from backstay.server.calls.methods import Op
from backstay.server.calls.status_codes import INTERNAL
from backstay.server.identity import MemberIdentity

type RangeReply = tuple[int, list[KeyValue] | bytes, bool, int]
"""The reply to a Range: (revision, rows, more, count)."""
RANGE_REPLY_LENGTH = 4
UNANSWERABLE: Status = (INTERNAL, "backstay: the server produced a response of the wrong type")
SORT_ORDERS, SORT_TARGETS = 3, 5
"""The number of values in etcd's enumerations."""
LONGEST_HOT_RANGE = 1_000
"""The most keys in the answer to a `RangeCall`. Longer answers are made in pieces, which needs a `CallId`."""


def decode_range(body: bytes, conn: Conn, token: Token) -> RangeCall | None:
    """A RangeRequest as a tuple; None if it must stay protobuf.

    Raises `google.protobuf.message.DecodeError`.
    """
    request = rpc_pb2.RangeRequest.FromString(body)
    order, target = request.sort_order, request.sort_target
    is_page = 0 < request.limit <= LONGEST_HOT_RANGE and target == request.KEY and order != request.DESCEND
    if (
        request.min_mod_revision
        or request.max_mod_revision
        or request.min_create_revision
        or request.max_create_revision
        or not 0 <= order < SORT_ORDERS
        or not 0 <= target < SORT_TARGETS
        or (request.range_end and (request.revision > 0 or not (is_page or request.count_only)))
    ):
        return None
    bits = order << SORT_ORDER_SHIFT | target << SORT_TARGET_SHIFT
    if request.serializable:
        bits |= SERIALIZABLE
    if request.keys_only:
        bits |= KEYS_ONLY
    if request.count_only:
        bits |= COUNT_ONLY
    return Op.RANGE, conn, token, request.key, request.range_end, request.limit, request.revision, bits


def decode_put(body: bytes, conn: Conn, token: Token) -> PutCall:
    """A PutRequest as a tuple. Raises `google.protobuf.message.DecodeError`."""
    request = rpc_pb2.PutRequest.FromString(body)
    bits = 0
    if request.prev_kv:
        bits |= PREV_KV
    if request.ignore_value:
        bits |= IGNORE_VALUE
    if request.ignore_lease:
        bits |= IGNORE_LEASE
    return Op.PUT, conn, token, request.key, request.value, request.lease, bits


def header(identity: MemberIdentity, revision: int) -> rpc_pb2.ResponseHeader:
    """The header of an answer at `revision`."""
    return rpc_pb2.ResponseHeader(
        cluster_id=identity.cluster, member_id=identity.member, revision=revision, raft_term=identity.term
    )


def encode_put(identity: MemberIdentity, revision: int) -> bytes:
    """The response to a Put that did not ask for the previous value."""
    return rpc_pb2.PutResponse(header=header(identity, revision)).SerializeToString()


def encode_range(identity: MemberIdentity, reply: RangeReply) -> bytes:
    """The response to a Range."""
    revision, rows, more, count = reply
    start = rpc_pb2.RangeResponse(header=header(identity, revision)).SerializeToString()
    end = rpc_pb2.RangeResponse(more=more, count=count).SerializeToString()
    return b"".join((start, rows if isinstance(rows, bytes) else encode_rows(rows), end))


def decode(op: Op, body: bytes, conn: Conn, token: Token) -> RangeCall | PutCall | None:
    """A Range or Put as a tuple; None for every other call. Raises `google.protobuf.message.DecodeError`."""
    if op is Op.RANGE:
        return decode_range(body, conn, token)
    if op is Op.PUT:
        return decode_put(body, conn, token)
    return None


def encode_reply(identity: MemberIdentity, reply: Reply) -> bytes | Status:
    """A reply as the client gets it: a response as protobuf, or the status of a refusal."""
    if isinstance(reply, bytes):
        return reply
    if isinstance(reply, int):
        return encode_put(identity, reply)
    if isinstance(reply, tuple):
        if len(reply) == RANGE_REPLY_LENGTH:
            return encode_range(identity, cast(RangeReply, reply))
        return cast(Status, reply)
    return UNANSWERABLE
