"""Encode the engine's results as protobuf. As in etcd, headers nested in a transaction response contain only the revision."""

from collections.abc import Generator

from backstay.etcd.pb import kv_pb2
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.formats.mvcc import KeyValue
from backstay.formats.protowire import bytes_field, optional_int, varint
from backstay.store.range_slices import read_deleted_in_slices, read_in_slices
from backstay.store.responses import DeleteAnswer, OperationAnswer, PutAnswer, RangeAnswer, TxnAnswer


def encode_pair(item: KeyValue) -> kv_pb2.KeyValue:
    """Convert a key-value record to a protobuf `KeyValue` message."""
    key, create, mod, version, value, lease = item
    return kv_pb2.KeyValue(key=key, create_revision=create, mod_revision=mod, version=version, value=value, lease=lease)


def range_response(header: rpc.ResponseHeader, answer: RangeAnswer) -> rpc.RangeResponse:
    """Build the protobuf response to a Range request."""
    return rpc.RangeResponse(header=header, kvs=map(encode_pair, answer.items), more=answer.more, count=answer.total)


def put_response(header: rpc.ResponseHeader, answer: PutAnswer) -> rpc.PutResponse:
    """Build the protobuf response to a Put request."""
    previous = encode_pair(answer.previous) if answer.previous is not None else None
    return rpc.PutResponse(header=header, prev_kv=previous)


def delete_response(header: rpc.ResponseHeader, answer: DeleteAnswer) -> rpc.DeleteRangeResponse:
    """Build the protobuf response to a DeleteRange request."""
    return rpc.DeleteRangeResponse(header=header, deleted=answer.deleted, prev_kvs=map(encode_pair, answer.previous))


def encode_txn_response(header: rpc.ResponseHeader, answer: TxnAnswer) -> bytes:
    """Encode the response to a transaction. The nesting is encoded manually because the protobuf library fails on
    deeply nested messages.
    """
    return _encode_txn(header.SerializeToString(), answer)


def response_in_slices(
    header: bytes, answer: RangeAnswer | DeleteAnswer | TxnAnswer
) -> Generator[None, None, list[bytes]]:
    """Read the remaining rows of a response in slices, yielding after each slice, and return the encoded parts. May
    raise `FormatError` or `Refused`.
    """
    parts = [bytes_field(1, header)]
    if isinstance(answer, TxnAnswer):
        parts.append(optional_int(2, answer.succeeded))
        for inner in answer.answers:
            parts += _message_field(3, (yield from _operation_in_slices(inner)))
        return parts
    assert answer.unread is not None
    if isinstance(answer, DeleteAnswer):
        previous = yield from read_deleted_in_slices(answer.unread)
        return [*parts, optional_int(2, answer.deleted), *previous]
    rows = yield from read_in_slices(answer.unread)
    total = answer.total if rows.total is None else rows.total
    return [*parts, *rows.slices, optional_int(3, rows.more), optional_int(4, total)]


def _operation_in_slices(answer: OperationAnswer | None) -> Generator[None, None, list[bytes]]:
    if isinstance(answer, TxnAnswer):
        return _message_field(4, (yield from response_in_slices(b"", answer)))
    if answer is None or isinstance(answer, PutAnswer) or answer.unread is None:
        return [_operation(answer)]
    response = yield from response_in_slices(optional_int(3, answer.revision), answer)
    return _message_field(1 if isinstance(answer, RangeAnswer) else 3, response)


def _message_field(number: int, parts: list[bytes]) -> list[bytes]:
    """Encode a length-delimited field like `bytes_field`, but as a list of parts to avoid copying the content."""
    return [varint(number << 3 | 2), varint(sum(map(len, parts))), *parts]


def _encode_txn(header: bytes, answer: TxnAnswer) -> bytes:
    parts = [bytes_field(1, header)]
    if answer.succeeded:
        parts.append(b"\x10\x01")
    parts.extend(bytes_field(3, _operation(inner)) for inner in answer.answers)
    return b"".join(parts)


def _operation(answer: PutAnswer | RangeAnswer | DeleteAnswer | TxnAnswer | None) -> bytes:
    if isinstance(answer, TxnAnswer):
        return bytes_field(4, _encode_txn(b"", answer))
    if answer is None:
        return b""
    header = rpc.ResponseHeader(revision=answer.revision)
    if isinstance(answer, PutAnswer):
        return bytes_field(2, put_response(header, answer).SerializeToString())
    if isinstance(answer, RangeAnswer):
        return bytes_field(1, range_response(header, answer).SerializeToString())
    return bytes_field(3, delete_response(header, answer).SerializeToString())
