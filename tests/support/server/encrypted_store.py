"""Encrypted stores for tests: every value contains `MARKER`, so a file with this word has a value that is not encrypted.

with hearing_hangups(), Etcd(data, flags={"encryption-config": str(file), "log-level": "info"}) as etcd:
    change_key(etcd, file)              a new key in the file, and a reload
    until_logged(etcd, CHANGED)         all values are encrypted with the new key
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
    """How many values the files have that are not encrypted."""
    return sum(each.read_bytes().count(MARKER) for each in directory.rglob("*") if each.is_file())


@contextmanager
def hearing_hangups() -> Iterator[None]:
    """Under `nohup`, programs inherit that SIGHUP is ignored. Those that start inside the block do not ignore it."""
    before = signal.signal(signal.SIGHUP, signal.SIG_DFL)
    try:
        yield
    finally:
        signal.signal(signal.SIGHUP, before)


def change_key(etcd: Etcd, file: Path) -> None:
    """Put a new key before those in the key file, and have the running server use it."""
    file.write_text(new_key_file(os.urandom(32), file.read_text()))
    assert etcd.pid is not None
    os.kill(etcd.pid, signal.SIGHUP)


def until_logged(etcd: Etcd, message: str) -> None:
    """Wait for a line in the server's log."""
    end = time.monotonic() + SECONDS
    while message not in etcd.log:
        assert time.monotonic() < end, etcd.log
        time.sleep(0.05)
