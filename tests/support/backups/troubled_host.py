"""A test host with nightly backups, a driver for each scheduling method, and a set of faults to inject. Each fault is
expected to trigger an alert.
"""

import json
import os
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
import yaml

from backstay.cli.app import run
from backstay.host import systemd
from backstay.runtime.clock import SystemClock
from backstay.runtime.signals import Terminated
from backstay.testing import Etcd
from tests.support.backups.kept_keys import acknowledge_keys
from tests.support.hosts.unit_runner import UnitRunner
from tests.support.services.alert_servers import web_hook
from tests.support.services.key_service_stand_ins import VaultStandIn
from tests.support.services.s3_stand_in import S3StandIn

Starts = Iterator[None]
"""A test scenario, written as a generator that yields whenever a backup run should start."""


class Bucket(S3StandIn):
    """A mock S3 bucket with object locks and lifecycle rules. It rejects any request whose method or query parameter is
    in `denied`.
    """

    def __init__(self) -> None:
        super().__init__()
        self.denied: set[str] = set()
        self.rules = ""
        self._locks: dict[str, bytes] = {}

    def _answer(
        self, method: str, name: str, query: Mapping[str, list[str]], headers: Mapping[str, str], body: bytes
    ) -> tuple[int, bytes]:
        if self.denied & {method, *query}:
            return 403, b"<Error><Code>AccessDenied</Code></Error>"
        if "lifecycle" in query:
            return 200, f"<LifecycleConfiguration>{self.rules}</LifecycleConfiguration>".encode()
        if "object-lock" in query:
            return (
                200,
                b"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>",
            )
        if "retention" in query and method == "PUT":
            self._locks[name] = body
        if "retention" in query and name in self._locks:
            return 200, self._locks[name]
        return super()._answer(method, name, query, headers, body)


class Host:
    """A test host that backs up nightly to a directory and to an S3 bucket with object locks, with Vault as one of the
    encryption recipients.
    """

    def __init__(self, root: Path, etcd: Etcd, capsys: pytest.CaptureFixture[str]) -> None:
        self.root = root
        self.bucket = Bucket()
        self.vault = VaultStandIn()
        self.alerts: list[Any] = []
        self.shift = timedelta(0)
        self.systemd = UnitRunner(root / "etc/systemd/system")
        self.bare = {"PATH": str(root), "BACKSTAY_HOST_ROOT": str(root)}
        self.secrets = {
            "AWS_ACCESS_KEY_ID": "key",
            "AWS_SECRET_ACCESS_KEY": "long-secret",
            "VAULT_TOKEN": self.vault.AGENT,
        }
        self.shell = {**self.bare, **self.secrets, **etcd.environment, "BACKSTAY_STATE_DIR": str(root / "state")}
        self._capsys = capsys

    def run(self, *words: object) -> tuple[int, str]:
        self._capsys.readouterr()
        status = run([*map(str, words)], self.shell)
        out, err = self._capsys.readouterr()
        return status, out + err if status else out

    def check(self, *words: object) -> str:
        status, printed = self.run(*words)
        assert status == 0, printed
        return printed

    def edit(self, old: str, new: str) -> None:
        file = self.root / "backstay.toml"
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new, 1))

    def night(self) -> Starts:
        """Advance to the next night and yield at each of three times at which a run can start: when the backup is due,
        and 11 and 22 minutes later.
        """
        self.shift = timedelta(days=self.shift.days + 1)
        yield
        for _ in range(2):
            self.shift += timedelta(minutes=11)
            yield

    def subjects(self) -> list[str]:
        subjects = [alert["text"].partition("\n")[0] for alert in self.alerts]
        self.alerts.clear()
        return subjects

    def troubles(self) -> list[str]:
        (file,) = (self.root / "metrics").glob("*.prom")
        return re.findall(r"^backstay_trouble\{.*", file.read_text(), re.MULTILINE)

    def manifests(self) -> dict[str, int]:
        return {
            "near": len(list(self.root.glob("near*/manifests/*/*"))),
            "far": sum("/manifests/" in name for name in self.bucket.objects),
        }


@contextmanager
def troubled_host(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], etcd: Etcd
) -> Iterator[Host]:
    """Yield a test host on which `config init` has been run."""
    host = Host(tmp_path, etcd, capsys)
    (tmp_path / "metrics").mkdir()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("sys.argv", ["backstay/__main__.py"])
    monkeypatch.setattr(systemd, "running_systemd", lambda: host.systemd)
    monkeypatch.setattr(SystemClock, "now", lambda _: datetime.now(UTC) + host.shift)
    monkeypatch.setattr("backstay.cluster.etcd_binary.USUAL_PLACES", ())
    schedule = f"{datetime.now(UTC) - timedelta(minutes=1):%H:%M}"
    with host.bucket, host.vault, web_hook(host.alerts) as hook:
        host.check(
            *("config", "init", "--to", "near", "--to", host.bucket.location(), "--recipient", host.vault.public),
            *("--schedule", schedule, "--timezone", "UTC", "--alert", hook),
        )
        host.edit("[repositories.far]", "[repositories.far]\nlock = true")
        acknowledge_keys(host.root / "backstay.toml")
        yield host


def timer(host: Host, story: Starts) -> None:
    host.check("deploy", "systemd", "--start", "--metrics-dir", host.root / "metrics")
    command = host.systemd.command("backstay-etcd.service")
    for _ in story:
        run(command[command.index("run") :], host.bare | host.systemd.variables("backstay-etcd.service"))


def cronjob(host: Host, story: Starts) -> None:
    printed = host.check("deploy", "cronjob", "--image", "backstay", "--metrics-dir", host.root / "metrics")
    *_, job = yaml.safe_load_all(printed)
    (container,) = job["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"]
    volumes = {"/etc/backstay/backstay.toml": "backstay.toml", "/scratch": str(host.root)}
    for _ in story:
        run([volumes.get(word, word) for word in container["command"][1:]], host.bare | host.secrets)


def service(host: Host, story: Starts) -> None:
    """Drive the scenario with a single long-running `backstay run`, which is restarted only if it is killed."""
    failures: list[BaseException] = []

    def sleep(_: SystemClock, seconds: float) -> None:
        try:
            # Recognise the sleep between two runs. It lasts one minute, minus the time spent monitoring etcd.
            if seconds > 25:
                next(story)
        except (StopIteration, AssertionError) as end:
            failures.append(end)
            raise Terminated from None

    with mock.patch.object(SystemClock, "sleep", sleep):
        for _ in story:
            assert run(["run", "--metrics-file", "metrics/backstay.prom"], host.shell) == 0
    if not isinstance(failures[0], StopIteration):
        raise failures[0]


@contextmanager
def unmounted_disk(host: Host) -> Iterator[str]:
    """Simulate unmounting the disk of the repository `near`. Like the other faults, this yields the names of the
    repositories that must still receive a backup.
    """
    away = (host.root / "near").rename(host.root / "near-unmounted")
    (host.root / "near").mkdir()
    yield "far"
    away.rename(host.root / "near")


@contextmanager
def refused_upload(host: Host) -> Iterator[str]:
    with mock.patch.object(host.bucket, "denied", {"PUT"}):
        yield "near"


@contextmanager
def refused_lock(host: Host) -> Iterator[str]:
    with mock.patch.object(host.bucket, "denied", {"retention"}):
        yield "near far"


@contextmanager
def lifecycle_rule(host: Host) -> Iterator[str]:
    rule = "<Rule><Status>Enabled</Status><Expiration><Days>7</Days></Expiration></Rule>"
    with mock.patch.object(host.bucket, "rules", rule):
        yield "near far"


@contextmanager
def expired_vault_token(host: Host) -> Iterator[str]:
    with mock.patch.object(host.vault, "AGENT", "another"):
        yield "near far"


@contextmanager
def failing_drill(host: Host) -> Iterator[str]:
    etcd = host.root / "etcd"
    etcd.write_text('#!/bin/sh\n[ "$1" = --version ] && echo "etcd Version: 3.6.0" || echo "panic: bad page"\n')
    etcd.chmod(0o755)
    yield "near far"
    etcd.unlink()


@contextmanager
def damaged_backup(host: Host) -> Iterator[str]:
    (file,) = host.root.glob("near/runs/*/base/*/*/*/*")
    file.write_bytes(os.urandom(file.stat().st_size))
    assert host.run("restore", "near", "--to", "lost.db")[0] == 4
    yield "near far"
    report = json.loads(host.check("repair", "near", "--yes", "-i", "operator.key", "-o", "json"))
    assert report["transferred"], "the bucket has the same state"
    host.check("status")


@contextmanager
def stopped_archive(host: Host) -> Iterator[str]:
    host.edit("\nschedule = ", '\narchive = "1d"\nschedule = ')
    with mock.patch("backstay.daemon.archive_threads.Archives.keep"):
        yield "near far"
    host.edit('\narchive = "1d"', "")


@contextmanager
def killed_runs(host: Host) -> Iterator[str]:
    with mock.patch("backstay.daemon.agent_run.read_cluster", side_effect=Terminated):
        yield ""


@contextmanager
def mistake_in_the_configuration(host: Host) -> Iterator[str]:
    host.edit("lock = true", "lock = ture")
    yield ""
    host.edit("lock = ture", "lock = true")


Fault = Callable[[Host], AbstractContextManager[str]]
BACKUPS = ("Backups of etcd are failing", "Backups of etcd are succeeding again")
CHECKS = ("Backup verification failed for etcd", "Backup verification for etcd is passing again")
PROMISES = (
    "Backups of etcd do not meet the requirements in backstay.toml",
    "Backups of etcd meet the configured requirements again",
)
SUBJECTS: dict[Fault, tuple[str, str]] = {
    expired_vault_token: PROMISES,
    killed_runs: BACKUPS,
    damaged_backup: CHECKS,
    refused_lock: PROMISES,
    unmounted_disk: BACKUPS,
    refused_upload: BACKUPS,
    lifecycle_rule: PROMISES,
    failing_drill: CHECKS,
    stopped_archive: ("Continuous archiving for etcd has stalled", "Continuous archiving for etcd has resumed"),
    mistake_in_the_configuration: BACKUPS,
}
