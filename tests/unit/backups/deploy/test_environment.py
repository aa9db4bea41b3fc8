"""The variables that the units of systemd get from the shell."""

from datetime import timedelta
from pathlib import Path, PurePosixPath

import pytest

from backstay.backups.deploy.deployment import Deployment
from backstay.backups.deploy.environment import needed_variables

SHELL = {"BACKSTAY_SMTP_PASSWORD": "a", "BACKSTAY_ALERT": "b", "AWS_ACCESS_KEY_ID": "c", "HOME": "/root"}


def deployment(*schemes: str) -> Deployment:
    return Deployment("eu", "", 1, timedelta(hours=1), PurePosixPath("/var/lib/backstay"), credentials=schemes)


def test_units_get_the_variables_of_alerts() -> None:
    assert list(needed_variables(deployment(), SHELL)) == ["BACKSTAY_ALERT", "BACKSTAY_SMTP_PASSWORD"]


def test_a_unit_gets_the_absolute_path_of_a_key_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("key").touch()
    shell = {"BACKSTAY_SFTP_KEY": "key", "BACKSTAY_SFTP_PASSWORD": "key"}
    assert needed_variables(deployment("sftp"), shell) == shell | {"BACKSTAY_SFTP_KEY": str(tmp_path / "key")}
