"""Thousands of random histories, backed up at random moments and given back; tests/model holds a sample of them in CI."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.repository_histories import HISTORIES, check_history

MANY = 5_000


@pytest.mark.soak
@pytest.mark.timeout(7200)
def test_every_backup_of_thousands_of_histories_is_restored(tmp_path: Path) -> None:
    for seed in range(HISTORIES, MANY):
        check_history(seed, tmp_path)
