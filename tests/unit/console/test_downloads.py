"""A download is the whole output of a command that has succeeded, or it visibly fails."""

import http.client
import json
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from backstay.console import server
from tests.support.backups.sample_repository import Cluster
from tests.support.console.console_server import ConsoleClient, served, site_of


@pytest.fixture
def console(tmp_path: Path) -> Iterator[ConsoleClient]:
    cluster = Cluster()
    cluster.put(b"/line\nbreak", b"1")
    with served(site_of(cluster.file(tmp_path / "file"), tmp_path / "state")) as found:
        yield found


@pytest.mark.slow
def test_a_slow_download_is_data_whatever_its_name(console: ConsoleClient, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "WAIT_SECONDS", 0)
    connection = http.client.HTTPConnection("127.0.0.1", console.port)
    connection.request("GET", "/file/keys?as=json", headers={"Cookie": console.cookie})
    answer = connection.getresponse()
    assert answer.status == 200 and json.load(answer)
    connection.close()
    assert console.get("/file/key?k=/line%0Abreak&as=raw")[::2] == (200, "1")


@pytest.mark.parametrize("size", [10, 3 << 20])
def test_a_command_that_fails_after_some_output_is_no_success(
    size: int, console: ConsoleClient, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    failing = tmp_path / "failing"
    failing.write_text(f"#!{sys.executable}\nprint('x' * {size})\nraise SystemExit(5)\n")
    failing.chmod(0o755)
    monkeypatch.setattr(sys, "executable", str(failing))
    if size < 100:
        assert console.get("/file/keys?as=json").status == 502
    else:
        with pytest.raises((http.client.IncompleteRead, ConnectionError)):
            console.get("/file/keys?as=json")
