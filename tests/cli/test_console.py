"""`backstay console` as a process: it prints the link, serves the source, and ends with Ctrl-C."""

import json
import re
import signal
import socket
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from tests.support.backups.past_cluster import past_cluster
from tests.support.backups.sample_repository import Cluster
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.console.console_server import browser_like, served


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    return RepositoryCli(tmp_path, capsys)


def finished_page(opener: urllib.request.OpenerDirector, url: str) -> str:
    """A slow page first asks the browser to come again."""
    while True:
        with opener.open(url, timeout=60) as answer:
            page, url = answer.read().decode(), answer.url
        if 'http-equiv="refresh"' not in page:
            return str(page)


@pytest.mark.extended
@pytest.mark.slow
def test_it_prints_a_link_serves_a_file_and_ends_quietly(tmp_path: Path) -> None:
    cluster = Cluster()
    cluster.put(b"/settings/limit", b"25")
    path = cluster.file(tmp_path / "settings.db")
    command = [sys.executable, "-m", "backstay", "console", str(path), "--port", "0", "--no-browser", "-o", "json"]
    environment = {"BACKSTAY_STATE_DIR": str(tmp_path / "state"), "USER": "root", "SUDO_USER": "op"}
    environment["SSH_CONNECTION"] = "192.0.2.1 50000 192.0.2.2 2222"
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, env=environment) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        told = json.loads(process.stdout.readline())
        assert re.match(rf"http://\w+\.localhost:{told['port']}/\?token=", told["url"])
        assert f"{told['port']}:127.0.0.1:{told['port']} -p 2222 op@" in told["tunnel"]
        opener = browser_like()
        with opener.open(told["url"], timeout=60) as page:
            assert "/settings/limit" in page.read().decode()
        assert "/?token=" in json.loads(process.stderr.readline())["url"]
        process.send_signal(signal.SIGINT)
        assert process.wait(60) == 0
        assert process.stderr.read() == b""


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize("is_option", [True, False])
def test_a_key_opens_backups_and_downloads_and_appears_on_no_page(cli: RepositoryCli, is_option: bool) -> None:
    cli.found()
    cluster = Cluster()
    cluster.put(b"/settings/limit", b"25")
    cli.back_up(cluster, "--cluster", "shop")
    secret = cli.key.read_text().splitlines()[-1]
    words: tuple[str, ...] = ("console", str(cli.place), "--port", "0", "--no-browser", "-o", "json", "--quiet")
    environment = {"BACKSTAY_STATE_DIR": str(cli.state), "BACKSTAY_IDENTITY": secret}
    if is_option:
        words += ("--identity", str(cli.key))
        del environment["BACKSTAY_IDENTITY"]
    command = [sys.executable, "-m", "backstay", *words]
    with subprocess.Popen(command, stdout=subprocess.PIPE, env=environment) as process:
        assert process.stdout is not None
        told = json.loads(process.stdout.readline())
        opener = browser_like()
        base = told["url"].partition("/?")[0]
        try:
            targets = (told["url"], f"{base}/shop/keys", f"{base}/shop/keys?as=json")
            pages = [finished_page(opener, each) for each in targets]
        finally:
            process.send_signal(signal.SIGTERM)
        assert process.wait(60) == 0
    assert "1 backup" in pages[0] or "not been verified yet" in pages[0]
    assert json.loads(pages[2])[0]["key"] == "/settings/limit"
    assert not [page for page in pages if secret in page]


def test_an_unusable_source_is_refused_before_the_console_listens(cli: RepositoryCli) -> None:
    assert cli.run("console", cli.directory / "absent.db") != 0
    assert "absent.db" in cli.err
    cli.found()
    assert cli.run("console", f"{cli.place}@latest") == 2
    assert "an entire repository" in cli.err


def test_keys_lists_deleted_ones_too(cli: RepositoryCli) -> None:
    cluster = Cluster()
    cluster.put(b"/a", b"1")
    cluster.put(b"/b", b"2")
    cluster.delete(b"/a")
    path = cluster.file(cli.directory / "keys.db")
    assert [each["key"] for each in cli.json("keys", path)] == ["/b"]
    found = cli.json("keys", path, "--deleted")
    assert found[0] == {"key": "/a", "deleted_revision": 4}
    assert found[1]["key"] == "/b"
    assert cli.run("keys", path, "--deleted") == 0
    assert "deleted" in cli.out


def test_status_writes_the_backups_as_one_file(cli: RepositoryCli) -> None:
    cli.found()
    cluster = Cluster()
    cluster.put(b"/a", b"1")
    cli.back_up(cluster, "--cluster", "shop")
    target = cli.directory / "backups.html"
    assert cli.run("status", cli.place, "--html", target, "-i", cli.key) == 0, cli.err
    page = target.read_text()
    assert "<h1>The latest backup has not been verified yet</h1>" in page
    assert "--paper: #eff1f0" in page
    assert not re.search("<script|<link|<a |href=", page)
    assert cli.run("status", cli.place, "--html", target, "-i", cli.key) != 0
    assert "exists" in cli.err


@pytest.fixture
def endpoint() -> Iterator[str]:
    """The address of a socket of this test, for a configuration. `status` and the console read only storages, and never ask it."""
    with socket.create_server(("127.0.0.1", 0)) as own:
        yield f"http://127.0.0.1:{own.getsockname()[1]}"


@pytest.mark.slow
def test_a_directory_of_configurations_gives_one_line_for_each_cluster(tmp_path: Path, endpoint: str) -> None:
    """The worst cluster comes first, on the first page and in the output of `status`."""
    from backstay.cli.commands.console.site import made_site
    from backstay.cli.output.reporter import Reporting
    from backstay.kube.objects import Settings
    from backstay.resolve.connection_options import resolve
    from backstay.resolve.repositories import Access
    from backstay.resolve.sources import NO_CACHE, Sources

    (tmp_path / "clusters").mkdir()
    for name, hours in (("fresh", 0.1), ("stale", 90)):
        (tmp_path / name).mkdir()
        past_cluster(tmp_path / name, backups=2, now=datetime.now(UTC) - timedelta(hours=hours - 2))
        lines = ("[repositories.near]", f'location = "{tmp_path / name}"', "[clusters.prod]")
        more = (f'endpoints = ["{endpoint}"]', 'repositories = ["near"]', 'tier = "production"')
        (tmp_path / "clusters" / f"{name}.toml").write_text("\n".join((*lines, *more)))
    environment = {"BACKSTAY_STATE_DIR": str(tmp_path / "state"), "TMPDIR": str(tmp_path)}
    access = Access.from_arguments((), environment, config=str(tmp_path / "clusters"))
    site = made_site("", Sources(resolve({}, {}), access, cache=NO_CACHE), Settings(), Reporting(quiet=True))
    with served(site) as console:
        page = console.get("/").body
        names = re.findall(r'<a class="name" href="([^"]+)">', page)
        assert names == ["/prod%20%28stale%29", "/prod"]
        assert "No backup for" in page
        assert console.get(names[0]).status == 200
