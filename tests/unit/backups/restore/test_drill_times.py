"""The forecast of a recovery comes from a drill of a similar size."""

from dataclasses import replace
from pathlib import Path

import pytest

from backstay.backups.restore.drill_times import DrillTimes, recall_times, remember_times
from backstay.durable import LocalDisk

LARGE = DrillTimes(size=1 << 30, restore=8.0, start=2.0, compare=1.0)


def test_the_last_drill_of_a_similar_size_counts(tmp_path: Path) -> None:
    for times in (replace(LARGE, restore=99.0), LARGE, replace(LARGE, size=20_000)):
        remember_times(tmp_path, times, LocalDisk())
    assert (
        tmp_path / "drills/31.json"
    ).read_text() == '{"size": 1073741824, "restore": 8.0, "start": 2.0, "compare": 1.0}'
    assert recall_times(tmp_path, 900 << 20) == LARGE
    assert recall_times(tmp_path, 100 << 20) is None
    assert LARGE.scaled_to(2 << 30) == DrillTimes(size=2 << 30, restore=16.0, start=4.0, compare=2.0)


@pytest.mark.parametrize("text", ["", "[]", '{"size": 1}', '{"size": 0, "restore": 1, "start": 1, "compare": 1}'])
def test_a_damaged_file_is_ignored(tmp_path: Path, text: str) -> None:
    (tmp_path / "drills").mkdir()
    (tmp_path / "drills/31.json").write_text(text)
    assert recall_times(tmp_path, 1 << 30) is None
