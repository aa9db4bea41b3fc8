"""The variables that the units of systemd get from the shell, and those that their file lacks."""

from __future__ import annotations

from datetime import timedelta
from pathlib import PurePosixPath

from backstay.backups.deploy.deployment import Deployment
from backstay.backups.deploy.environment import environment_file, lacking, needed_variables

SHELL = {"BACKSTAY_SMTP_PASSWORD": "a", "BACKSTAY_ALERT": "b", "AWS_ACCESS_KEY_ID": "c", "HOME": "/root"}


def deployment(*schemes: str) -> Deployment:
    return Deployment("eu", "", 1, timedelta(hours=1), PurePosixPath("/var/lib/backstay"), credentials=schemes)


def test_units_get_the_variables_of_alerts() -> None:
    assert list(needed_variables(deployment(), SHELL)) == ["BACKSTAY_ALERT", "BACKSTAY_SMTP_PASSWORD"]


def test_a_variable_that_an_older_file_lacks_is_found() -> None:
    older = environment_file(needed_variables(deployment(), SHELL))
    assert lacking(older, needed_variables(deployment("s3"), SHELL)) == ["AWS_ACCESS_KEY_ID"]
    assert lacking(older, ["AWS_SESSION_TOKEN"]) == []
