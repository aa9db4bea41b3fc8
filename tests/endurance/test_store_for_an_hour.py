"""`backstay serve` under an hour of steady load: watches and leases come and go, history is compacted, and memory stays flat."""

import os
import random
import sys
import time
from pathlib import Path

from backstay import connect
from backstay.client import Etcd as Client
from backstay.client import put
from backstay.testing import Etcd
from bench.measure import own_memory

PERIODS, PERIOD_SECONDS = 6, 600
ROUNDS_PER_SECOND, ROUNDS_PER_COMPACTION = 10, 200
KEYS, VALUE_BYTES = 2_000, 1_024
GROWTH = 1.1


def test_memory_after_an_hour_is_that_after_twenty_minutes(tmp_path: Path) -> None:
    """Memory rises between checkpoints, and falls with each. So the peaks of two periods are compared."""
    draw, peaks, descriptors = random.Random(0), list[int](), list[int]()
    with Etcd(waits_for_disk=True) as server, connect(server.address, timeout=60) as etcd:
        assert server.pid is not None
        for _ in range(PERIODS):
            peaks.append(0)
            began = time.monotonic()
            for number in range(PERIOD_SECONDS * ROUNDS_PER_SECOND):
                revision = one_round(etcd, draw)
                if number % ROUNDS_PER_COMPACTION == 0:
                    etcd.raw.kv.compact(revision)
                if number % ROUNDS_PER_SECOND == 0:
                    peaks[-1] = max(peaks[-1], own_memory(server.pid)[0])
                time.sleep(max(0, began + number / ROUNDS_PER_SECOND - time.monotonic()))
            server.snapshot(tmp_path / "snapshot.db").unlink()
            descriptors.append(len(os.listdir(f"/proc/{server.pid}/fd")))
            sys.stdout.write(f"peaks in MiB: {[peak >> 20 for peak in peaks]}, descriptors: {descriptors}\n")
    assert peaks[-1] <= GROWTH * peaks[1]
    assert descriptors[-1] <= descriptors[1] + 10


def one_round(etcd: Client, draw: random.Random) -> int:
    """A watch, a lease that is revoked, one that expires, ten updates and a list. Returns a revision."""
    name = f"/sessions/{draw.getrandbits(64):x}"
    with etcd.watch(name, timeout=60) as changes:
        with etcd.lease() as lease:
            etcd.put(name, "open", lease=lease)
        assert [next(changes).value, next(changes).value] == [b"open", None]
    etcd.transact(then=[put(f"/pods/{key}", draw.randbytes(VALUE_BYTES)) for key in draw.sample(range(KEYS), 10)])
    etcd.raw.kv.range(b"/pods/", range_end=b"/pods0", limit=50)
    return etcd.put(f"/events/{draw.getrandbits(64):x}", "happened", ttl=5)
