"""Advice has real values, and fits the command that printed it."""

import json
import shlex
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.cli.command_groups import load
from backstay.cli.command_table import TABLE
from backstay.cli.error_handler import describe
from backstay.errors.suggest import WITH_CONFIG, reads_state
from backstay.testing import Etcd
from tests.support.backups.sample_repository import small_history
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.commands.suggestion_check import Origin, faults_in
from tests.support.commands.typed_commands import commands_in
from tests.support.services.alert_servers import web_hook


class Host:
    """Backups into `near` and `far`, with a configuration and a state directory that only options name."""

    def __init__(self, directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
        self.directory, self._capsys = directory, capsys
        self.options = ("--config", str(directory / "my site.toml"), "--state-dir", str(directory / "state"))
        self.environment = {"HOME": str(directory), "BACKSTAY_HOST_ROOT": str(directory)}

    def configure(self, endpoint: str) -> None:
        places = ("--to", str(self.directory / "backups"), "--to", str(self.directory / "nas"))
        words = ("config", "init", self.options[1], *places, "--cluster", "shop", "--endpoints", endpoint)
        assert run(words, {**self.environment, "BACKSTAY_STATE_DIR": self.options[3]}) == 0

    def says(self, *words: str) -> str:
        self._capsys.readouterr()
        self.status = run((*words, *self.options), self.environment)
        return "".join(self._capsys.readouterr())


@pytest.fixture
def host(tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Host:
    monkeypatch.chdir(tmp_path)
    return Host(tmp_path, capsys)


@pytest.mark.slow
def test_before_the_first_backup_status_says_so_and_its_command_makes_one(host: Host) -> None:
    with Etcd() as etcd:
        host.configure(etcd.endpoint)
        said = host.says("status")
        assert "there is no backup yet" in said.splitlines()[0]
        _, *words = shlex.split(next(commands_in(said)))
        assert words == ["run", "--now", "--cluster", "shop", *host.options]
        run(words, host.environment)
    assert json.loads(host.says("status", "-o", "json", "-q"))[0]["last_point"]


@pytest.mark.extended
@pytest.mark.slow
def test_a_share_that_is_not_mounted_is_to_be_mounted_and_gets_no_new_repository(host: Host) -> None:
    alerts: list[object] = []
    with Etcd() as etcd, web_hook(alerts) as address:
        host.configure(etcd.endpoint)
        (host.directory / "nas").rename(host.directory / "unmounted")
        (host.directory / "nas").mkdir()
        host.environment["BACKSTAY_ALERT"] = address
        host.says("run", "--now")
        ways = (("status", "far"), ("status",), ("backup", "far"), ("list", "./nas"), ("keys", "far"))
        for said in (*(host.says(*words) for words in ways), str(alerts)):
            assert "mount the disk or network share" in " ".join(said.split())
            assert "backstay init" not in said


def test_a_restore_that_finds_damage_names_its_repository(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    cli = RepositoryCli(tmp_path, capsys)
    cli.found()
    cli.back_up(small_history())
    for file in filter(Path.is_file, (cli.place / "runs").rglob("*")):
        content = bytearray(file.read_bytes())
        content[len(content) // 2] ^= 1
        file.write_bytes(content)
    assert cli.run("restore", cli.place, "--to", tmp_path / "a.db") != 0
    assert f"`backstay verify {cli.place} --all`" in cli.err


def test_ctrl_c_does_not_speak_of_a_recovery_that_has_not_begun() -> None:
    assert describe(KeyboardInterrupt()).next_step == "run the command again"


@pytest.mark.parametrize(
    ("typed", "meant"),
    [("2am", "02:00"), ("12:30 AM", "00:30"), ("7pm", "19:00"), ("23", "23:00"), ("6h", "0 */6 * * *")],
)
def test_a_wrong_schedule_is_told_the_value_that_it_means(
    typed: str, meant: str, host: Host, capsys: pytest.CaptureFixture[str]
) -> None:
    words = ("config", "init", "--to", "backups", "--endpoints", "http://127.0.0.1:1", "--dry-run", "--schedule")
    assert run((*words, typed), host.environment) == 2
    next_step = capsys.readouterr().err.partition("next: ")[2]
    assert next_step.startswith((f'write "{meant}"', f'use "{meant}"'))
    run((*words, meant), host.environment)
    assert "not a valid schedule" not in capsys.readouterr().err


@pytest.mark.parametrize("command", ["start", "resume", "reset", "prove"])
def test_a_lab_can_be_named_by_its_number(command: str) -> None:
    (row,) = (row for row in TABLE if row.path == f"lab {command}")
    assert load(row).make_context(command, ["3"]).params["name"] == "quota"


def test_the_commands_that_repeat_config_and_state_dir_are_those_that_take_them() -> None:
    for row in (
        row for row in TABLE if row.path.split()[0] not in ("ctl", "serve")
    ):  # `serve` needs them only with --from
        names = {name for parameter in load(row).params for name in parameter.opts}
        has_state = reads_state(row.path)
        assert ("--state-dir" in names, "--config" in names) == (has_state, has_state or row.path in WITH_CONFIG), (
            row.path
        )


@pytest.mark.parametrize(
    ("text", "typed", "fault"),
    [
        ("run `backstay status --cluster`", "list a", "the parser refuses it"),
        ("NEXT:  ssh cp2 'sudo backstay doctor && sudo backstay recover --fix'", "doctor", "the parser refuses it"),
        ('{"next": "run `backstay repair REPO`"}', "restore near --to a.db", "REPO was known (near)"),
        ("`backstay run --now --cluster NAME`", "status", "--cluster NAME was known"),
        ("`backstay tag near SOME-ID x`", "list near", "put the real value in place of SOME-ID"),
        ("`backstay list near`", "show near --config a.toml", "it has lost --config"),
    ],
)
def test_the_check_of_all_tests_finds_a_bad_suggestion(text: str, typed: str, fault: str) -> None:
    (found,) = faults_in(text, Origin(tuple(typed.split()), is_child=True))
    assert fault in found


@pytest.mark.extended(after=3)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("variables", "start"),
    [
        ({}, "backstay"),
        ({"SUDO_USER": "op", "SUDO_COMMAND": "/usr/bin/backstay status", "LOGNAME": "root"}, "sudo backstay"),
        ({"SUDO_USER": "op", "SUDO_COMMAND": "/bin/bash"}, "backstay"),
        ({"SUDO_USER": "op", "SUDO_COMMAND": "/usr/bin/su -"}, "backstay"),
    ],
)
def test_a_command_begins_with_sudo_if_the_typed_one_did(host: Host, variables: dict[str, str], start: str) -> None:
    with Etcd() as etcd:
        host.configure(etcd.endpoint)
    host.environment |= variables
    assert f"run `{start} run --now --cluster shop --config" in host.says("status")


@pytest.mark.slow
def test_under_sudo_a_variable_becomes_an_option(host: Host, capsys: pytest.CaptureFixture[str]) -> None:
    with Etcd() as etcd:
        host.configure(etcd.endpoint)
    variables = {"SUDO_USER": "op", "BACKSTAY_CONFIG": host.options[1], "BACKSTAY_STATE_DIR": host.options[3]}
    run(["status"], {**host.environment, **variables})
    assert f"`sudo backstay run --now --cluster shop {shlex.join(host.options)}`" in capsys.readouterr().out


@pytest.mark.slow
def test_the_commands_of_an_alert_work_in_another_directory(host: Host) -> None:
    got: list[dict[str, str]] = []
    host.environment["BACKSTAY_STATE_DIR"] = host.options[3]
    with web_hook(got) as hook:
        with Etcd() as etcd:
            words = ("config", "init", "--to", "backups", "--endpoints", etcd.endpoint, "--alert", hook)
            assert run(words, host.environment) == 0
        assert run(["run", "--now"], {**host.environment, "SUDO_USER": "op"}) != 0
    text = got[-1]["text"]
    assert f"sudo backstay status --cluster etcd --config {host.directory}/backstay.toml" in text


@pytest.mark.slow
def test_the_set_up_and_status_say_if_nobody_would_be_told(host: Host, capsys: pytest.CaptureFixture[str]) -> None:
    with Etcd() as etcd:
        host.configure(etcd.endpoint)
        assert "alerting is not configured" in capsys.readouterr().out
        host.says("run", "--now")
    assert "alerting is not configured" in host.says("status")
    assert host.status == 0
    file = Path(host.options[1])
    file.write_text(f'alert = "/bin/true"\n{file.read_text()}')
    assert "alerting is not configured" not in host.says("status")
