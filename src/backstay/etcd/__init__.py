"""A typed client for a running etcd (3.4 to 3.7).

    client.py       the synchronous client, with one object per service of etcd (`services/`)
    asynchronous/   the client for an event loop
    transport/      how a call reaches etcd: certificates, connections, failover, tokens
    http2/          gRPC over HTTP/2, without sockets
    grpc_errors.py  what a failed call means
    messages/       etcd's calls, and the conversion between our values and its messages
    pb/             the messages, generated from `proto/`; `protobuf_loader.py` makes their classes
    recipes/        what programs build on a client: sessions, locks, elections, mirrors, load
    threads.py      waiting and background work; `asynchronous/tasks.py` is its twin

Users' own programs may use this package too. It does not decode Kubernetes objects, and stores no data. Names are imported
on first use, so the value types load only what they need.

    with Client(ConnectionOptions.of(["https://127.0.0.1:2379"], Credentials(cacert=..., cert=..., key=...))) as client:
        print(client.maintenance.status().version)
"""

lazy from backstay.etcd.asynchronous import AsyncClient
lazy from backstay.etcd.client import Client
lazy from backstay.etcd.connection_options import ConnectionOptions, Credentials
lazy from backstay.etcd.messages.results import (
    Alarm,
    AlarmType,
    HashKV,
    Header,
    KeyValue,
    Member,
    MemberStatus,
    RangeResult,
)
lazy from backstay.etcd.messages.transactions import Compare, Operation, prefix_end
lazy from backstay.etcd.messages.watch import Event, EventType, WatchBatch
lazy from backstay.etcd.services.snapshot_stream import SnapshotChunk, SnapshotStream

__all__ = [
    "Alarm",
    "AlarmType",
    "AsyncClient",
    "Client",
    "Compare",
    "ConnectionOptions",
    "Credentials",
    "Event",
    "EventType",
    "HashKV",
    "Header",
    "KeyValue",
    "Member",
    "MemberStatus",
    "Operation",
    "RangeResult",
    "SnapshotChunk",
    "SnapshotStream",
    "WatchBatch",
    "prefix_end",
]
