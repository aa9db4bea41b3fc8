"""Whatever `list` shows, `restore` returns: random lives of an archive among backups, keys, copies, maintenance and clocks."""

from pathlib import Path

import pytest

from tests.model.archive_histories import Life
from tests.support.harness.sampling import few

STEPS = 30


@pytest.mark.parametrize("dated", [False, True], ids=["new", "begun by version 0.2"])
@pytest.mark.parametrize("first_seed", few(range(0, 300, 5), 1))
def test_every_listed_moment_is_restored_no_other_is_and_none_leaves_without_a_plan(
    first_seed: int, dated: bool, tmp_path: Path
) -> None:
    for seed in range(first_seed, first_seed + 5):
        life = Life(seed, tmp_path, dated=dated)
        for _ in range(STEPS):
            life.step()


def test_a_recalled_backup_offers_no_revision_whose_history_was_swept(tmp_path: Path) -> None:
    """This life fades, sweeps, expires and recalls a backup. `--at` then took a deleted revision, and restored no keys."""
    life = Life(278, tmp_path, dated=True)
    for _ in range(STEPS):
        life.step()
    assert any(point.may_lack_history for point in life.place.catalogue().points)
