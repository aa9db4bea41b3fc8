"""Whatever somebody signs who has stolen a key: no point goes that policy or a hold needs, none vanishes silently."""

from pathlib import Path

import pytest

from tests.model.forged_histories import HISTORIES, forged_history


@pytest.mark.parametrize("seed", range(HISTORIES))
def test_no_forged_commit_costs_a_point_that_is_needed(seed: int, tmp_path: Path) -> None:
    forged_history(seed, tmp_path)
