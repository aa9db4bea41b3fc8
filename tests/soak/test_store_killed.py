"""Hundreds of kills of a store that writes, on one directory."""

from pathlib import Path

from tests.support.server.killed_store import kill_again_and_again


def test_no_acknowledged_write_is_lost_by_hundreds_of_kills(tmp_path: Path) -> None:
    kill_again_and_again(tmp_path / "data", kills=400, seed=2)
