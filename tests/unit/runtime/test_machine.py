"""The defaults of the real machine, and those of a sandbox."""

import os
from pathlib import Path

import pytest

from backstay.resolve.host_root import host_root
from backstay.runtime import machine
from backstay.runtime.child_processes import python_environment

HOME = {"HOME": "/mine"}
XDG = {**HOME, "XDG_CONFIG_HOME": "/settings", "XDG_STATE_HOME": "/state", "XDG_CACHE_HOME": "/cache"}


def personal_places(environment: dict[str, str]) -> list[str]:
    places = (machine.personal_configuration, machine.state_directory, machine.cache_directory)
    return [str(place(environment)) for place in places]


@pytest.mark.usefixtures("without_sandbox")
@pytest.mark.parametrize(
    ("user", "environment", "places"),
    [
        (1000, HOME, ["/mine/.config/backstay/backstay.toml", "/mine/.local/state/backstay", "/mine/.cache/backstay"]),
        (1000, XDG, ["/settings/backstay/backstay.toml", "/state/backstay", "/cache/backstay"]),
        (0, XDG, ["/settings/backstay/backstay.toml", "/var/lib/backstay", "/cache/backstay"]),
        (0, {}, ["None", "/var/lib/backstay", "None"]),
    ],
)
def test_a_user_has_the_places_of_xdg_and_root_shares_the_state_with_the_units(
    user: int, environment: dict[str, str], places: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: user)
    assert personal_places(environment) == places


@pytest.mark.usefixtures("without_sandbox")
def test_a_container_that_sees_its_host_keeps_its_own_configuration_and_state(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("BACKSTAY_HOST_ROOT", "/host")
    assert host_root(os.environ) == Path("/host")
    assert machine.system_configuration() == Path("/etc/backstay/backstay.toml")
    assert machine.system_state() == Path("/var/lib/backstay")


def test_no_default_lies_outside_of_a_sandbox(sandbox: Path) -> None:
    assert personal_places(XDG) == ["None", f"{sandbox}/var/lib/backstay", f"{sandbox}/var/cache/backstay"]
    assert machine.system_configuration() == sandbox / "etc/backstay/backstay.toml"
    assert {host_root({}), machine.home({}), machine.scratch_directory(), machine.shared_memory()} == {sandbox}
    assert machine.default_endpoint() is None


def test_a_child_of_backstay_stays_in_the_sandbox(sandbox: Path) -> None:
    assert python_environment()[machine.SANDBOX_VARIABLE] == str(sandbox)
