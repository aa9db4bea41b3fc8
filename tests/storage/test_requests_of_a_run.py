"""A run of the timer sends a storage as many requests after a week as on the first day, and a bucket at most ten."""

import re
import select
import socket
import socketserver
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from asyncssh.sftp import SFTPClientHandler

from backstay.blobs import open_store
from backstay.etcd import Client, ConnectionOptions
from backstay.repository import object_names
from tests.support.backups.timer_hosts import timer_hosts
from tests.support.commands.subprocess_cli import environment
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers
from tests.support.services.blob_servers import AzureServer, S3Server, SftpServer
from tests.support.services.google_stand_in import GoogleStandIn

_REQUEST = re.compile(rb"(?:GET|HEAD|PUT|POST|DELETE) /\S* HTTP/1\.1\r\n")
_OLDER_BATCHES = 120
"""More than one answer of an SFTP server has, or a page of Google's stand-in."""


class Storage(NamedTuple):
    location: str
    environment: Mapping[str, str]
    requests: list[object]


@contextmanager
def counting_relay(port: int, requests: list[object]) -> Iterator[int]:
    """A port that leads to the HTTP server at `port`."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with socket.create_connection(("127.0.0.1", port)) as far, suppress(OSError):
                while piece := (ready := select.select([self.request, far], [], [])[0][0]).recv(1 << 16):
                    if ready is not far:
                        requests.extend(_REQUEST.findall(piece))
                    (self.request if ready is far else far).sendall(piece)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        server.daemon_threads = True  # a client may keep its connection
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()
            thread.join()


@pytest.fixture(params=["s3", "google", "azure", "sftp"])
def storage(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Storage]:
    requests: list[object] = []
    with ExitStack() as stack:
        if request.param == "sftp":
            sftp = stack.enter_context(SftpServer(peers.tool("sshd"), tmp_path))
            send = SFTPClientHandler._send_request

            def counted(handler: Any, kind: Any, *rest: Any) -> None:
                requests.append(kind)
                send(handler, kind, *rest)

            monkeypatch.setattr(SFTPClientHandler, "_send_request", counted)
            yield Storage(sftp.location(sftp.directory("far")), sftp.environment, requests)
            return
        server: S3Server | AzureServer | GoogleStandIn
        if request.param == "google":
            server = stack.enter_context(GoogleStandIn())
        elif request.param == "s3":
            server = stack.enter_context(S3Server(peers.tool("versitygw"), tmp_path))
        else:
            server = stack.enter_context(AzureServer(peers.tool("azurite"), tmp_path))
        location = server.location("far")
        (port,) = re.findall(r"127\.0\.0\.1:(\d+)", location)
        relay = stack.enter_context(counting_relay(int(port), requests))
        yield Storage(location.replace(f":{port}", f":{relay}"), server.environment, requests)


def add_older_batches(storage: Storage) -> None:
    """Fill the folder of the newest batch, with names that come before it."""
    with closing(open_store(storage.location, storage.environment)) as store:
        newest = max(filter(None, (object_names.parse_batch(blob.name) for blob in store.list(object_names.RUNS))))
        for second in range(_OLDER_BATCHES):
            store.put(object_names.batch(newest._replace(number=0, second=second), "0" * 64), b"older")


@pytest.mark.extended
def test_the_requests_of_a_run_do_not_grow_with_the_week(
    storage: Storage, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("backstay.cluster.etcd_binary.USUAL_PLACES", ())
    with (
        EtcdProcess(peers.newest(), tmp_path / "etcd") as etcd,
        Client(ConnectionOptions.of([etcd.endpoint])) as client,
        timer_hosts(tmp_path / "hosts") as hosts,
    ):

        def requests_of_a_run() -> int:
            for _ in range(4):  # then the spool has only batches that follow the last backup
                client.kv.put(b"/key", b"value")
                storage.requests.clear()
                hosts.timer()
            return len(storage.requests)

        client.kv.put(b"/key", b"value")
        hosts.variables |= storage.environment
        hosts.set_up(["--endpoints", etcd.endpoint])
        hosts.config.write_text(f"limit_upload = 1000000\n{hosts.config.read_text()}")
        hosts.must("config", "add", "--to", storage.location)
        hosts.must("run", "--now")
        at_first = requests_of_a_run()
        add_older_batches(storage)
        # SFTP can only list a whole directory, 100 names at a time. A directory has the batches after one backup.
        expected = at_first + (_OLDER_BATCHES // 100 if "sftp" in storage.location else 0)
        assert requests_of_a_run() == expected
        (kit,) = hosts.root.glob("recovery-*")
        hosts.must("admit", storage.location, "--writer", "cp2", "--root-key", kit, host="cp2")
        hosts.must("backup")
        assert requests_of_a_run() == at_first
        assert 0 < at_first <= (11 if "sftp" not in storage.location else 110)


def test_an_idle_run_on_s3_imports_neither_botocore_nor_urllib3(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("backstay.cluster.etcd_binary.USUAL_PLACES", ())
    with (
        S3Server(peers.tool("versitygw"), tmp_path) as server,
        EtcdProcess(peers.newest(), tmp_path / "etcd") as etcd,
        Client(ConnectionOptions.of([etcd.endpoint])) as client,
        timer_hosts(tmp_path / "hosts") as hosts,
    ):
        client.kv.put(b"/key", b"value")
        hosts.variables |= server.environment
        hosts.set_up(["--endpoints", etcd.endpoint])
        hosts.must("config", "add", "--to", server.location("far"))
        hosts.must("run", "--now")
        hosts.timer()
        client.kv.put(b"/key", b"changed")
        done = subprocess.run(
            [sys.executable, "-X", "importtime", "-m", "backstay", *hosts.command_of_timer("cp1")],
            env=environment() | hosts.environment(),
            capture_output=True,
            text=True,
            timeout=60,
            check=True,
        )
    assert "obstore" in done.stderr
    assert "botocore" not in done.stderr
    assert "urllib3" not in done.stderr
