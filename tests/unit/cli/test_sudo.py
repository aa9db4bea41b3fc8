"""The next command of doctor works in the shell in which it is read."""

from __future__ import annotations

from pathlib import Path

import pytest

from backstay.cli.output import sudo
from backstay.cli.output.sudo import as_typed

COMMAND = "sudo backstay recover --from /b/backstay.db   # backstay says more"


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
