"""The variables that the units of systemd get from the shell, and those that their file lacks."""

from __future__ import annotations

from datetime import timedelta
from pathlib import Path, PurePosixPath
from unittest.mock import Mock

from backstay.backups.deploy.deployment import Deployment
from backstay.backups.deploy.environment import environment_file, lacking, needed_variables, save_variables

SHELL = {"BACKSTAY_SMTP_PASSWORD": "a", "BACKSTAY_ALERT": "b", "AWS_ACCESS_KEY_ID": "c", "HOME": "/root"}


def deployment(*schemes: str) -> Deployment:
    return Deployment("eu", "", 1, timedelta(hours=1), PurePosixPath("/var/lib/backstay"), credentials=schemes)


def test_units_get_the_variables_of_alerts() -> None:
    assert list(needed_variables(deployment(), SHELL)) == ["BACKSTAY_ALERT", "BACKSTAY_SMTP_PASSWORD"]


def test_deploying_again_names_a_value_that_differs_and_keeps_the_file(tmp_path: Path) -> None:
    reporter = Mock()
    for key in ("first", "first", "second"):
        save_variables(deployment("s3"), {"AWS_ACCESS_KEY_ID": key}, tmp_path / "eu.env", reporter)
    (warning,) = reporter.warn.call_args_list
    assert "eu.env differ in AWS_ACCESS_KEY_ID" in warning.args[0]
    assert "first" in (tmp_path / "eu.env").read_text()


def test_a_variable_that_an_older_file_lacks_is_found() -> None:
    older = environment_file(needed_variables(deployment(), SHELL))
    assert lacking(older, needed_variables(deployment("s3"), SHELL)) == ["AWS_ACCESS_KEY_ID"]
    assert lacking(older, ["AWS_SESSION_TOKEN"]) == []
