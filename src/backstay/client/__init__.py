"""A client of etcd for people who write programs (docs/guide/client.md).

    from backstay import connect

    with connect("localhost:2379") as etcd:
        etcd.put("color", "blue")

`factory` finds the server. `sync_client` has the client, and `async_client` has the client for `async` programs. `keys` has the
methods that both clients share, `values` has the types of their results, and `transactions` has the parts of a transaction. The
clients use `backstay.etcd`, which has every option of every call.
"""

from backstay.client.async_client import AsyncEtcd
from backstay.client.factory import connect, connect_async
from backstay.client.sync_client import Etcd
from backstay.client.transactions import delete, get, key, put
from backstay.client.values import Change, Outcome, Value

__all__ = [
    "AsyncEtcd", "Change", "Etcd", "Outcome", "Value", "connect", "connect_async", "delete", "get", "key", "put",
]  # fmt: skip
