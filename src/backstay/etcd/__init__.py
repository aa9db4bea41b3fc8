"""A typed client for etcd 3.4 to 3.7.

    client.py       the synchronous client, with one object per etcd service (`services/`)
    asynchronous/   the asyncio client
    transport/      certificates, connections, failover and auth tokens
    http2/          gRPC over HTTP/2, without I/O
    grpc_errors.py  translation of gRPC errors
    messages/       etcd's RPC methods and conversion to and from its messages
    pb/             messages generated from `proto/`; `protobuf_loader.py` builds their classes
    recipes/        sessions, locks, elections, mirroring and load generation
    threads.py      threading primitives; `asynchronous/tasks.py` is the asyncio equivalent

Applications may also use this package directly. It does not decode Kubernetes objects or store data. Names are imported
lazily, so the value types load only what they need.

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
