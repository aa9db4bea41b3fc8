"""The large requests. The jobs of one session run in order, on one freshly filled server."""

import itertools
import random
import time
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from backstay.etcd.pb import rpc_pb2 as rpc
from bench.stalls.raw_client import RawClient

KEYS, VALUE_BYTES, DELETED = 300_000, 2048, 200_000
LEASES, GRANT_SECONDS = 50_000, 20
_START, _END = b"/k/", b"/k0"
_NEWEST_FIRST: dict[str, Any] = {"sort_target": "MOD", "sort_order": "DESCEND"}


class Job(NamedTuple):
    """`prepare` is not measured."""

    title: str
    run: Callable[[RawClient], object]
    prepare: Callable[[RawClient], None] = lambda _: None


def fill(client: RawClient) -> None:
    """Write the keys that the jobs use."""
    value = random.Random(0).randbytes(VALUE_BYTES)
    _put_all(client, (rpc.PutRequest(key=_key(number), value=value) for number in range(KEYS)))


def _key(number: int) -> bytes:
    return b"%s%08d" % (_START, number)


def _put_all(client: RawClient, puts: Iterator[rpc.PutRequest]) -> None:
    groups = iter(lambda: [rpc.RequestOp(request_put=put) for put in itertools.islice(puts, 100)], [])
    client.call_all("KV/Txn", (rpc.TxnRequest(success=group) for group in groups), at_a_time=4)


def _range(times: int = 1, **options: Any) -> Callable[[RawClient], object]:
    request = rpc.RangeRequest(key=_START, range_end=_END, **options)
    return lambda client: client.call_all("KV/Range", [request] * times, at_a_time=times)


def _range_after(*puts: rpc.PutRequest) -> Callable[[RawClient], object]:
    operations = [rpc.RequestOp(request_put=put) for put in puts]
    operations.append(rpc.RequestOp(request_range=rpc.RangeRequest(key=_START, range_end=_END)))
    return lambda client: client.call("KV/Txn", rpc.TxnRequest(success=operations))


def _watch(client: RawClient, events: int, cause: Callable[[RawClient], None] = lambda _: None, **options: Any) -> None:
    with client.stream("Watch/Watch") as (send, answers):
        send(rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=_START, range_end=_END, **options)))
        next(answers)
        cause(client)
        while events > 0:
            events -= len(rpc.WatchResponse.FromString(next(answers)).events)


def _delete(client: RawClient) -> None:
    client.call("KV/DeleteRange", rpc.DeleteRangeRequest(key=_key(0), range_end=_key(DELETED)))


def _compact(client: RawClient) -> None:
    client.call("KV/Compact", rpc.CompactionRequest(revision=client.count(_START).header.revision, physical=True))


def _grant_leases(client: RawClient) -> None:
    """Grant leases with one key each, and return just before they all expire."""
    end = time.monotonic() + GRANT_SECONDS
    for first in range(1, LEASES, 1000):
        ids, ttl = range(first, first + 1000), max(5, round(end - time.monotonic()))
        client.call_all("Lease/LeaseGrant", (rpc.LeaseGrantRequest(ID=lease, TTL=ttl) for lease in ids), at_a_time=64)
        _put_all(client, (rpc.PutRequest(key=b"/l/%d" % lease, lease=lease) for lease in ids))
    time.sleep(max(0, end - 2 - time.monotonic()))


def _await_expiry(client: RawClient) -> None:
    while client.count(b"/l/", b"/l0").count:
        time.sleep(0.5)


SESSIONS = (
    {
        "idle": Job("nothing", lambda _: time.sleep(1)),
        "count": Job("count all keys", _range(count_only=True)),
        "newest": Job("the newest ten keys", _range(limit=10, keys_only=True, **_NEWEST_FIRST)),
        "newest-6": Job("six of those at a time", _range(6, limit=10, keys_only=True, **_NEWEST_FIRST)),
        "keys": Job("all keys, without values", _range(keys_only=True)),
        "hashkv": Job("HashKV", lambda client: client.call("Maintenance/HashKV", rpc.HashKVRequest())),
        "snapshot": Job("snapshot", lambda client: client.download("Maintenance/Snapshot")),
        "range": Job("all keys and values", _range()),
        "sorted": Job("the same, sorted", _range(**_NEWEST_FIRST)),
        "txn": Job("the same, in a transaction", _range_after()),
        "writing-txn": Job("the same, after a put in the transaction", _range_after(rpc.PutRequest(key=_key(7)))),
        "history": Job("watch from revision 1", lambda client: _watch(client, KEYS, start_revision=1)),
        "delete": Job(f"delete {DELETED:,} keys", _delete),
    },
    {
        "watched": Job(
            f"delete {DELETED:,} keys, watched with `prev_kv`",
            lambda client: _watch(client, DELETED, _delete, prev_kv=True),
        ),
        "compact": Job("compact them", _compact),
        "defragment": Job("defragment", lambda client: client.call("Maintenance/Defragment", rpc.DefragmentRequest())),
    },
    {
        "leases": Job(f"{LEASES:,} leases expire", _await_expiry, prepare=_grant_leases),
    },
)
JOBS = {name: job for session in SESSIONS for name, job in session.items()}
