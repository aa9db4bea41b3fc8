"""`backstay copy`: what a copy may be behind, and that it restores."""

from pathlib import Path

import pytest

from tests.support.backups.sample_repository import Cluster
from tests.support.commands.repository_cli import RepositoryCli


def test_a_copy_is_made_kept_up_and_read_like_the_repository(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    cli, cluster = RepositoryCli(tmp_path, capsys), Cluster()
    cli.found()
    cluster.put(b"a", b"1")
    cli.back_up(cluster)
    target = tmp_path / "copy"
    target.mkdir()
    assert cli.json("copy", cli.place, target, "--dry-run")["changed"] is False
    assert not any(target.iterdir())
    assert cli.json("copy", cli.place, target)["new_points"] == 1
    assert cli.json("copy", cli.place, target)["objects"] == 0
    restored = tmp_path / "restored.db"
    assert cli.json("restore", target, "--to", restored, "-i", cli.kit)["revision"] == 2
    cluster.put(b"a", b"2")
    cli.back_up(cluster)
    # The copy is behind what this host has seen of the repository, and that is no attack on the copy.
    assert [each["sequence"] for each in cli.json("list", target)] == [1]
    assert cli.json("copy", cli.place, target)["new_points"] == 1
