"""Killed with -9 at any moment of a key change, an encrypted store has every value, and finishes the change at its next start."""

import os
import random
import time
from pathlib import Path

import pytest

from backstay.etcd import Client
from backstay.store.encryption.key_file import new_key_file
from backstay.testing import Etcd
from tests.support.harness.sampling import few
from tests.support.server.encrypted_store import (
    CHANGED,
    MARKER,
    change_key,
    hearing_hangups,
    plain_values,
    until_logged,
)

KEYS = 300
SIZE = 2_000


def values(client: Client) -> dict[bytes, tuple[bytes, int]]:
    """Every key with its value and its last revision."""
    return {each.key: (each.value, int(each.mod_revision)) for each in client.kv.range(b"\0", range_end=b"\0").items}


@pytest.mark.extended
@pytest.mark.parametrize("kills", few([1, 60], 1))
def test_a_kill_during_a_key_change_loses_no_value(kills: int, tmp_path: Path) -> None:
    chance, data, file = random.Random(kills), tmp_path / "data", tmp_path / "keys"
    file.write_text(new_key_file(os.urandom(32)))
    with hearing_hangups(), Etcd(data, flags={"encryption-config": str(file), "log-level": "info"}) as etcd:
        with etcd.client() as client:
            for number in range(KEYS):
                client.kv.put(b"key-%d" % number, MARKER * (SIZE // len(MARKER)))
            expected = values(client)
            began = time.monotonic()
            change_key(etcd, file)
            until_logged(etcd, CHANGED)
            longest = time.monotonic() - began
        for _ in range(kills):
            change_key(etcd, file)
            time.sleep(chance.uniform(0.0, longest))
            etcd.kill()
            assert not plain_values(data)
            etcd.start()
            with etcd.client() as client:
                assert values(client) == expected
                client.kv.put(b"again", MARKER)
                expected = values(client)
        etcd.stop()
        newest = next(line for line in file.read_text().splitlines() if not line.startswith("#"))
        file.write_text(f"{newest}\n")
        etcd.start()
        with etcd.client() as client:
            assert values(client) == expected
