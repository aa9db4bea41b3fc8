"""Helpers for running CLI commands against a temporary repository with its keys and a host state directory."""

import json
from pathlib import Path
from typing import Any

import pytest

from backstay.cli.app import run
from tests.support.backups.sample_repository import Cluster


def forget_daily_keys(state: Path) -> None:
    """Delete the daily encryption keys from a state directory, so that the host can no longer decrypt any backups. It
    normally keeps the key for the current day's backups.
    """
    for key in state.glob("*/epoch-*"):
        key.unlink()


def files_in(place: Path) -> dict[str, bytes]:
    """Return the contents of each file in a repository, indexed by relative path."""
    return {str(path.relative_to(place)): path.read_bytes() for path in place.rglob("*") if path.is_file()}


class RepositoryCli:
    """Runs CLI commands against a repository, keys and state directory located in `directory`."""

    def __init__(self, directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
        self.directory = directory
        self.place = directory / "place"
        self.place.mkdir()
        self.state = directory / "state"
        self.key, self.kit = directory / "operator.key", directory / "kit.txt"
        self._capsys = capsys

    def run(self, *arguments: object, **environment: str) -> int:
        status = run(
            [str(each) for each in arguments],
            {"BACKSTAY_STATE_DIR": str(self.state), "TMPDIR": str(self.directory), **environment},
        )
        captured = self._capsys.readouterr()
        self.out, self.err = captured.out, captured.err
        return int(status)

    def json(self, *arguments: object, **environment: str) -> Any:
        assert self.run(*arguments, "-o", "json", "--quiet", **environment) == 0, self.err
        return json.loads(self.out)

    def found(self) -> None:
        assert self.run("init", self.place, "--new-identity", self.key, "--recovery-kit", self.kit) == 0, self.err

    def upgrade_format(self) -> Any:
        return self.json("repair", self.place, "--upgrade-format", "--root-key", self.kit, "--yes")

    def back_up(self, cluster: Cluster, *options: object) -> Any:
        path = cluster.file(self.directory / f"{cluster.revision}.db")
        return self.json("backup", self.place, "--from", path, *options)
