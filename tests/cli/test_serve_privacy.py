"""`serve --from` is open only to its owner, and no web page can use `serve` unless --cors allows it."""

import http.client
import json
import shlex
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.testing import Etcd
from tests.support.backups.sample_repository import Cluster
from tests.support.commands.other_user import listening_ports


@pytest.mark.slow
def test_a_backup_is_served_on_a_private_socket_and_the_printed_command_connects(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    cluster = Cluster()
    cluster.put(b"/secret", b"1")
    command = [sys.executable, "-m", "backstay", "serve", "--from", str(cluster.file(tmp_path / "backup.db"))]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        try:
            process.stdout.readline()
            words = shlex.split(process.stdout.readline())
            socket = Path(words[-1].removeprefix("unix://"))
            assert socket.stat().st_mode & 0o777 == 0o600
            assert socket.parent.stat().st_mode & 0o777 == 0o700
            assert run(words[1:], {}) == 0
            assert "/secret" in capsys.readouterr().out
            assert listening_ports(process.pid) == set()
        finally:
            process.send_signal(signal.SIGTERM)
        process.communicate(timeout=60)
    assert not socket.exists()


def test_a_specified_address_replaces_the_socket(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    words = ["serve", "--from", str(Cluster().file(tmp_path / "backup.db")), "--dry-run", "-o", "json"]
    url = "http://127.0.0.1:1"
    for options, variables in ((["--listen-client-urls", url], {}), ([], {"ETCD_LISTEN_CLIENT_URLS": url})):
        assert run([*words, *options], variables) == 0
        assert json.loads(capsys.readouterr().out)["listen_client_urls"] == [url]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("cors", "allowed"),
    [
        ({}, []),
        ({"cors": "https://a.example"}, ["https://a.example"]),
        ({"cors": "*"}, ["https://a.example", "null", ""]),
    ],
)
def test_a_request_from_a_web_page_is_rejected_unless_cors_allows_its_origin(
    cors: dict[str, str], allowed: list[str]
) -> None:
    with Etcd(flags=cors) as etcd, etcd.client() as client:
        for number, origin in enumerate((None, "https://a.example", "null", "")):
            headers = {} if origin is None else {"Origin": origin}
            is_allowed = origin is None or origin in allowed
            for method, path in (("POST", "/v3/kv/put"), ("OPTIONS", "/v3/kv/put"), ("GET", "/metrics")):
                connection = http.client.HTTPConnection(etcd.address, timeout=60)
                connection.request(method, path, json.dumps({"key": f"AAA{number}"}), headers)
                assert connection.getresponse().status == (200 if is_allowed else 403), (origin, path)
                connection.close()
        assert client.maintenance.status().header.revision == 2 + len(allowed)
