"""`deploy systemd --start`: after two commands there is a backup in every place, and systemd makes the next ones."""

import json
import os
import subprocess
from pathlib import Path
from typing import Any

import pytest

from backstay.backups.agent.journal import RunJournal
from backstay.backups.deploy.deployment import Deployment
from backstay.backups.deploy.systemd_install import start
from backstay.cli.app import run
from backstay.durable import LocalDisk
from backstay.host import systemd
from backstay.repository.object_names import RUNS
from backstay.runtime.machine import SANDBOX_VARIABLE
from backstay.testing import Etcd
from tests.support.etcd.etcd_process import free_ports
from tests.support.hosts.unit_runner import UnitRunner


class Host:
    """A host with systemd, an etcd, and a configuration for two places."""

    def __init__(self, root: Path, etcd: Etcd, capsys: pytest.CaptureFixture[str]) -> None:
        self.root, self._capsys = root, capsys
        self.units = root / "etc/systemd/system"
        self.systemd = UnitRunner(self.units)
        self.environment = {
            "HOME": str(root),
            "PATH": os.defpath,
            "BACKSTAY_STATE_DIR": str(root / "state"),
            "BACKSTAY_HOST_ROOT": str(root),
            **etcd.environment,
        }
        self.run("config", "init", "--to", "near", "--to", "far")
        del self.environment["BACKSTAY_STATE_DIR"]  # the units read it in the configuration

    def printed(self) -> str:
        """What the last command printed, without JSON."""
        return "".join(self._capsys.readouterr())

    def run(self, *words: str, status: int = 0, **variables: str) -> Any:
        """One command; its JSON, or the error."""
        assert run([*words, "-o", "json"], {**self.environment, **variables}) == status
        printed = self._capsys.readouterr()
        return json.loads(printed.err.splitlines()[-1] if status else printed.out)


def make_unwritable(repository: Path) -> None:
    """Let every backup fail, even for root, because a file is in the place of the directory for its data."""
    (repository / RUNS).write_text("")


def skip_first_backup(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    """Pretend that the service has taken a backup, for tests that are only about the installed files."""
    monkeypatch.setattr(host.systemd, "start", lambda unit: None)
    monkeypatch.setattr("backstay.remote.deployment.start", lambda *given: start(*given[:-1], lambda: True))


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], etcd: Etcd) -> Host:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("sys.argv", ["backstay/__main__.py"])
    found = Host(tmp_path, etcd, capsys)
    monkeypatch.setattr(systemd, "running_systemd", lambda: found.systemd)
    return found


@pytest.mark.extended
@pytest.mark.slow
def test_it_makes_the_first_backup_and_starts_the_timer_and_a_changed_unit_is_not_replaced(host: Host) -> None:
    made = host.run("deploy", "systemd", "--start")
    assert made["output"][0].startswith("etcd: saved to 2 of 2 repositories")
    assert host.systemd.calls == ["daemon-reload", "start backstay-etcd.service", "enable backstay-etcd.timer"]
    assert [len(host.run("list", place)) for place in ("near", "far")] == [1, 1]
    assert run(["run", "--once", "--quiet"], host.environment) == 0
    assert not host.printed(), "in cron, every line becomes a mail"

    again = host.run("deploy", "systemd", "--start")
    assert (made["changed"], again["changed"], again["output"]) == (True, False, [])
    host.systemd.disable(["backstay-etcd.timer"])
    restarted = host.run("deploy", "systemd", "--start")  # takes a backup although none is due
    assert restarted["changed"]
    assert restarted["output"][0].startswith("etcd: saved to 2 of 2 repositories")

    host.run("deploy", "systemd", "--start", "--metrics-dir", str(host.root))
    assert (host.root / "backstay-etcd.prom").exists(), "a unit that nobody has edited is updated"
    assert not host.run("config", "init", "--to", "near", "--to", "far", BACKSTAY_STATE_DIR=str(host.root / "state"))[
        "written"
    ]
    host.run("config", "init", "--to", "near", status=9)
    assert not host.run("admit", "near", "--root-key", "recovery-near.txt")["changed"]

    (host.units / "backstay-etcd.timer").write_text("mine")
    refused = host.run("deploy", "systemd", "--start", status=9)
    assert refused["where"] == str(host.units / "backstay-etcd.timer")
    assert refused["next"].startswith("move these units to another directory")
    assert (host.units / "backstay-etcd.timer").read_text() == "mine"


@pytest.mark.extended
@pytest.mark.slow
def test_a_first_backup_that_fails_shows_its_cause_and_the_timer_tries_again(host: Host) -> None:
    for place in ("near", "far"):
        make_unwritable(host.root / place)
    for _ in range(2):  # an unchanged host must not hide the failure
        failed = host.run("deploy", "systemd", "--start", status=1)
        assert failed["code"] == "first-backup-failed"
        assert "saved to 0 of 2 repositories" in failed["why"]
        assert host.systemd.calls[-1] == "enable backstay-etcd.timer"


@pytest.mark.slow
def test_a_temporary_failure_that_systemd_counts_as_success_fails_the_deployment(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    start_unit = host.systemd.start

    def start_during_another_run(unit: str) -> None:
        with RunJournal(host.root / "state", "etcd", LocalDisk()).lock(waits=True):
            start_unit(unit)

    monkeypatch.setattr(host.systemd, "start", start_during_another_run)
    failed = host.run("deploy", "systemd", "--start", status=1)
    assert host.systemd.exit_status("backstay-etcd.service") == 75
    assert failed["code"] == "first-backup-failed"
    assert host.systemd.calls[-1] == "enable backstay-etcd.timer"


@pytest.mark.extended
@pytest.mark.slow
def test_a_first_backup_that_misses_one_repository_is_a_warning(host: Host) -> None:
    make_unwritable(host.root / "far")
    assert run(["deploy", "systemd", "--start"], host.environment) == 3
    printed = host.printed()
    assert "saved to 1 of 2 repositories" in printed
    assert "Backups are now scheduled by systemd" in printed
    assert "a backup was taken, but" in printed


def test_the_configuration_is_found_from_any_directory_and_another_one_is_not_replaced(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    link, file = host.root / "etc/backstay/backstay.toml", host.root / "backstay.toml"
    skip_first_backup(host, monkeypatch)
    host.run("deploy", "systemd", "--start", "--dry-run")
    assert not link.is_symlink()
    host.run("deploy", "systemd", "--start")
    with monkeypatch.context() as patch:
        patch.setenv(SANDBOX_VARIABLE, str(host.root))
        patch.chdir(host.units)
        assert host.run("list", "near") == []

    link.unlink()
    link.write_text("# of another cluster")
    assert run(["deploy", "systemd", "--start"], host.environment) == 0
    assert f"add `--config {file}`" in host.printed()
    assert link.read_text() == "# of another cluster"


@pytest.mark.parametrize(
    ("code", "status"), [("1", 3), ("2", None), ("0", None)], ids=["exited", "killed", "never-ran"]
)
def test_only_a_process_that_has_exited_has_an_exit_status(code: str, status: int | None, tmp_path: Path) -> None:
    """SIGQUIT has the number 3 too."""
    systemctl = tmp_path / "systemctl"
    systemctl.write_text(f"#!/bin/sh\necho ExecMainCode={code}; echo ExecMainStatus=3\n")
    systemctl.chmod(0o755)
    assert systemd.Systemd(systemctl).exit_status("backstay-etcd.service") == status


def test_the_units_get_the_keys_of_the_storage_from_the_shell_and_no_other_variable(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    """systemd ignores the first variable of a file with a byte-order mark."""
    configuration = host.root / "backstay.toml"
    unreachable = f"sftp://nas@127.0.0.1:{free_ports(1)[0]}/etcd"
    configuration.write_text(configuration.read_text().replace(str(host.root / "far"), unreachable))
    (host.root / ".ssh").mkdir()
    (host.root / ".ssh/known_hosts").touch()
    given = {"BACKSTAY_SFTP_PASSWORD": 'a"b$c', "AWS_SECRET_ACCESS_KEY": "of another program"}
    file = host.root / "etc/backstay/backstay-etcd.env"
    host.run("deploy", "systemd", "--start", "--dry-run", **given)
    assert not file.exists()
    skip_first_backup(host, monkeypatch)
    host.run("deploy", "systemd", "--start", **given)
    assert file.read_text() == 'BACKSTAY_SFTP_PASSWORD="a\\"b\\$c"\n'
    assert file.stat().st_mode & 0o777 == 0o600
    file.write_text("export BACKSTAY_SFTP_PASSWORD=secret\n")
    refused = host.run("deploy", "systemd", "--start", status=2)
    assert refused["where"] == f"{file}:1"
    assert "systemd ignores lines that begin with `export`" in refused["what"]
    file.write_text("BACKSTAY_SFTP_PASSWORD=secret\n", encoding="utf-8-sig")
    assert "byte-order mark" in host.run("deploy", "systemd", "--start", status=2)["what"]


def test_without_systemd_another_command_is_suggested(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(systemd, "running_systemd", lambda: None)
    refused = host.run("deploy", "systemd", "--start", status=7)
    assert "add this line: * * * * * /" in refused["next"]
    assert refused["next"].endswith(f"run --once --cluster etcd --config {host.root / 'backstay.toml'} --quiet")
    assert not host.units.exists()


def test_a_removal_names_the_metrics_and_the_plain_secrets_that_stay(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    skip_first_backup(host, monkeypatch)
    host.run("deploy", "systemd", "--start", "--metrics-dir", str(host.root))
    metrics = host.root / "backstay-etcd.prom"
    undo = host.root / "state/kube-restore/1.db"
    for file in (metrics, undo):
        file.parent.mkdir(exist_ok=True)
        file.touch()
    kept = host.run("deploy", "systemd", "--remove")["kept"]
    assert (kept["metrics"], kept["unencrypted"]) == ([str(metrics)], [str(undo.parent)])


def test_a_removal_stops_the_timers_and_keeps_edited_units_and_those_of_others(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    skip_first_backup(host, monkeypatch)
    installed = host.run("deploy", "systemd", "--start", "--identity", "/operator.key")["units"]
    for name in ("backstay-etcd.timer", "backstay-etcd-2.timer"):
        (host.units / name).write_text("mine")
    host.systemd.calls.clear()
    assert host.run("deploy", "systemd", "--remove", "--dry-run")["units"] == sorted(installed)
    assert not host.systemd.calls

    kept = host.run("deploy", "systemd", "--remove")["kept"]
    assert kept["repositories"] == [str(host.root / "near"), str(host.root / "far")]
    assert host.systemd.calls == ["disable backstay-etcd.timer backstay-etcd-maintain.timer", "daemon-reload"]
    assert [file.name for file in host.units.iterdir()] == ["backstay-etcd-2.timer"]
    assert (host.root / "state/removed-units/backstay-etcd.timer").read_text() == "mine"
    assert not host.run("deploy", "systemd", "--remove")["changed"]
    host.run("deploy", "systemd", "--start")


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize(
    ("result", "status", "is_told"), [("exit-code", 226, True), ("exit-code", 8, False), ("success", 0, False)]
)
def test_the_alert_unit_reports_only_what_the_run_could_not(
    host: Host, monkeypatch: pytest.MonkeyPatch, result: str, status: int, is_told: bool
) -> None:
    skip_first_backup(host, monkeypatch)
    host.run("deploy", "systemd", "--start")
    scripts = {
        "systemctl": f'case "$4 $5" in "Result backstay-etcd.service") echo {result};; ExecMainStatus*) echo {status};; esac',
        "alert": f"cat >{host.root}/told",
    }
    for name, line in scripts.items():
        (host.root / name).write_text(f"#!/bin/sh\n{line}\n")
        (host.root / name).chmod(0o755)
    command = [word.replace("$$", "$") for word in host.systemd.command("backstay-etcd-failed.service")]
    variables = {"PATH": f"{host.root}:{os.defpath}", "BACKSTAY_ALERT": str(host.root / "alert")}
    assert subprocess.run(command, env=host.environment | variables, check=False).returncode in (0, 3)
    assert (host.root / "told").exists() is is_told


@pytest.mark.extended
@pytest.mark.slow
def test_deploying_again_keeps_the_metrics_until_they_are_ended(host: Host) -> None:
    unit = host.units / "backstay-etcd.service"
    host.run("deploy", "systemd", "--start", "--metrics-dir", str(host.root))
    assert run(["deploy", "systemd", "--start"], host.environment) == 0
    assert "units will continue to use `--metrics-dir" in host.printed()
    assert "--metrics-file" in unit.read_text()
    host.run("deploy", "systemd", "--start", "--metrics-dir", "")
    assert "--metrics-file" not in unit.read_text()


@pytest.mark.extended
@pytest.mark.slow
def test_the_metrics_are_a_setting_of_the_configuration(host: Host) -> None:
    file, metrics = host.root / "backstay.toml", host.root / "metrics"
    metrics.mkdir()
    file.write_text(f'metrics_dir = "{metrics}"\n{file.read_text()}')
    host.run("deploy", "systemd", "--start")
    assert "backstay_last_success_timestamp_seconds" in (metrics / "backstay-etcd.prom").read_text()
    file.write_text(file.read_text().replace(str(metrics), "/srv/exporter"))
    assert run(["deploy", "systemd"], host.environment) == 0
    assert "ReadWritePaths=-/srv/exporter" in host.printed()


@pytest.mark.slow
def test_status_tells_of_a_slow_or_removed_timer_until_the_next_deployment(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    def status() -> str:
        run(["status"], host.environment)
        return host.printed()

    skip_first_backup(host, monkeypatch)
    host.run("run", "--now")
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(Deployment, "timer_minutes", 5)
        host.run("deploy", "systemd", "--start")
    assert "runs every 5 min instead of every 1 min" in status()
    host.run("deploy", "systemd", "--remove")
    assert "Next backup:  the timer on this host was removed" in status()
    assert host.run("status")[0]["next_run"] is None
    host.run("deploy", "systemd", "--start")
    assert "deploy systemd" not in status()
