"""`kill -9` at each step of the switch to format 2."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.backups.format_1 import creating_format_1
from tests.support.backups.sample_repository import small_history
from tests.support.commands.repository_cli import RepositoryCli, files_in

PROGRAM = Path(__file__).with_name("command_then_die.py")


@pytest.mark.extended
def test_a_killed_switch_loses_nothing_and_can_be_repeated(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """It takes some seconds, because each step needs a process."""
    (tmp_path / "host").mkdir()
    cli = RepositoryCli(tmp_path / "host", capsys)
    with creating_format_1():
        cli.found()
    cluster = small_history()
    cli.back_up(cluster)
    cluster.put(b"after", b"the kill")
    before = files_in(cli.place)
    subprocess.run(
        [sys.executable, PROGRAM, cli.directory, "repair", "./place", "--upgrade-format", "--root-key", "kit.txt"],
        check=True,
    )
    formats = set()
    for host in tmp_path.glob("killed-*"):
        cli.place = host / "place"
        cli.state = host / "state"
        assert before.items() <= files_in(cli.place).items()
        cli.back_up(cluster)
        formats.add(cli.upgrade_format()["from_format"])
        cli.json("verify", cli.place, "--all", "--level", "rebuilt", "-i", cli.key)
    assert formats == {1, 2}, "it was killed before and after its commit"
