"""What the base file holds is no longer held in memory."""

import os
import time
from pathlib import Path

import pytest

from backstay.etcd import Client, ConnectionOptions, Operation
from backstay.testing import Etcd
from bench.measure import memory

KEYS, VALUE_BYTES, OPERATIONS = 20_000, 1_000, 100
SECONDS = 30.0


@pytest.mark.extended
def test_a_checkpoint_gives_the_memory_of_what_it_wrote_back_to_the_system(tmp_path: Path) -> None:
    with Etcd(tmp_path / "data") as etcd, Client(ConnectionOptions.of([etcd.endpoint])) as client:
        assert etcd.pid is not None
        client.kv.put(b"first", b"")
        before, _ = memory(etcd.pid)
        for first in range(0, KEYS, OPERATIONS):
            puts = (
                Operation.put(b"%d" % number, os.urandom(VALUE_BYTES)) for number in range(first, first + OPERATIONS)
            )
            client.kv.txn((), tuple(puts))
        filled, _ = memory(etcd.pid)
        assert filled - before > KEYS * VALUE_BYTES
        client.maintenance.defragment()
        deadline = time.monotonic() + SECONDS
        while memory(etcd.pid)[0] - before > KEYS * VALUE_BYTES / 2:
            assert time.monotonic() < deadline, "the memory stays"
            time.sleep(0.05)
