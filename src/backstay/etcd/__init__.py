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

from typing import TYPE_CHECKING

from backstay.runtime.lazy_imports import lazy_names

if TYPE_CHECKING:
    from backstay.etcd.asynchronous import AsyncClient as AsyncClient
    from backstay.etcd.client import Client as Client
    from backstay.etcd.connection_options import ConnectionOptions as ConnectionOptions
    from backstay.etcd.connection_options import Credentials as Credentials
    from backstay.etcd.messages.results import Alarm as Alarm
    from backstay.etcd.messages.results import AlarmType as AlarmType
    from backstay.etcd.messages.results import HashKV as HashKV
    from backstay.etcd.messages.results import Header as Header
    from backstay.etcd.messages.results import KeyValue as KeyValue
    from backstay.etcd.messages.results import Member as Member
    from backstay.etcd.messages.results import MemberStatus as MemberStatus
    from backstay.etcd.messages.results import RangeResult as RangeResult
    from backstay.etcd.messages.transactions import Compare as Compare
    from backstay.etcd.messages.transactions import Operation as Operation
    from backstay.etcd.messages.transactions import prefix_end as prefix_end
    from backstay.etcd.messages.watch import Event as Event
    from backstay.etcd.messages.watch import EventType as EventType
    from backstay.etcd.messages.watch import WatchBatch as WatchBatch
    from backstay.etcd.services.snapshot_stream import SnapshotChunk as SnapshotChunk
    from backstay.etcd.services.snapshot_stream import SnapshotStream as SnapshotStream

_HOMES = {
    "AsyncClient": "asynchronous",
    "Client": "client",
    "ConnectionOptions": "connection_options",
    "Credentials": "connection_options",
    "Compare": "messages.transactions",
    "Operation": "messages.transactions",
    "prefix_end": "messages.transactions",
    "Alarm": "messages.results",
    "AlarmType": "messages.results",
    "HashKV": "messages.results",
    "Header": "messages.results",
    "KeyValue": "messages.results",
    "Member": "messages.results",
    "MemberStatus": "messages.results",
    "RangeResult": "messages.results",
    "SnapshotChunk": "services.snapshot_stream",
    "SnapshotStream": "services.snapshot_stream",
    "Event": "messages.watch",
    "EventType": "messages.watch",
    "WatchBatch": "messages.watch",
}
__all__ = sorted(_HOMES)  # pyright: ignore[reportUnsupportedDunderAll]

__getattr__ = lazy_names(__name__, _HOMES)
