"""Generate write load by putting new keys under a prefix from many clients, at a fixed rate or at full speed, and
measure the latency of each put.
"""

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
    """The parameters of a load test, which stops after `keys` puts or after `seconds`. `rate` is the maximum number of
    puts per second, or 0 for no limit.
    """

    prefix: bytes
    clients: int
    key_bytes: int
    value_bytes: int
    keys: int = 0
    seconds: float = 0.0
    rate: float = 0.0


@dataclass(slots=True)
class PutTimes:
    """The results of a load test. Durations are in seconds."""

    times: list[float] = field(default_factory=list)
    failures: Counter[str] = field(default_factory=Counter)
    """The number of failed puts per error message."""
    seconds: float = 0.0
    own_share: float = 0.0
    """This process's CPU time as a fraction of `seconds`. A value near 1 means that the client, not etcd, was the bottleneck."""

    @property
    def rate(self) -> float:
        """The number of successful puts per second."""
        return len(self.times) / self.seconds if self.seconds else 0.0

    @property
    def deviation(self) -> float:
        """The standard deviation of the put latencies."""
        return pstdev(self.times) if self.times else 0.0


async def put_under_load(options: ConnectionOptions, load: PutLoad, advance: Callable[[int], None]) -> PutTimes:
    """Run the load test, calling `advance` after each put. Failed puts are counted instead of raising an error."""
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
    """Yield the scheduled start time of each put. All clients share this schedule."""
    for number in range(load.keys) if load.keys else count():
        now = time.monotonic()
        due = max(now, begun + number / load.rate) if load.rate else now
        if load.seconds and due - begun >= load.seconds:
            return
        yield due
