"""Puts new keys below one prefix from many clients, at a fixed rate or at full speed, and measures the time of each put."""

import asyncio
import os
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from itertools import count
from statistics import pstdev

from backstay.errors import BackstayError
from backstay.etcd.asynchronous import AsyncClient
from backstay.etcd.connection_options import ConnectionOptions


@dataclass(frozen=True, slots=True)
class PutLoad:
    """The load. It ends after `keys` puts, or after `seconds`. `rate` limits the number of puts per second; 0 means no limit."""

    prefix: bytes
    clients: int
    key_bytes: int
    value_bytes: int
    keys: int = 0
    seconds: float = 0.0
    rate: float = 0.0


@dataclass(slots=True)
class PutTimes:
    """The result. Times are in seconds."""

    times: list[float] = field(default_factory=list)
    failures: Counter[str] = field(default_factory=Counter)
    """The number of failures by error."""
    seconds: float = 0.0
    own_share: float = 0.0
    """The share of `seconds` in which this process was computing. Near 1, this process was the bottleneck, not etcd."""

    @property
    def rate(self) -> float:
        """Puts per second."""
        return len(self.times) / self.seconds if self.seconds else 0.0

    @property
    def deviation(self) -> float:
        """The standard deviation of the times."""
        return pstdev(self.times) if self.times else 0.0


async def put_under_load(options: ConnectionOptions, load: PutLoad, advance: Callable[[int], None]) -> PutTimes:
    """Run the load. `advance` is called for each answer. Failed puts are counted, not raised."""
    found = PutTimes()
    begun, used = time.monotonic(), time.process_time()
    turns = _turns(load, begun)
    value = bytes(load.value_bytes)

    async def work() -> None:
        async with AsyncClient(options) as client:
            for due in turns:
                if (early := due - time.monotonic()) > 0:
                    await asyncio.sleep(early)
                key = load.prefix + os.urandom(16).ljust(load.key_bytes, b"\0")
                sent = time.monotonic()
                try:
                    await client.kv.put(key, value)
                except BackstayError as problem:
                    found.failures[problem.why or str(problem)] += 1
                else:
                    found.times.append(time.monotonic() - sent)
                advance(1)

    await asyncio.gather(*(work() for _ in range(load.clients)))
    found.seconds = time.monotonic() - begun
    found.own_share = (time.process_time() - used) / found.seconds
    return found


def _turns(load: PutLoad, begun: float) -> Iterator[float]:
    """The time at which each put starts, for all clients together."""
    for number in range(load.keys) if load.keys else count():
        now = time.monotonic()
        due = max(now, begun + number / load.rate) if load.rate else now
        if load.seconds and due - begun >= load.seconds:
            return
        yield due
