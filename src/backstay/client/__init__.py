"""A client of etcd for people who write programs (docs/guide/client.md).

    from backstay import connect

    with connect("localhost:2379") as etcd:
        etcd.put("color", "blue")

`factory` finds the server. `sync_client` has the client: its `keys`, the `changes` of a watch, and its `locks`. `values` has the
types of the results, and `transactions` has the parts of a transaction. The modules `async_*` are generated from these. Both
clients use `backstay.etcd`, which has every option of every call.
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
