"""The asyncio client, with nearly the same API as the synchronous client.

It is intended for applications and for generating load from many concurrent clients. Each client is bound to one event
loop. Cancelling a task that is waiting on a watch does not lose events. `tools/async_client.py` generates most modules
from the synchronous client; only `connection`, `tasks` and `lease` are maintained manually.

    async with AsyncClient(options) as client:
        async with client.watch(b"/registry/", range_end=prefix_end(b"/registry/")) as watcher:
            async for batch in watcher: ...
"""

from backstay.etcd.asynchronous.client import AsyncClient

__all__ = ["AsyncClient"]
