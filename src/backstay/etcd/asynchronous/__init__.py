"""The asynchronous client: the same calls, values and errors as the synchronous one, for an event loop.

It is for users' own programs, and for load from many clients at once. One client belongs to one event loop. If a task is cancelled
while it waits for a watch, no event is lost. `tools/async_client.py` generates most modules from the synchronous client. Only
`connection`, `tasks` and `lease` are written by hand.

    async with AsyncClient(options) as client:
        async with client.watch(b"/registry/", range_end=prefix_end(b"/registry/")) as watcher:
            async for batch in watcher: ...
"""

from backstay.etcd.asynchronous.client import AsyncClient

__all__ = ["AsyncClient"]
