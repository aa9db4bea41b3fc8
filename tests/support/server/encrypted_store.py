"""Helpers for testing the embedded server's encryption at rest. Every test value contains `MARKER`, so finding it in a
file reveals an unencrypted value.

    with hearing_hangups(), Etcd(data, flags={"encryption-config": str(file), "log-level": "info"}) as etcd:
        change_key(etcd, file)              # add a new key to the file and reload it
        until_logged(etcd, CHANGED)         # wait until all values are re-encrypted
"""

import os
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from backstay.store.encryption.key_file import new_key_file
from backstay.testing import Etcd

MARKER = b"marmalade"
CHANGED = "You can remove the old keys from the key file"
SECONDS = 60.0


def plain_values(directory: Path) -> int:
    """Count the unencrypted values in the files under `directory`."""
    return sum(each.read_bytes().count(MARKER) for each in directory.rglob("*") if each.is_file())


@contextmanager
def hearing_hangups() -> Iterator[None]:
    """Restore the default SIGHUP handling for processes started in the block, which would otherwise ignore the signal
    under `nohup`.
    """
    before = signal.signal(signal.SIGHUP, signal.SIG_DFL)
    try:
        yield
    finally:
        signal.signal(signal.SIGHUP, before)


def change_key(etcd: Etcd, file: Path) -> None:
    """Prepend a new encryption key to the key file and send SIGHUP so that the server reloads it."""
    file.write_text(new_key_file(os.urandom(32), file.read_text()))
    assert etcd.pid is not None
    os.kill(etcd.pid, signal.SIGHUP)


def until_logged(etcd: Etcd, message: str) -> None:
    """Wait until `message` appears in the server's log."""
    end = time.monotonic() + SECONDS
    while message not in etcd.log:
        assert time.monotonic() < end, etcd.log
        time.sleep(0.05)
