"""A high-level etcd client library (see docs/guide/client.md).

    from backstay import connect

    with connect("localhost:2379") as etcd:
        etcd.put("color", "blue")

`factory` locates the server. `sync_client` defines the client, which builds on `keys`, `changes` (watches) and `locks`.
`values` defines the result types, and `transactions` defines conditions and operations. The `async_*` modules are
generated from the synchronous ones. Both clients wrap `backstay.etcd`, which exposes the full etcd API.
"""

from backstay.client.async_client import AsyncEtcd
from backstay.client.factory import connect, connect_async
from backstay.client.sync_client import Etcd
from backstay.client.transactions import delete, get, key, put
from backstay.client.values import Change, Outcome, Value
from backstay.etcd.recipes.lock_and_election import WaitTimeout

__all__ = [
    "AsyncEtcd", "Change", "Etcd", "Outcome", "Value", "WaitTimeout", "connect", "connect_async", "delete", "get", "key",
    "put",
]  # fmt: skip
