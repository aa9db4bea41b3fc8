"""Ten thousand random histories with a thief in them; what the usual run has time for is tests/model/test_forged_histories.py."""

from pathlib import Path

import pytest

from tests.model.forged_histories import HISTORIES, forged_history

TOGETHER = 100


@pytest.mark.parametrize("first", range(HISTORIES, HISTORIES + 10_000, TOGETHER))
def test_no_forged_commit_costs_a_point_that_is_needed(first: int, tmp_path: Path) -> None:
    for seed in range(first, first + TOGETHER):
        forged_history(seed, tmp_path)
