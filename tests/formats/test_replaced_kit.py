"""The kit of every release's repository can be replaced, and the earlier releases then ask for an upgrade."""

from __future__ import annotations

import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from tests.support.backups.sample_repository import small_history
from tests.support.commands.repository_cli import RepositoryCli, files_in, forget_daily_keys
from tests.support.samples.adopted_repository import golden_host, restored_hashes
from tests.support.samples.released_program import RELEASES, ROOT, ReleasedProgram

REPLACED = ROOT / "tests/data/repository/replaced-kit.tar.xz"
GOLDEN = sorted(
    path
    for folder in ("repository", "hosts")
    for path in (ROOT / "tests/data" / folder).glob("*.tar.xz")
    if path != REPLACED
)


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


@pytest.mark.parametrize("release", [RELEASES[0], RELEASES[-1]])
def test_an_earlier_release_works_with_other_new_keys_and_asks_for_an_upgrade_after_a_new_kit(
    release: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "host").mkdir()
    cli = RepositoryCli(tmp_path / "host", capsys)
    snapshot = small_history().file(tmp_path / "a.db")
    with ReleasedProgram(release, tmp_path, {"BACKSTAY_STATE_DIR": str(cli.state)}) as old:
        old("init", cli.place, "--new-identity", cli.key, "--recovery-kit", cli.kit)
        old("backup", cli.place, "--from", snapshot)
        replace = ("recipient", "replace", cli.place, "--root-key", cli.kit, "--yes")
        cli.json(*replace, "operator", "--keys", tmp_path / "first")
        old("backup", cli.place, "--from", snapshot)
        old("restore", cli.place, "--to", tmp_path / "b.db", "--identity", tmp_path / "first/operator.key")

        cli.json(*replace, "--keys", tmp_path / "second")
        before = files_in(cli.place)
        old("backup", cli.place, "--from", snapshot, status=1)
        assert "repository-newer" in old.err
        assert files_in(cli.place) == before
    forget_daily_keys(cli.state)
    cli.key = tmp_path / "second/recovery-kit.txt"
    assert len(restored_hashes(cli, cli.place)) == 2
