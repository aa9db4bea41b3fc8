"""Several administrators recover one cluster at once. Their network is cut, and their commands are killed at any step."""

from pathlib import Path

import pytest

from tests.support.harness.sampling import few
from tests.support.incidents.elections import elect

RUNS = 4
"""So many runs follow each other on the same hosts."""


@pytest.mark.parametrize(
    "seeds", few([range(1, 2), *(range(first, first + RUNS) for first in range(2, 202, RUNS))], 1), ids=str
)
def test_one_cluster_is_left_and_has_every_acknowledged_write(seeds: range, tmp_path: Path) -> None:
    counts = elect(tmp_path, runs=len(seeds), seed=seeds.start)
    assert counts["runs"] == counts["founded"] + counts["nothing was lost"] == len(seeds)
