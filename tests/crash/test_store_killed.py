"""Killed with -9 while it writes, a store has every write that it acknowledged, and goes on."""

from pathlib import Path

import pytest

from tests.support.server.killed_store import kill_again_and_again


@pytest.mark.extended(after=1)
@pytest.mark.usefixtures("implementation")
def test_no_acknowledged_write_is_lost_by_a_kill(tmp_path: Path) -> None:
    kill_again_and_again(tmp_path / "data", kills=5, seed=1)
