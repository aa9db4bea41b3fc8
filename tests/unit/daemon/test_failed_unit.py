"""The alert about a failed unit says why, and the unit needs no room to start."""

import pytest

from backstay.daemon.failed_unit import UnitResult, last_error
from tools.release.units import template_units

START = "systemd[1]: Starting backstay-etcd.service - backstay: a backup of etcd..."
NO_ROOM = "Failed to set up mount namespacing: /run/systemd/unit-root/dev: No space left on device"
GIVEN_UP = "systemd[1]: Failed to start backstay-etcd.service - backstay: a backup of etcd."


def test_the_error_is_that_of_the_last_run() -> None:
    failed = [START, f"(backstay)[7]: backstay-etcd.service: {NO_ROOM}", GIVEN_UP]
    assert last_error(failed) == NO_ROOM
    assert last_error([*failed, START, GIVEN_UP]) == ""


@pytest.mark.parametrize(
    ("result", "status", "words"),
    [
        ("exit-code", "226", "could not set up the unit's sandbox"),
        ("oom-kill", "9", "killed by the OOM killer"),
        ("timeout", "15", "timed out"),
    ],
)
def test_a_result_of_systemd_is_put_into_words(result: str, status: str, words: str) -> None:
    assert words in str(UnitResult(result, status))


def test_the_sandbox_of_the_unit_creates_nothing_in_tmp() -> None:
    settings = [line.partition("=")[0] for line in template_units()["backstay@.service"].splitlines()]
    assert {"PrivateDevices", "PrivateTmp"}.isdisjoint(settings)
    assert "DevicePolicy" in settings
