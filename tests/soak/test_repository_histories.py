"""Thousands of random histories, backed up at random moments and given back; tests/model holds a sample of them in CI."""

from pathlib import Path

import pytest

from tests.support.backups.repository_histories import HISTORIES, check_history

MANY, TOGETHER = 5_000, 100


@pytest.mark.parametrize("first", range(HISTORIES, MANY, TOGETHER))
def test_every_backup_of_thousands_of_histories_is_restored(first: int, tmp_path: Path) -> None:
    for seed in range(first, first + TOGETHER):
        check_history(seed, tmp_path)
