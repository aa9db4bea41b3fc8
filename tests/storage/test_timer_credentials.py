"""The key with which `config init` or `config add` has reached a bucket gets to the timer, although sudo drops all variables."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.host import systemd
from backstay.jobs.deploy.unit_variables import VariablesFile
from backstay.testing import Etcd
from tests.support.harness import peers
from tests.support.hosts.unit_runner import UnitRunner
from tests.support.services.blob_servers import S3Server


class Host:
    def __init__(self, root: Path, server: S3Server, etcd: Etcd, capsys: pytest.CaptureFixture[str]) -> None:
        self.variables = VariablesFile(root, "etcd").path
        self.bucket = server.location(root.name)
        self._capsys = capsys
        self._shell = {
            "BACKSTAY_HOST_ROOT": str(root),
            "BACKSTAY_STATE_DIR": str(root / "state"),
            "AWS_EC2_METADATA_DISABLED": "true",
            **etcd.environment,
        }

    def type(self, line: str, status: int = 0, **variables: str) -> str:
        found = run(line.split(), self._shell | variables)
        said = "".join(self._capsys.readouterr())
        assert found == status, said
        return said

    def save(self, text: str) -> None:
        self.variables.parent.mkdir(parents=True)
        self.variables.write_text(text)


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[S3Server]:
    with S3Server(peers.tool("versitygw"), tmp_path_factory.mktemp("s3")) as running:
        yield running


@pytest.fixture
def host(
    tmp_path: Path, server: S3Server, etcd: Etcd, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> Host:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("sys.argv", ["backstay/__main__.py"])
    monkeypatch.setattr(systemd, "running_systemd", lambda: UnitRunner(tmp_path / "etc/systemd/system"))
    return Host(tmp_path, server, etcd, capsys)


@pytest.mark.extended
def test_init_saves_the_key_and_a_second_bucket_needs_none(host: Host, server: S3Server) -> None:
    host.type(f"config init --to {host.bucket} --dry-run", **server.environment)
    assert not host.variables.exists()
    assert str(host.variables) in host.type(f"config init --to {host.bucket}", **server.environment)
    host.type(f"config add --to {server.location('second')}")
    assert "saved to 2 of 2" in host.type("deploy systemd --start")


def test_add_extends_the_file_before_the_timer_needs_it(host: Host, server: S3Server) -> None:
    host.save("BACKSTAY_SMTP_USER=ops\n")
    host.type("config init --to near")
    assert str(host.variables) in host.type(f"config add --to {host.bucket}", **server.environment)
    assert "saved to 2 of 2" in host.type("run --once")
    assert host.variables.read_text().startswith("BACKSTAY_SMTP_USER=ops\n")


@pytest.mark.extended
def test_a_bucket_that_refuses_the_saved_key_gets_its_own(host: Host, server: S3Server) -> None:
    saved = "AWS_ACCESS_KEY_ID=other\nAWS_SECRET_ACCESS_KEY=other\nAWS_EC2_METADATA_DISABLED=true\n"
    host.save(saved)
    host.type("config init --to near")
    assert "AWS_ACCESS_KEY_ID_FOR_FAR" in host.type(f"config add --to {host.bucket}", **server.environment)
    assert "saved to 2 of 2" in host.type("deploy systemd --start")
    assert host.variables.read_text().startswith(saved)


def test_a_trial_gives_its_key_to_no_real_backups_that_run_without_systemd(host: Host, server: S3Server) -> None:
    host.variables.parent.mkdir(parents=True)
    host.type(f"config init --to near {host.variables.with_name('backstay.toml')}")
    host.type(f"config init --to {host.bucket} trial.toml", **server.environment)
    assert not host.variables.exists()


@pytest.mark.extended
def test_without_root_the_next_command_passes_the_key_through_sudo(
    host: Host, server: S3Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(VariablesFile, "is_writable", False)
    said = host.type(f"config init --to {host.bucket}", **server.environment)
    ((names, line),) = re.findall(r"sudo --preserve-env=(\S+) backstay ([^#]*)", said)
    passed = {name: text for name, text in server.environment.items() if name in names.split(",")}
    assert "saved to 1 of 1" in host.type(line, **passed)
