"""Helpers for writing many revisions quickly and measuring etcd's memory allocations."""

import asyncio
import os

from backstay.etcd import ConnectionOptions
from backstay.etcd.asynchronous import AsyncClient
from backstay.etcd.metrics_page import read_metric

_CLIENTS = 64
_KEYS = 1000


def write_revisions(options: ConnectionOptions, count: int, value_bytes: int) -> None:
    """Create `count` revisions by writing to a set of 1,000 keys. The values compress to about a quarter of their size."""

    async def write(client: AsyncClient, first: int) -> None:
        for number in range(first, count, _CLIENTS):
            value = os.urandom(value_bytes // 4).ljust(value_bytes, b"\0")
            await client.kv.put(b"/registry/leases/kube-node-lease/node-%d" % (number % _KEYS), value)

    async def write_all() -> None:
        async with AsyncClient(options) as client:
            await asyncio.gather(*(write(client, first) for first in range(_CLIENTS)))

    asyncio.run(write_all())


def allocated_bytes(options: ConnectionOptions) -> float:
    """Return the total number of bytes that etcd has allocated since it started. Unlike elapsed time, this does not
    depend on the load on the machine.
    """
    allocated = read_metric(options, options.endpoints[0], "go_memstats_alloc_bytes_total")
    assert allocated is not None
    return allocated
