"""Many more and longer histories of backups, marks, merges and sweeps than the usual run has time for."""

import random
from pathlib import Path

import pytest

from tests.support.backups.maintained_histories import HISTORIES, maintained_history


@pytest.mark.parametrize("seed", range(HISTORIES, HISTORIES + 300))
def test_every_kept_backup_restores_the_clusters_state(seed: int, tmp_path: Path) -> None:
    maintained_history(seed, tmp_path, random.Random(seed).randrange(10, 40))
