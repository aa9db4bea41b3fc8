"""The log of a scheduled run names the cause of a slow or failed backup, and has no secret and no value."""

import errno
import json
import os
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from backstay.durable import LocalDisk
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.telemetry import log
from backstay.testing import Etcd
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.services.s3_stand_in import Refusal, S3StandIn

pytestmark = pytest.mark.slow

CANARY = "CANARY"
SECRETS = {
    name: f"{CANARY}-{number}"
    for number, name in enumerate(
        ("BACKSTAY_PASSWORD", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")
    )
}


class Host(RepositoryCli):
    """It backs up an etcd with a password to a directory and a bucket. The bucket's server also refuses its alerts and metrics."""

    def __init__(self, directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
        super().__init__(directory, capsys)
        self.on_request: Callable[[], Refusal | None] = lambda: None
        self.bucket = S3StandIn(lambda method, path, headers: (403, "") if CANARY in path else self.on_request())
        self.config = directory / "backstay.toml"
        self.log = self.state / "log/run.log"

    def run(self, *arguments: object, **environment: str) -> int:
        server = self.bucket.endpoint.removeprefix("http://")
        usual = {
            **SECRETS,
            "AWS_REGION": "us-east-1",
            "BACKSTAY_CONFIG": str(self.config),
            "BACKSTAY_ALERT": f"http://{server}/hooks/{CANARY}?key={CANARY}",
            "BACKSTAY_PUSH_TO": f"http://user:{CANARY}@{server}/{CANARY}",
        }
        return super().run(*arguments, **usual | environment)


@pytest.fixture(scope="module")
def etcd() -> Iterator[Etcd]:
    with Etcd(in_process=True) as server, Client(ConnectionOptions.of([server.endpoint])) as client:
        client.kv.put(b"/key", CANARY.encode())
        client.auth.add_user("root", SECRETS["BACKSTAY_PASSWORD"])
        client.auth.grant_role("root", "root")
        client.auth.enable()
        yield server


@pytest.fixture
def host(etcd: Etcd, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Iterator[Host]:
    host = Host(tmp_path, capsys)
    host.config.write_text(f"""
[repositories.near]
location = "{host.place}"
[repositories.far]
location = "{host.bucket.location()}"
[clusters.eu]
endpoints = ["{etcd.endpoint}"]
user = "root"
tier = "critical"
repositories = ["near", "far"]
""")
    with host.bucket:
        host.found()
        assert host.run("init", "far", "--plaintext", "--recovery-kit", tmp_path / "far.txt") == 0, host.err
        yield host


def test_the_log_names_a_slow_storage(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    """For the log, each request to the bucket takes five seconds."""
    monkeypatch.setattr(log, "time", SimpleNamespace(monotonic=lambda: 5.0 * len(host.bucket.asked)))
    host.run("run", "--now")
    assert re.search(r"put runs/\S+ in s3://backups/pre at \S+ was slow \(\d+\.000 s\)", host.log.read_text())
    assert re.search(
        r"storage backend s3://backups/pre at \S+ took \d\d+\.000 s for \d+ requests", host.log.read_text()
    )


def test_the_log_names_an_expired_credential(host: Host) -> None:
    host.on_request = lambda: (400, "ExpiredToken")
    assert host.run("run", "--now") != 0
    assert f"log: {host.log}" in host.out
    assert re.search(r"s3://backups/pre at \S+ failed .*ExpiredToken", host.log.read_text())


def test_the_log_names_a_full_disk(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    def write(*arguments: object) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(LocalDisk, "write", write)
    assert host.run("run", "--now") != 0
    assert f"log: {host.log}" in host.out
    assert re.search(f"etcd could not be read: .*{host.directory}.*No space left on device", host.log.read_text())


@pytest.mark.extended
def test_no_secret_and_no_value_reaches_the_log(host: Host, etcd: Etcd) -> None:
    shown: list[str] = []

    def run(*arguments: object, **environment: str) -> None:
        host.run("-vv", "--log-format", "json", *arguments, **environment)
        records = [json.loads(line) for line in host.err.splitlines()]
        assert any(record.get("event") == "log" for record in records)
        shown.extend(record["message"] for record in records if record.get("event") == "log")

    endpoints = ("--endpoints", etcd.endpoint)
    run("ctl", "put", "/other", CANARY, *endpoints, "--user", "root")
    run("ctl", "get", "/key", *endpoints, "--user", f"root:{CANARY}-wrong")
    run("ctl", "get", "/key", *endpoints, "--auth-jwt-token", f"{CANARY}-token")
    run("ctl", "user", "add", f"alice:{CANARY}", *endpoints, "--user", "root")
    run("run", "--now")
    run("get", "near", "/key", BACKSTAY_IDENTITY=host.key.read_text())
    assert CANARY in host.out
    run("run", "--once", BACKSTAY_IDENTITY=host.key.read_text(), BACKSTAY_PASSPHRASE=f"{CANARY}-phrase")
    run("run", "--now", "--password", f"{CANARY}-wrong")
    run("run", "--now", "--endpoints", etcd.endpoint.replace("://", f"://root:{CANARY}@"))
    run("run", "--now", BACKSTAY_SIGNING_KEY=f"BACKSTAY-SIGNING-KEY-{CANARY}")
    host.on_request = lambda: (400, f"InvalidToken {' '.join(SECRETS.values())}")
    run("run", "--now")

    text = "\n".join([*shown, host.log.read_text()])
    assert all(request in text for request in ("Authenticate at", "put runs/", "POST to", "InvalidToken"))
    assert [line for line in text.splitlines() if CANARY in line or "AGE-SECRET-KEY" in line] == []


def test_each_v_shows_more_and_a_dry_run_keeps_no_log(host: Host) -> None:
    for options, levels in (((), set()), (("-v",), set()), (("-vv",), {"info", "debug"})):
        assert host.run("list", "near", *options) == 0
        assert set(re.findall(r"Z \[\d+\] (\w+) ", host.err)) == levels
    assert host.run("list", "near", "--log-format", "json", "-v") == 0
    assert {json.loads(line)["level"] for line in host.err.splitlines()} == {"info"}
    host.run("run", "--dry-run")
    assert not host.log.exists()
