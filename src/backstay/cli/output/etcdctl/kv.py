"""etcdctl-compatible output for `get`, `put`, `del`, `txn`, `watch` and `lease`.

The JSON for watches and leases mirrors the Go client's structs, so its layout varies by command. `watch` has a nested
`Header` object, `lease grant` puts the header fields next to `ID` and `TTL`, and `lease timetolive` uses lower-case
`id` and `ttl`.

With `--write-out protobuf`, backstay writes the whole message, whereas etcdctl writes only the header for leases.
"""

import base64
from collections.abc import Iterator
from typing import Any

from backstay.cli.output.etcdctl import golang
from backstay.cli.output.etcdctl.golang import quoted, text_of, truth
from backstay.cli.output.etcdctl.response import (
    Printable,
    header_lines,
    key_value_lines,
    key_value_text,
    lease_text,
    lines,
)
from backstay.etcd.pb import kv_pb2 as kv
from backstay.etcd.pb import rpc_pb2 as rpc


def range_answer(response: rpc.RangeResponse, *, is_hex: bool, value_only: bool = False) -> Printable:
    """Return the output for `get`."""
    return Printable(
        lambda: lines(*_range_simple(response, is_hex=is_hex, value_only=value_only)),
        response,
        lambda: lines(*_range_fields(response, is_hex)),
    )


def put_answer(response: rpc.PutResponse, *, is_hex: bool) -> Printable:
    """Return the output for `put`."""
    return Printable(
        lambda: lines(*_put_simple(response, is_hex)), response, lambda: lines(*_put_fields(response, is_hex))
    )


def delete_answer(response: rpc.DeleteRangeResponse, *, is_hex: bool) -> Printable:
    """Return the output for `del`."""
    return Printable(
        lambda: lines(*_delete_simple(response, is_hex)), response, lambda: lines(*_delete_fields(response, is_hex))
    )


def transaction_answer(response: rpc.TxnResponse, *, is_hex: bool) -> Printable:
    """Return the output for `txn`."""
    return Printable(
        lambda: lines(*_transaction_simple(response, is_hex)),
        response,
        lambda: lines(*_transaction_fields(response, is_hex)),
        json=lambda: transaction_json(response),
    )


def watch_answer(response: rpc.WatchResponse, *, is_hex: bool) -> Printable:
    """Return the output for one `watch` response. The JSON mirrors the Go client's struct rather than the protobuf message."""
    return Printable(
        lambda: lines(*_watch_simple(response, is_hex)),
        response,
        lambda: lines(*_watch_fields(response, is_hex)),
        json=lambda: _watch_json(response),
    )


def transaction_json(response: rpc.TxnResponse) -> dict[str, Any]:
    """Convert a transaction response to JSON data. Each result is wrapped in `Response`, as etcdctl 3.7 does for
    compatibility with older scripts.
    """
    plain: dict[str, Any] = {}
    if response.HasField("header"):
        plain["header"] = golang.json_of(response.header)
    if response.succeeded:
        plain["succeeded"] = True
    if response.responses:
        plain["responses"] = [{"Response": _part_json(part)} for part in response.responses]
    return plain


def _part_json(part: rpc.ResponseOp) -> dict[str, Any]:
    name = part.WhichOneof("response")
    if name is None:
        return {}
    if name == "response_txn":
        return {name: transaction_json(part.response_txn)}
    return {name: golang.json_of(getattr(part, name))}


def _watch_json(response: rpc.WatchResponse) -> dict[str, Any]:
    return {
        "Header": golang.json_of(response.header),
        "Events": [golang.json_of(event) for event in response.events] or None,
        "CompactRevision": response.compact_revision,
        "Canceled": response.canceled,
        "Created": response.created,
        "CancelReason": response.cancel_reason,
    }


def _range_simple(response: rpc.RangeResponse, *, is_hex: bool, value_only: bool = False) -> Iterator[str]:
    for item in response.kvs:
        yield from key_value_text(item, is_hex=is_hex, value_only=value_only)


def _range_fields(response: rpc.RangeResponse, is_hex: bool) -> Iterator[str]:
    yield from header_lines(response.header, is_hex=is_hex)
    for item in response.kvs:
        yield from key_value_lines(item, is_hex=is_hex)
    yield f'"More" : {truth(response.more)}'
    yield f'"Count" : {response.count}'


def _put_simple(response: rpc.PutResponse, is_hex: bool) -> Iterator[str]:
    yield "OK"
    if response.HasField("prev_kv"):
        yield from key_value_text(response.prev_kv, is_hex=is_hex)


def _put_fields(response: rpc.PutResponse, is_hex: bool) -> Iterator[str]:
    yield from header_lines(response.header, is_hex=is_hex)
    if response.HasField("prev_kv"):
        yield from key_value_lines(response.prev_kv, is_hex=is_hex, prefix="Prev")


def _delete_simple(response: rpc.DeleteRangeResponse, is_hex: bool) -> Iterator[str]:
    yield str(response.deleted)
    for item in response.prev_kvs:
        yield from key_value_text(item, is_hex=is_hex)


def _delete_fields(response: rpc.DeleteRangeResponse, is_hex: bool) -> Iterator[str]:
    yield from header_lines(response.header, is_hex=is_hex)
    yield f'"Deleted" : {response.deleted}'
    for item in response.prev_kvs:
        yield from key_value_lines(item, is_hex=is_hex, prefix="Prev")


def _transaction_simple(response: rpc.TxnResponse, is_hex: bool) -> Iterator[str]:
    yield "SUCCESS" if response.succeeded else "FAILURE"
    for part in response.responses:
        yield ""
        if part.HasField("response_delete_range"):
            yield from _delete_simple(part.response_delete_range, is_hex)
        elif part.HasField("response_put"):
            yield from _put_simple(part.response_put, is_hex)
        elif part.HasField("response_range"):
            yield from _range_simple(part.response_range, is_hex=is_hex)


def _transaction_fields(response: rpc.TxnResponse, is_hex: bool) -> Iterator[str]:
    yield from header_lines(response.header, is_hex=is_hex)
    yield f'"Succeeded" : {truth(response.succeeded)}'
    for part in response.responses:
        if part.HasField("response_delete_range"):
            yield from _delete_fields(part.response_delete_range, is_hex)
        elif part.HasField("response_put"):
            yield from _put_fields(part.response_put, is_hex)
        elif part.HasField("response_range"):
            yield from _range_fields(part.response_range, is_hex)


def _watch_simple(response: rpc.WatchResponse, is_hex: bool) -> Iterator[str]:
    for event in response.events:
        yield event_name(event)
        if event.HasField("prev_kv"):
            yield from key_value_text(event.prev_kv, is_hex=is_hex)
        yield from key_value_text(event.kv, is_hex=is_hex)


def _watch_fields(response: rpc.WatchResponse, is_hex: bool) -> Iterator[str]:
    yield from header_lines(response.header, is_hex=is_hex)
    for event in response.events:
        yield f'"Type" : {event_name(event)}'
        if event.HasField("prev_kv"):
            yield from key_value_lines(event.prev_kv, is_hex=is_hex, prefix="Prev")
        yield from key_value_lines(event.kv, is_hex=is_hex)


def event_name(event: kv.Event) -> str:
    """Return the watch event's type, `PUT` or `DELETE`."""
    return kv.Event.EventType.Name(event.type)


def grant_answer(response: rpc.LeaseGrantResponse, *, is_hex: bool) -> Printable:
    """Return the output for `lease grant`."""
    return Printable(
        lambda: f"lease {_lease_id(response.ID)} granted with TTL({response.TTL}s)",
        response,
        lambda: lines(*_lease_lines(response.header, response.ID, response.TTL, is_hex)),
        json=lambda: {
            **golang.json_of(response.header),
            "ID": response.ID,
            "TTL": response.TTL,
            "Error": response.error,
        },
    )


def revoke_answer(lease: int, response: rpc.LeaseRevokeResponse, *, is_hex: bool) -> Printable:
    """Return the output for `lease revoke`."""
    return Printable(
        lambda: f"lease {_lease_id(lease)} revoked",
        response,
        lambda: lines(*header_lines(response.header, is_hex=is_hex)),
    )


def keep_alive_answer(response: rpc.LeaseKeepAliveResponse, *, is_hex: bool) -> Printable:
    """Return the output for one renewal in `lease keep-alive`."""
    return Printable(
        lambda: f"lease {_lease_id(response.ID)} keepalived with TTL({response.TTL})",
        response,
        lambda: lines(*_lease_lines(response.header, response.ID, response.TTL, is_hex)),
        json=lambda: {**golang.json_of(response.header), "ID": response.ID, "TTL": response.TTL},
    )


def time_to_live_answer(response: rpc.LeaseTimeToLiveResponse, *, is_hex: bool, with_keys: bool) -> Printable:
    """Return the output for `lease timetolive`."""
    return Printable(
        lambda: _time_to_live_simple(response, with_keys),
        response,
        lambda: lines(
            *_lease_lines(response.header, response.ID, response.TTL, is_hex),
            f'"GrantedTTL" : {response.grantedTTL}',
            *(f'"Key" : {quoted(key)}' for key in response.keys),
        ),
        json=lambda: {
            **golang.json_of(response.header),
            "id": response.ID,
            "ttl": response.TTL,
            "granted-ttl": response.grantedTTL,
            "keys": [base64.b64encode(key).decode() for key in response.keys] or None,
        },
    )


def leases_answer(response: rpc.LeaseLeasesResponse, *, is_hex: bool) -> Printable:
    """Return the output for `lease list`."""
    ids = [lease.ID for lease in response.leases]
    return Printable(
        lambda: lines(f"found {len(ids)} leases", *(_lease_id(lease_id) for lease_id in ids)),
        response,
        lambda: lines(
            *header_lines(response.header, is_hex=is_hex),
            *(f'"ID" : {lease_text(lease_id, is_hex=is_hex)}' for lease_id in ids),
        ),
        json=lambda: {**golang.json_of(response.header), "leases": [{"id": lease_id} for lease_id in ids]},
    )


def _time_to_live_simple(response: rpc.LeaseTimeToLiveResponse, with_keys: bool) -> str:
    if response.grantedTTL == 0 and response.TTL == -1:
        return f"lease {_lease_id(response.ID)} already expired"
    text = f"lease {_lease_id(response.ID)} granted with TTL({response.grantedTTL}s), remaining({response.TTL}s)"
    if with_keys:
        text += f", attached keys([{' '.join(text_of(key) for key in response.keys)}])"
    return text


def _lease_lines(header: rpc.ResponseHeader, lease: int, ttl: int, is_hex: bool) -> list[str]:
    return [*header_lines(header, is_hex=is_hex), f'"ID" : {lease_text(lease, is_hex=is_hex)}', f'"TTL" : {ttl}']


def _lease_id(lease: int) -> str:
    return lease_text(lease, is_hex=True)
