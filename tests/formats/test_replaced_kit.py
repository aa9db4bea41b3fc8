"""The kit of every release's repository can be replaced."""

import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from tests.support.backups.sample_repository import small_history
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.samples.adopted_repository import GOLDEN_ARCHIVES, golden_host, restored_hashes
from tests.support.samples.released_program import ROOT

REPLACED = ROOT / "tests/data/repository/replaced-kit.tar.xz"
GOLDEN = [path for path in GOLDEN_ARCHIVES if path != REPLACED]


@pytest.mark.parametrize("archive", GOLDEN, ids=lambda path: path.name.removesuffix(".tar.xz"))
def test_every_backup_of_a_golden_repository_opens_with_the_new_kit(
    archive: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    cli = golden_host(archive, tmp_path, capsys)
    hashes = restored_hashes(cli, cli.place)
    verified = cli.run("verify", cli.place, "--all", "-i", cli.key, "--dry-run")
    cli.json(
        "recipient", "replace", cli.place, "--root-key", cli.kit, "-i", cli.key, "--keys", tmp_path / "new", "--yes"
    )
    cli.key = tmp_path / "new/recovery-kit.txt"
    assert restored_hashes(cli, cli.place) == hashes
    assert cli.run("verify", cli.place, "--all", "-i", cli.key, "--dry-run") == verified
    cli.back_up(small_history(), "--cluster", "today")


def test_the_golden_replacement_opens_only_with_the_new_keys(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    cli = RepositoryCli(tmp_path, capsys)
    with tarfile.open(REPLACED) as packed:
        packed.extractall(tmp_path)
    assert len(restored_hashes(cli, cli.place)) == 2
    assert [one["last_proven"] for one in cli.json("recipient", "list", cli.place)] == [None, None]
    cli.json("verify", cli.place, "--all", "--level", "rebuilt", "-i", cli.kit)
    assert cli.run("restore", cli.place, "--to", tmp_path / "a.db", "-i", tmp_path / "old-kit.txt") == 7
    assert cli.run("admit", cli.place, "--root-key", tmp_path / "old-kit.txt") == 7
    cli.json("admit", cli.place, "--root-key", cli.kit)
    reader = [
        sys.executable,
        "-I",
        ROOT / "tools/standalone_reader.py",
        cli.place,
        tmp_path / "b.db",
        "--identity",
        cli.kit,
    ]
    subprocess.run(reader, check=True, capture_output=True)
