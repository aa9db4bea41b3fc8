"""`maintain = true`: one host tests and deletes its backups, with one policy for all commands, and says why a backup stays."""

import json
import os
import shutil
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from backstay.backups.agent import repository_destination
from backstay.cli.app import run
from backstay.repository.repository import Repository
from backstay.runtime.clock import SystemClock
from backstay.testing import Etcd
from tests.support.backups.kept_keys import acknowledge_keys
from tests.support.services.alert_servers import web_hook

pytestmark = pytest.mark.slow

BEGIN = datetime(2022, 6, 1, 2, tzinfo=UTC)


class Host:
    """One repository, a backup each night, and no etcd program. `alerts` has the messages."""

    def __init__(self, root: Path, etcd: Etcd, capsys: pytest.CaptureFixture[str]) -> None:
        self.root, self._capsys, self.now, self.alerts = root, capsys, BEGIN, list[Any]()
        self.environment = {"PATH": str(root), "BACKSTAY_STATE_DIR": str(root / "state"), **etcd.environment}

    def run(self, *words: object, status: int = 0, text: bool = False) -> Any:
        found = run([*map(str, words), *(() if text else ("-o", "json"))], self.environment)
        out, self.err = self._capsys.readouterr()
        assert found == status, out + self.err
        for path in (self.root / "near").rglob("*"):
            if path.stat().st_mtime > self.now.timestamp():
                os.utime(path, (self.now.timestamp(),) * 2)
        return out if text or not out else json.loads(out)

    def nights(self, count: int, status: int = 0) -> Any:
        """What the last of these runs says about the repository."""
        for _ in range(count):
            self.now += timedelta(days=1)
            (said,) = self.run("run", "--once", status=status)["copies"]
        return said

    def edit(self, old: str, new: str) -> None:
        file = self.root / "backstay.toml"
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new))

    def findings(self, status: int = 3) -> set[str]:
        (said,) = self.run("status", status=status)
        expected = {"copies-missing", "keys-on-host"}  # it has only one place, and its recovery kit stays
        return {found["code"] for found in said["findings"]} - expected

    def subjects(self) -> list[str]:
        found = [
            alert["text"].partition("\n")[0] for alert in self.alerts if "Still unresolved on" not in alert["text"]
        ]
        self.alerts.clear()
        return found


@pytest.fixture
def host(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], etcd: Etcd
) -> Iterator[Host]:
    found = Host(tmp_path, etcd, capsys)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(SystemClock, "now", lambda _: found.now)
    monkeypatch.setattr("backstay.cluster.etcd_binary.USUAL_PLACES", ())
    with web_hook(found.alerts) as hook:
        found.run(
            "config",
            "init",
            "--to",
            "near",
            "--schedule",
            "02:00",
            "--timezone",
            "UTC",
            "--keep-daily",
            3,
            "--no-archive",  # which keeps the backups of its days whole
            "--alert",
            hook,
        )
        acknowledge_keys(tmp_path / "backstay.toml")
        found.alerts.clear()
        yield found


@pytest.mark.extended
def test_a_run_fetches_each_old_document_once_and_the_next_run_finds_its_damage(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    host.nights(4)
    near, fetched, fetch = host.root / "near", list[str](), Repository.fetch

    def noting(repository: Repository, name: str) -> bytes:
        fetched.append(name)
        return fetch(repository, name)

    monkeypatch.setattr(Repository, "fetch", noting)
    old = [*sorted(near.glob("manifests/*/*"))[:3], *near.glob("facts/*/*")]
    host.nights(1)
    assert {fetched.count(path.relative_to(near).as_posix()) for path in old} == {1}
    old[0].write_bytes(old[0].read_bytes().replace(b"backup", b"backuq"))
    host.nights(1, status=6)


@pytest.mark.extended
def test_the_host_drills_and_deletes_and_cannot_read_yesterday(host: Host) -> None:
    (host.root / "operator.key").rename(host.root / "safe.key")
    said = host.nights(5)["maintenance"]
    assert (said["restored"]["level"], said["deleted"]) == ("rebuilt", 1)
    assert said["waiting"][0]["why"].startswith("marked for deletion at 2022-06-06 02:00; can be undeleted until ")
    assert not host.findings(status=0)
    assert len(list((host.root / "near").glob("runs/*/base/*/*/*/*"))) == 4
    yesterday = host.run("list", "near")[-2]["id"]
    host.run("restore", "near", "--at", yesterday, "--to", "old.db", status=7)
    host.run("restore", "near", "--at", yesterday, "--to", "old.db", "--identity", "safe.key")
    assert not host.err.count("marked for deletion")


def test_a_backup_after_midnight_is_a_full_one_so_that_the_host_can_drill_it(host: Host) -> None:
    notes = []
    for hours in (21, 0.5, 1):
        host.now += timedelta(hours=hours)
        (said,) = host.run("run", "--now")["copies"]
        assert said["maintenance"]["restored"]["point"] == said["point"]
        notes.append(said["note"])
    assert notes[1:] == ["", "a full backup, because it is the first backup encrypted with today's key"]


@pytest.mark.extended
def test_without_the_line_nothing_is_deleted_and_status_names_it(host: Host) -> None:
    host.edit("maintain = true", "#")
    assert host.nights(8)["maintenance"] is None
    assert len(list((host.root / "near").glob("runs/*/base/*/*/*/*"))) == 8
    assert host.findings() == {"deletion-overdue", "rto-unmeasured"}
    assert "`maintain = true` under [clusters.etcd]" in " ".join(host.run("status", status=3, text=True).split())
    host.edit("#  # this host", "maintain = true #")
    assert host.nights(1)["maintenance"]["deleted"] == 5
    assert not host.findings(status=0)


@pytest.mark.extended
@pytest.mark.parametrize("megabytes", [30, 4000], ids=["not started", "killed"])
def test_a_drill_without_memory_blames_no_backup_and_stops_no_deletion(
    host: Host, monkeypatch: pytest.MonkeyPatch, megabytes: int
) -> None:
    host.nights(4)
    monkeypatch.setattr("backstay.backups.restore.drill.available_memory", lambda: megabytes << 20)
    killed = host.root / "etcd"
    killed.write_text('#!/bin/sh\n[ "$1" = --version ] && echo "etcd Version: 3.6.0" || kill -9 $$\n')
    killed.chmod(0o755)
    assert host.nights(2, status=3)["maintenance"]["deleted"] == 1
    alert = host.alerts[0]
    assert "more memory" in alert["text"] and ("was killed" in alert["text"]) == (megabytes > 30)
    assert "drill-failed" not in host.findings()
    assert set(host.subjects()) == {"The restore test for etcd could not be run"}
    assert "more memory" in host.run("status", status=3, text=True).partition("NEXT:")[2].splitlines()[0]


@pytest.mark.extended
def test_a_drill_that_times_out_blames_no_backup_and_stops_no_deletion(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    host.nights(4)
    monkeypatch.setattr("backstay.cluster.quarantine.seconds_to_start", lambda *_: 0.0)
    slow = host.root / "etcd"
    slow.write_text('#!/bin/sh\n[ "$1" = --version ] && echo "etcd Version: 3.6.0" || exec /bin/sleep 600\n')
    slow.chmod(0o755)
    assert host.nights(2, status=3)["maintenance"]["deleted"] == 1
    assert "[drill-aborted]" in host.alerts[0]["text"]
    assert host.subjects() == ["The restore test for etcd could not be run"]
    host.nights(3, status=3)
    assert host.findings() == {"drill-overdue", "trouble-open"}
    assert "NEXT: check that this host has enough memory" in host.run("status", status=3, text=True)


@pytest.mark.extended
def test_a_host_whose_runs_are_killed_in_their_drill_still_deletes(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    """In a pod, the kernel kills all processes together."""
    host.nights(3)
    monkeypatch.setattr(
        repository_destination.OpenRepositoryCopy, "_test_restore", mock.Mock(side_effect=KeyboardInterrupt)
    )
    last_drilled = host.run("list", "near")[-1]["id"]
    for _ in range(4):
        host.now += timedelta(days=1, minutes=1)
        host.run("run", "--once", status=130)
    oldest, *daily = host.run("list", "near")
    assert (oldest["id"], len(daily)) == (last_drilled, 3)
    assert "drill-failed" not in host.findings()


@pytest.mark.extended
def test_a_failed_drill_alerts_and_stops_deletion_until_one_passes(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    host.nights(4)
    broken = host.root / "etcd"
    broken.write_text('#!/bin/sh\n[ "$1" = --version ] && echo "etcd Version: 3.6.0" || echo "panic: bad page"\n')
    broken.chmod(0o755)
    said = host.nights(2, status=4)["maintenance"]
    assert (said["deleted"], said["waiting"][0]["why"]) == (0, "until the next successful drill")
    assert host.findings(status=4) == {"drill-failed"}
    assert host.subjects() == ["Backup verification failed for etcd"]
    broken.unlink()
    assert host.nights(1)["maintenance"]["deleted"] == 3
    assert (host.subjects(), host.findings(status=0)) == (["Backup verification for etcd is passing again"], set())

    def killed(*_: object) -> None:
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(repository_destination.OpenRepositoryCopy, "maintain_own", killed)
        host.run("run", "--now", status=130)
    host.now += timedelta(hours=1)
    assert not host.run("run", "--once")["due"], "the backup counts"
    assert "interrupted during a restore test" in host.alerts[0]["text"]


@pytest.mark.extended
def test_changing_the_retention_is_never_reported_as_an_attack(host: Host) -> None:
    host.nights(4)
    host.edit("keep_daily = 3", "keep_daily = 7")
    assert not host.findings(status=0)
    host.nights(3)
    assert len(host.run("list", "near")) == 7, "the marked one is back"
    host.edit("keep_daily = 7", "keep_daily = 2")
    assert [found["code"] for found in host.nights(1, status=3)["findings"]] == ["retention-waits"]
    allow = ("--allow", "many-points", "--allow", "window-reduced")
    plan = host.run("retention", "plan", host.root / "near", *allow)
    assert "backstay.toml" in plan["policy_from"]
    host.run("retention", "apply", "near", "--plan", plan["hash"], *allow)
    said = host.run("retention", "sweep", "near", text=True)
    assert "0 backups were deleted" in said
    assert "can be undeleted until 2022-06-10 02:00 UTC" in said
    assert len(host.run("retention", "sweep", "near", "--grace", 0)["points"]) == 5
    assert not host.nights(1)["findings"]
    assert host.subjects() == ["Backup retention is failing for etcd", "Backup retention for etcd is working again"]


@pytest.mark.extended
def test_marks_that_this_host_has_not_made_are_reported_and_delete_nothing(host: Host) -> None:
    host.edit("keep_daily = 3", "keep_daily = 30")
    host.nights(6)
    rules = ("--keep", "1d:1d", "--all-within", "1d", "--allow", "many-points")
    plan = host.run("retention", "plan", "near", *rules)["hash"]
    host.run("retention", "apply", "near", "--plan", plan, *rules, status=9)
    assert "the retention rules in backstay.toml require (3 in total)" in host.err

    elsewhere = host.root / "elsewhere"
    shutil.copytree(host.root / "state", elsewhere / "state")
    (elsewhere / "backstay.toml").write_text("")
    other = ("--state-dir", elsewhere / "state", "--config", elsewhere / "backstay.toml")
    host.run("retention", "apply", host.root / "near", "--plan", plan, *rules, *other)
    said = host.nights(2, status=3)["maintenance"]
    assert said["deleted"] == 0
    assert said["waiting"][1]["why"] == "retained by the policy: daily 7 of 30, at least until 2022-07-03 00:00 UTC"
    assert host.findings() == {"points-disputed"}
    assert "Backup retention is failing for etcd" in host.subjects()


def test_in_a_shared_repository_each_cluster_is_swept_by_its_own_rules(host: Host, etcd: Etcd) -> None:
    host.edit("keep_daily = 3", "keep_daily = 30")
    with (host.root / "backstay.toml").open("a") as file:
        file.write('[tiers.short]\nschedule = "0 2 * * *"\nkeep_daily = 1\n')
        file.write(f'[clusters.lab]\nendpoints = ["{etcd.endpoint}"]\ntier = "short"\nrepositories = ["near"]\n')
    for _ in range(6):
        host.now += timedelta(days=1)
        host.run("backup", "near", "--cluster", "etcd")
        host.run("backup", "near", "--cluster", "lab")
    host.run("verify", "near", "--all", "--level", "coherent")
    rules = ("--keep", "1d:1d", "--all-within", "1d", "--allow", "many-points")
    plan = host.run("retention", "plan", "near", *rules)["hash"]
    host.run("retention", "apply", "near", "--plan", plan, *rules, status=9)
    assert "the retention rules in backstay.toml require (3 in total)" in host.err

    (host.root / "empty.toml").write_text("")
    host.run("retention", "apply", host.root / "near", "--plan", plan, *rules, "--config", host.root / "empty.toml")
    marked = {each["id"]: each["cluster"] for each in host.run("list", "near", "--expired")}
    swept = host.run("retention", "sweep", "near", "--grace", 0, "--allow-many")
    assert [marked[name] for name in swept["points"]] == ["lab"] * 3
    assert [marked[each["id"]] for each in swept["waiting"]] == ["etcd"] * 3
