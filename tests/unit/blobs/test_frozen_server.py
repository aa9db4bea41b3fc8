"""An object store that accepts connections but never responds causes a timeout, and does not delay signals."""

import signal
import socket
import subprocess
import sys
from collections.abc import Iterator

import pytest

from backstay import errors
from backstay.blobs import object_store, open_store

CREDENTIALS = {"AWS_ACCESS_KEY_ID": "tester", "AWS_SECRET_ACCESS_KEY": "only-for-this-test"}


@pytest.fixture
def frozen() -> Iterator[socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(60)
        yield server


def location_of(server: socket.socket) -> str:
    return f"s3://bucket/etcd?endpoint=http://127.0.0.1:{server.getsockname()[1]}"


def test_every_request_times_out(frozen: socket.socket, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(object_store, "RESPONSE_SECONDS", 0.02)
    monkeypatch.setattr(object_store, "_PAGE_SECONDS", 0.02)
    store = open_store(location_of(frozen), CREDENTIALS)
    for request in (
        store.stat,
        store.delete,
        store.list,
        lambda name: list(store.get(name)),
        lambda name: store.put(name, b"x"),
    ):
        with pytest.raises(errors.StorageUnreachable, match="timed out"):
            request("name")


@pytest.mark.slow
def test_sigterm_ends_a_command_that_waits_for_a_response(frozen: socket.socket) -> None:
    command = [sys.executable, "-m", "backstay", "list", location_of(frozen)]
    with subprocess.Popen(command, env=CREDENTIALS, stderr=subprocess.PIPE, text=True) as process:
        try:
            with frozen.accept()[0]:
                process.send_signal(signal.SIGTERM)
                assert "interrupted" in process.communicate(timeout=15)[1]
        finally:
            process.kill()
