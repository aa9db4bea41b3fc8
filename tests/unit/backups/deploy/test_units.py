"""The units: what systemd itself says of them, and what must stay true."""

import configparser
import shutil
import subprocess
import sys
from pathlib import Path, PurePosixPath
from typing import Any

import pytest

from backstay.backups.deploy.systemd import UNIT_ENDINGS, quoted, systemd_units
from tests.support.harness.peers import NOT_FOUND
from tests.unit.backups.deploy.sample_deployment import deployment

CONFIGURATION = PurePosixPath("/etc/backstay/backstay.toml")


def units(*, program: str = "/opt/backstay/bin/python", **changes: Any) -> dict[str, str]:
    identity = PurePosixPath("/etc/backstay/operator.key")
    return systemd_units(
        deployment(**changes), [program, "-m", "backstay"], configuration=CONFIGURATION, identity=identity
    )


def parsed(text: str) -> configparser.RawConfigParser:
    parser = configparser.RawConfigParser(strict=False, delimiters="=", comment_prefixes="#")
    parser.optionxform = str  # type: ignore[assignment,method-assign]
    parser.read_string(text.replace("\\\n", " "))
    return parser


@pytest.mark.parametrize("has_archive", [False, True])
def test_systemd_accepts_the_units(tmp_path: Path, has_archive: bool) -> None:
    program = shutil.which("systemd-analyze")
    if program is None:
        pytest.skip(f"{NOT_FOUND}systemd-analyze is not on this machine")
    for name, text in units(program=sys.executable, has_archive=has_archive).items():
        (tmp_path / name).write_text(text)
    files = [tmp_path / name for name in units(has_archive=has_archive)]
    done = subprocess.run([program, "verify", "--man=no", *files], capture_output=True, text=True, check=False)
    own = [line for line in done.stderr.splitlines() if str(tmp_path) in line or "backstay" in line]
    assert not own, done.stderr


def test_the_archive_is_started_again_whenever_it_ends() -> None:
    unit = parsed(units(has_archive=True)["backstay-payments-fra-archive.service"])
    assert unit["Service"]["Restart"] == "always"
    assert unit["Service"]["ExecStart"].split()[3:6] == ["archive", "--cluster", "payments-fra"]
    assert unit["Install"]["WantedBy"] == "multi-user.target"


def test_the_agent_has_no_identity_and_the_maintainer_has() -> None:
    found = units()
    assert sorted(found) == [
        "backstay-payments-fra-failed.service",
        "backstay-payments-fra-maintain-failed.service",
        "backstay-payments-fra-maintain.service",
        "backstay-payments-fra-maintain.timer",
        "backstay-payments-fra.service",
        "backstay-payments-fra.timer",
    ]
    assert "--identity" not in found["backstay-payments-fra.service"]
    assert "--identity" in found["backstay-payments-fra-maintain.service"]


def test_the_agent_cannot_read_the_keys_of_the_maintainer() -> None:
    found = units(state=PurePosixPath("/var/lib/backstay"))
    agent, maintainer = (found[f"backstay-payments-fra{end}.service"] for end in ("", "-maintain"))
    hidden = [line.partition("=")[2] for line in agent.splitlines() if line.startswith("InaccessiblePaths=")]
    assert hidden == ["-/etc/backstay/operator.key", "-/var/lib/backstay/maintainer"]
    assert "InaccessiblePaths" not in maintainer
    assert "backstay admit REPO --maintainer --root-key KIT --state-dir /var/lib/backstay" in maintainer


def test_a_failed_run_is_a_failed_unit() -> None:
    service = parsed(units()["backstay-payments-fra.service"])["Service"]
    assert service["Type"] == "oneshot"
    assert service["SuccessExitStatus"] == "75"
    assert service["TimeoutStartSec"] == "900"
    assert not service["ExecStart"].startswith("-")


def test_nothing_but_state_copies_and_scratch_is_writable() -> None:
    text = units()["backstay-payments-fra.service"]
    writable = [line.split("=")[1] for line in text.splitlines() if line.startswith("ReadWritePaths=")]
    assert writable == ["-/srv/backups", "-/tmp", "-/var/lib/node_exporter", "-/var/tmp"]
    assert "StateDirectory=backstay" in text
    assert "Wants=srv.mount srv-backups.mount\nAfter=srv.mount srv-backups.mount" in text
    assert "ProtectSystem=strict" in text
    elsewhere = units(state=PurePosixPath("/srv/state"))["backstay-payments-fra.service"]
    assert "ReadWritePaths=-/srv/state" in elsewhere


def test_words_with_everything_in_them_stay_one_word() -> None:
    assert quoted("50% $HOME") == '"50%% $$HOME"'
    assert quoted("") == '""'


def test_a_service_shares_the_scratch_directories_of_the_host_and_is_killed_before_etcd() -> None:
    text = units(scratch=PurePosixPath("/data/scratch"))["backstay-payments-fra.service"]
    writable = {line.partition("=")[2] for line in text.splitlines() if line.startswith("ReadWritePaths=")}
    assert {"-/tmp", "-/var/tmp", "-/data/scratch"} <= writable and "PrivateTmp" not in text
    assert parsed(text)["Service"]["OOMScoreAdjust"] == "1000"
    assert parsed(text)["Service"]["OOMPolicy"] == "continue"


def test_every_service_reads_the_variables_that_start_has_written() -> None:
    units = systemd_units(
        deployment(has_archive=True),
        ["/usr/bin/backstay"],
        configuration=PurePosixPath("/etc/b.toml"),
        identity=PurePosixPath("/k"),
    )
    services = [text for name, text in units.items() if name.endswith(".service")]
    assert len(services) == 5
    assert all("EnvironmentFile=-/etc/backstay/backstay-payments-fra.env\n" in text for text in services)


def test_a_removal_looks_for_every_unit() -> None:
    assert set(units(has_archive=True)) == {f"backstay-payments-fra{ending}" for ending in UNIT_ENDINGS}
