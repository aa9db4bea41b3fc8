"""Measures calls in stores of many keys, beside real etcd: `python -m bench.scale [--keys 10000,100000,1000000]`.

watch         from the request to the last of 5 events that were due already
compaction    processor time of one after 5 writes, and the longest that a get took meanwhile

Each figure should be the same for every number of keys. Needs `make peers`, Linux.
"""

import argparse
import shutil
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from statistics import median
from typing import NamedTuple

from backstay.etcd import Client, ConnectionOptions
from backstay.formats.mvcc import KeyValue, Record, RevisionKey
from backstay.text.values import Revision, after_prefix
from bench import stores, surroundings
from bench.server.sides import Served, Side, sides

PREFIX = b"/registry/pods/"
EVENTS = 5
WATCHES, COMPACTIONS = 15, 3
CALM_SECONDS, CALM_SHARE = 1.5, 0.1
"""A server has finished if it used less than this share of a processor for so long. The gets alone cost etcd up to 5 %."""


class Figures(NamedTuple):
    """Medians, in seconds."""

    watch: float
    processor: float
    slowest_get: float


def measure(served: Served) -> Figures:
    """Ask one server."""
    with Client(ConnectionOptions.of([served.endpoint])) as client:
        watches, processor, gets = [], [], []
        for number in range(WATCHES):
            _write(client, number)
            watches.append(_watch(client))
        _settle(served)
        for number in range(COMPACTIONS):
            revision = _write(client, number)
            before = served.processor_seconds()
            with Getting(served) as getting:
                client.kv.compact(revision)
                _settle(served)
            processor.append(served.processor_seconds() - before)
            gets.append(getting.slowest)
        return Figures(median(watches), median(processor), median(gets))


class Getting:
    """A client that gets one key now and then, which costs the server next to nothing."""

    def __init__(self, served: Served) -> None:
        self.slowest = 0.0
        self._served = served
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self) -> Getting:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_over.set()
        self._thread.join()

    def _run(self) -> None:
        with Client(ConnectionOptions.of([self._served.endpoint])) as client:
            client.kv.get(_key(1))
            while not self._is_over.wait(0.02):
                begun = time.perf_counter()
                client.kv.get(_key(1))
                self.slowest = max(self.slowest, time.perf_counter() - begun)


def _write(client: Client, number: int) -> Revision:
    """Some updates; the revision of the last."""
    return [client.kv.put(_key(each), b"%d" % number).header.revision for each in range(EVENTS)][-1]


def _watch(client: Client) -> float:
    newest = client.kv.range(PREFIX, limit=1).header.revision
    begun, seen = time.perf_counter(), 0
    start = Revision(newest - EVENTS + 1)
    with client.watch(PREFIX, range_end=after_prefix(PREFIX), start_revision=start) as watcher:
        while seen < EVENTS:
            seen += len(next(watcher).events)
    return time.perf_counter() - begun


def _settle(served: Served) -> None:
    """Wait until the server has nothing to do."""
    calm_since, used = time.monotonic(), served.processor_seconds()
    while time.monotonic() - calm_since < CALM_SECONDS:
        time.sleep(0.1)
        now = served.processor_seconds()
        if now - used > CALM_SHARE * CALM_SECONDS:
            calm_since, used = time.monotonic(), now


def _key(number: int) -> bytes:
    return PREFIX + b"namespace-%d/name-%08d" % (number % 200, number)


def _records(count: int) -> Iterator[Record]:
    for number in range(count):
        yield Record(RevisionKey(number + 2, 0), KeyValue(_key(number), number + 2, number + 2, 1, b"v" * 100))


def main(arguments: Sequence[str]) -> int:
    """Measure both sides; returns the exit status."""
    parser = argparse.ArgumentParser(prog="python -m bench.scale", description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--keys", default="10000,100000,1000000")
    counts = [int(each) for each in parser.parse_args(arguments).keys.split(",")]
    peer = surroundings.newest_peer()
    if peer is None:
        print("bench needs a real etcd with etcdutl: `make peers`")
        return 1
    print("| keys | | watch, ms | compaction, CPU s | slowest get, ms |\n|---:|---|---:|---:|---:|")
    for count in counts:
        with tempfile.TemporaryDirectory(prefix="backstay-scale-") as place:
            file = Path(place, "store.db")
            stores.write(file, _records(count), 1)
            for side in sides(peer):
                watch, processor, get = _measured(side, file, Path(place, side.name))
                print(
                    f"| {count:,} | {side.name} | {watch * 1000:.1f} | {processor:.2f} | {get * 1000:.0f} |", flush=True
                )
    print(f"\n{surroundings.machine()}; {surroundings.load()}")
    return 0


def _measured(side: Side, file: Path, data: Path) -> Figures:
    stores.restore(file, data)
    with side.start(data, None, {}) as served:
        figures = measure(served)
    shutil.rmtree(data)
    return figures


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
