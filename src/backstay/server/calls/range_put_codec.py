"""Convert Range and Put messages between protobuf and the tuples defined in `contract`.

Range and Put make up most of the traffic, so the transport decodes them before they reach the handler. All other calls
are passed on as protobuf. A Range also remains protobuf in two cases:

* It may read many keys. This applies to any key range at an older revision, because the keys must be counted.
* It uses a field that the tuple cannot represent (revision filters or an unknown sort order).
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
"""The number of values in etcd's `SortOrder` and `SortTarget` enums."""
LONGEST_HOT_RANGE = 1_000
"""The maximum number of keys that a pre-decoded Range (`RangeCall`) may return. Larger responses are built
incrementally and sent later, which requires a `CallId`, and a `RangeCall` does not have one.
"""


def decode_range(body: bytes, conn: Conn, token: Token) -> RangeCall | None:
    """Decode a RangeRequest into a tuple, or return None if the request must be passed on as protobuf.

    Raises `google.protobuf.message.DecodeError` if the request is malformed.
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
    """Decode a PutRequest into a tuple. Raises `google.protobuf.message.DecodeError` if the request is malformed."""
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
    """Build the response header for `revision`."""
    return rpc_pb2.ResponseHeader(
        cluster_id=identity.cluster, member_id=identity.member, revision=revision, raft_term=identity.term
    )


def encode_put(identity: MemberIdentity, revision: int) -> bytes:
    """Encode the response to a Put that did not request the previous value."""
    return rpc_pb2.PutResponse(header=header(identity, revision)).SerializeToString()


def encode_range(identity: MemberIdentity, reply: RangeReply) -> bytes:
    """Encode the response to a Range request."""
    revision, rows, more, count = reply
    start = rpc_pb2.RangeResponse(header=header(identity, revision)).SerializeToString()
    end = rpc_pb2.RangeResponse(more=more, count=count).SerializeToString()
    return b"".join((start, rows if isinstance(rows, bytes) else encode_rows(rows), end))


def decode(op: Op, body: bytes, conn: Conn, token: Token) -> RangeCall | PutCall | None:
    """Decode a Range or Put request into a tuple, or return None if the call must be passed on as protobuf.

    Raises `google.protobuf.message.DecodeError` if the request is malformed.
    """
    if op is Op.RANGE:
        return decode_range(body, conn, token)
    if op is Op.PUT:
        return decode_put(body, conn, token)
    return None


def encode_reply(identity: MemberIdentity, reply: Reply) -> bytes | Status:
    """Convert a handler reply to an encoded protobuf response, or to a gRPC status if the request was rejected."""
    if isinstance(reply, bytes):
        return reply
    if isinstance(reply, int):
        return encode_put(identity, reply)
    if isinstance(reply, tuple):
        if len(reply) == RANGE_REPLY_LENGTH:
            return encode_range(identity, cast(RangeReply, reply))
        return cast(Status, reply)
    return UNANSWERABLE
