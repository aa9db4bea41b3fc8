"""What is done to a server between its start and its stop. Each session gives the figures of its cells one by one.

calls       puts, gets, what an API server sends, and watchers, on 20,000 keys of 256 bytes
tls         puts and gets again, with certificates on both sides
big         memory with 100,000 keys of 1 KiB; then puts while both make checkpoints
start       from exec to the first answered get, on 1 GiB
"""

import shutil
import time
from collections.abc import Callable, Collection, Generator, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from backstay.testing import Certificates
from bench import stores
from bench.server import load
from bench.server.load import Figures
from bench.server.sides import Served, Side
from bench.stores import Store

type Measured = Generator[tuple[str, Figures]]

STREAMS = ((16, 1), (64, 1), (256, 1), (16, 16), (64, 16), (256, 16))
"""(all streams, connections that they are spread over)."""
WATCHERS = {50: 5, 500: 20}
"""How many watchers, over how many connections."""
BIG_KEYS, BIG_VALUE_BYTES = 100_000, 1024
OFTEN = {"snapshot-count": "1000"}
"""Both make checkpoints all the time: a tenth of the entries that they wait for otherwise."""


@dataclass(frozen=True, slots=True)
class Place:
    """Where a run keeps its files; what all rounds share is made once."""

    directory: Path
    seconds: float
    _store: list[Store] = field(default_factory=list)

    def certificates(self, side: Side) -> Certificates:
        """An authority, a server, a client."""
        return Certificates.make(self.directory / f"certificates-{side.name}")

    def restored(self, side: Side) -> tuple[Path, Store]:
        """A data directory of 1 GiB for that side alone."""
        if not self._store:
            self._store.append(stores.prepare(stores.GIB, stores.cache_directory()))
        store, target = self._store[0], self.directory / f"restored-{side.name}"
        if not target.exists():
            stores.restore(store.path, target)
        return target, store

    @contextmanager
    def fresh(self, name: str) -> Iterator[Path]:
        """A data directory that is not there yet, and is gone afterwards."""
        target = self.directory / name
        try:
            yield target
        finally:
            shutil.rmtree(target, ignore_errors=True)


@dataclass(frozen=True, slots=True)
class Session:
    """`cells` says by job what `run` will measure, so that what is there already is left out."""

    cells: Mapping[str, tuple[str, ...]]
    run: Callable[[Side, Place, Collection[str]], Measured]


def calls(side: Side, place: Place, jobs: Collection[str]) -> Measured:
    """One server for all that are cheap."""
    with place.fresh(f"calls-{side.name}") as data, side.start(data, None, {}) as served:
        load.fill(served)
        times = {"seconds": place.seconds, "warm_up": place.seconds / 4}
        for job in ("put", "get"):
            if job in jobs:
                for streams, connections in STREAMS:
                    figures = load.run(served, job, connections=connections, streams=streams // connections, **times)
                    yield f"{job} {streams} over {connections}", figures
        if "one" in jobs:
            for job in ("put", "get"):
                yield f"{job} 1 over 1", load.run(served, job, **times)
        if "update" in jobs:
            yield "update", load.run(served, "update", connections=4, streams=16, **times)
        if "watch" in jobs:
            for watchers, connections in WATCHERS.items():
                options = {"watchers": watchers, "connections": connections, "streams": 16}
                yield f"watch {watchers}", load.run(served, "watch", **options, **times)


def tls(side: Side, place: Place, jobs: Collection[str]) -> Measured:
    """The same calls, encrypted."""
    with place.fresh(f"tls-{side.name}") as data, side.start(data, place.certificates(side), {}) as served:
        load.fill(served)
        for job in ("put", "get"):
            options = {"connections": 16, "streams": 4, "seconds": place.seconds, "warm_up": place.seconds / 4}
            yield f"{job} with mTLS", load.run(served, job, **options)


def big(side: Side, place: Place, jobs: Collection[str]) -> Measured:
    """A store of 100 MiB."""
    with place.fresh(f"big-{side.name}") as data, side.start(data, None, OFTEN) as served:
        load.fill(served, keys=BIG_KEYS, value_size=BIG_VALUE_BYTES)
        if "memory" in jobs:
            yield "memory", {"private": float(served.resting_bytes())}
        if "checkpoint" in jobs:
            options = {"keys": BIG_KEYS, "streams": 16, "seconds": 2 * place.seconds}
            yield "checkpoint", load.run(served, "put", **options)


def start(side: Side, place: Place, jobs: Collection[str]) -> Measured:
    """With the answer to one get, of a key in the middle."""
    data, store = place.restored(side)
    begun = time.perf_counter()
    with side.start(data, None, {}) as served:
        _read(served, store.sample_key)
        seconds = time.perf_counter() - begun
    yield "start", {"seconds": seconds}


SESSIONS = (
    Session(
        {
            "put": tuple(f"put {streams} over {connections}" for streams, connections in STREAMS),
            "get": tuple(f"get {streams} over {connections}" for streams, connections in STREAMS),
            "one": ("put 1 over 1", "get 1 over 1"),
            "update": ("update",),
            "watch": tuple(f"watch {watchers}" for watchers in WATCHERS),
        },
        calls,
    ),
    Session({"tls": ("put with mTLS", "get with mTLS")}, tls),
    Session({"memory": ("memory",), "checkpoint": ("checkpoint",)}, big),
    Session({"start": ("start",)}, start),
)
JOBS = tuple(job for session in SESSIONS for job in session.cells)


def _read(served: Served, key: str) -> None:
    from backstay.etcd import Client, ConnectionOptions

    with Client(ConnectionOptions.of([served.endpoint])) as client:
        client.kv.get(key.encode())
