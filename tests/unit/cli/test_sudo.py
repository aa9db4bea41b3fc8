"""The next command of doctor works in the shell in which it is read."""

from pathlib import Path

import pytest

from backstay.cli.output import sudo
from backstay.cli.output.sudo import as_typed
from backstay.errors.suggest import OWN, advice, on_host, suggest

COMMAND = suggest(OWN, "sudo backstay recover --from {}", "/b/backstay.db", note="backstay says more")


@pytest.fixture
def programs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Where sudo looks; empty."""
    monkeypatch.setattr(sudo, "SUDO_PATH", str(tmp_path))
    return tmp_path


def put(folder: Path, name: str) -> None:
    (folder / name).touch(mode=0o755)


def test_a_program_that_sudo_finds_keeps_its_name(programs: Path) -> None:
    put(programs, "backstay")
    assert as_typed(COMMAND, {}, started_as="/opt/tool/backstay", is_root=False) == COMMAND


def test_one_that_it_does_not_find_is_named_whole(programs: Path) -> None:
    said = as_typed(COMMAND, {}, started_as="/opt/my tool/backstay", is_root=False)
    assert said == "sudo '/opt/my tool/backstay' recover --from /b/backstay.db   # backstay says more"


def test_root_without_sudo_types_none(programs: Path) -> None:
    said = as_typed(COMMAND, {"PATH": str(programs)}, started_as="python", is_root=True)
    assert said == "backstay recover --from /b/backstay.db   # backstay says more"


def test_a_note_loses_its_sudo_too_but_a_value_and_another_host_keep_theirs(programs: Path) -> None:
    command = suggest(
        OWN, "sudo backstay recover --gone {}", "sudo backstay x", note=advice("then `sudo backstay doctor`")
    )
    said = as_typed(command, {}, started_as="python", is_root=True)
    assert said == "backstay recover --gone 'sudo backstay x'   # then `backstay doctor`"
    there = on_host("cp2", suggest(OWN, "sudo backstay doctor"))
    assert as_typed(there, {}, started_as="/opt/backstay", is_root=True) == "ssh cp2 sudo backstay doctor"
