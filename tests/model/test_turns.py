"""Three hosts back up one cluster, and take turns: one backup for each slot, one drill a day, one alert for each trouble."""

import json
import os
import random
import shlex
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from backstay.cli.app import run
from backstay.crypto.key_slots import identity_of
from backstay.runtime.clock import SystemClock
from backstay.testing import Etcd
from tests.support.backups.kept_keys import acknowledge_keys
from tests.support.harness.sampling import few
from tests.support.services.alert_servers import web_hook

READ = "backstay.daemon.agent_run.read_cluster"


class Hosts:
    """Three state directories with one backstay.toml. `saved` and `drilled` have the host of each backup and drill in `near`."""

    def __init__(self, root: Path, etcd: Etcd, capsys: pytest.CaptureFixture[str]) -> None:
        self.root = root
        self.now = datetime(2022, 6, 1, 12, tzinfo=UTC)
        self.alive = ["cp1", "cp2", "cp3"]
        self.alerts: list[Any] = []
        self.saved: list[str] = []
        self.drilled: list[str] = []
        self.environment = {"PATH": str(root), **etcd.environment}
        self._capsys = capsys
        self._random = random.Random(1)

    def run(self, host: str, *words: object) -> Any:
        self.status = run(
            [*map(str, words), "-o", "json"], {**self.environment, "BACKSTAY_STATE_DIR": str(self.root / host)}
        )
        out, self.err = self._capsys.readouterr()
        for path in self.root.glob("*ar/**/*"):
            if path.stat().st_mtime > self.now.timestamp():
                os.utime(path, (self.now.timestamp(),) * 2)
        return json.loads(out or "{}")

    def set_up(self, *options: object) -> None:
        with mock.patch("socket.gethostname", return_value="cp1"):
            self.run("cp1", "config", "init", "--to", "near", "--to", "far", *options)
        assert self.status == 0, self.err
        acknowledge_keys(self.root / "backstay.toml")
        for host in self.alive[1:]:
            for copy in ("near", "far"):
                self.run(host, "admit", copy, "--root-key", f"recovery-{copy}.txt", "--writer", host)
        for host in self.alive:
            self.run(host, "run", "--once")
            self.now += timedelta(seconds=1)
        self.alerts.clear()

    def start(self, host: str) -> Any:
        report = self.run(host, "run", "--once")
        for copy in report.get("copies", ()):
            if copy["name"] == "near" and copy["point"]:
                self.saved.append(host)
                if copy["maintenance"] and copy["maintenance"]["restored"]:
                    self.drilled.append(host)
        return report

    def slot(self, begin: datetime) -> None:
        """The timers fire three times, and the hosts come in any order."""
        for minute in (0, 4, 5):
            self.now = begin + timedelta(minutes=minute)
            for host in self._random.sample(self.alive, len(self.alive)):
                self.start(host)

    def next_night(self) -> datetime:
        return self.now.replace(hour=2, minute=0, second=0) + timedelta(days=1)

    def subjects(self) -> list[str]:
        subjects = [
            alert["text"].partition("\n")[0] for alert in self.alerts if "Still unresolved on" not in alert["text"]
        ]
        self.alerts.clear()
        return subjects


@pytest.fixture
def hosts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], etcd: Etcd
) -> Iterator[Hosts]:
    hosts = Hosts(tmp_path, etcd, capsys)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(SystemClock, "now", lambda _: hosts.now)
    monkeypatch.setattr("backstay.cluster.etcd_binary.USUAL_PLACES", ())
    with web_hook(hosts.alerts) as hook:
        hosts.environment["BACKSTAY_ALERT"] = hook
        yield hosts


@pytest.fixture
def nightly(hosts: Hosts) -> Hosts:
    hosts.set_up("--schedule", "02:00", "--timezone", "UTC", "--keep-daily", 7, "--keep-weekly", 4)
    return hosts


@pytest.mark.extended
@pytest.mark.parametrize("nights", few([6, 30], 1))
def test_each_night_has_one_backup_and_one_drill_although_a_host_dies(nightly: Hosts, nights: int) -> None:
    for night in range(nights):
        if night == nights // 2:
            assert nightly.saved[:3] == nightly.alive
            assert not nightly.alerts
            nightly.alive.remove("cp1")
        nightly.slot(nightly.next_night())
        assert len(nightly.saved) == len(nightly.drilled) == night + 1
    evidence, _, remedy = nightly.alerts[0]["text"].partition("Next:")
    assert "backstay has not run on cp1 since" in evidence
    assert nightly.subjects() == ["A backup host for etcd has stopped reporting"]
    for command in remedy.split("`")[1].split(" && "):
        nightly.run("cp2", *shlex.split(command.removeprefix("sudo "))[1:])
        assert nightly.status == 0, nightly.err
    nightly.slot(nightly.next_night())
    assert nightly.subjects() == ["All backup hosts for etcd are reporting"]


@pytest.mark.extended
def test_a_host_that_saves_a_plain_copy_while_it_waits_sends_no_alert(nightly: Hosts) -> None:
    file, files = nightly.root / "backstay.toml", nightly.root / "files"
    files.mkdir()
    plain = f'[repositories.files]\nform = "plain"\nlocation = "{files}"\nrecipients = ["{identity_of(bytes(32)).public}"]\n'
    file.write_text(file.read_text().replace('["near", "far"]', '["near", "far", "files"]') + plain)
    nightly.now = nightly.next_night()
    for host in nightly.alive:
        nightly.run(host, "run", "--now")
        nightly.now += timedelta(seconds=1)
    nightly.now = nightly.next_night() + timedelta(minutes=1)
    report = nightly.start("cp3")
    assert [copy["name"] for copy in report["copies"] if copy["point"]] == ["files"]
    nightly.slot(nightly.now)
    assert (nightly.saved, nightly.subjects()) == (["cp1"], [])


@pytest.mark.extended
def test_the_others_wait_for_a_claim_but_only_for_as_long_as_a_backup_may_take(nightly: Hosts) -> None:
    nightly.now = nightly.next_night() + timedelta(minutes=5)
    with mock.patch(READ, side_effect=KeyboardInterrupt):
        nightly.start("cp3")
    assert [nightly.start(host)["turn_of"] for host in ("cp1", "cp2")] == ["cp3", "cp3"]
    nightly.now += timedelta(minutes=10)
    nightly.start("cp2")
    nightly.start("cp1")
    assert nightly.saved == ["cp2"]


@pytest.mark.extended
def test_a_host_that_cannot_read_etcd_delays_nobody(nightly: Hosts) -> None:
    nightly.now = nightly.next_night()
    with mock.patch(READ, side_effect=OSError):
        nightly.start("cp1")
    nightly.start("cp2")
    assert nightly.saved == ["cp2"]


@pytest.mark.extended
@pytest.mark.parametrize("outage", ["share", "etcd"])
def test_an_outage_causes_one_alert_and_its_end_one_more(nightly: Hosts, outage: str) -> None:
    if outage == "etcd":
        with mock.patch(READ, side_effect=OSError):
            nightly.slot(nightly.next_night())
    else:
        away = (nightly.root / "far").rename(nightly.root / "away")
        nightly.slot(nightly.next_night())
        away.rename(nightly.root / "far")
    assert nightly.subjects() == ["Backups of etcd are failing"]
    nightly.slot(nightly.now + timedelta(hours=1))
    assert nightly.subjects() == ["Backups of etcd are succeeding again"]


@pytest.mark.extended
def test_hourly_backups_have_one_drill_a_day(hosts: Hosts) -> None:
    hosts.set_up("--schedule", "0 * * * *", "--timezone", "UTC")
    for _ in range(24):
        hosts.slot(hosts.now.replace(minute=0, second=0) + timedelta(hours=1))
    assert (len(hosts.saved), len(hosts.drilled), hosts.alerts) == (24, 1, [])
