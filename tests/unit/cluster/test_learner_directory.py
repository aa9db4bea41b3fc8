"""The data directory of a joining member."""

from pathlib import Path

import pytest

from backstay.cluster.learner_directory import write_joining_directory
from backstay.durable import LocalDisk
from backstay.formats.data_directory import FIRST_SEGMENT
from backstay.text.values import ClusterId, MemberId


@pytest.mark.parametrize("log", [None, "data/member/wal", "data/member/log", "data/log", "data/a/b/log", "other/log"])
def test_the_log_is_written_wherever_etcd_expects_it(log: str | None, tmp_path: Path) -> None:
    directory = tmp_path / log if log else None
    write_joining_directory(tmp_path / "data", directory, MemberId(1), ClusterId(2), LocalDisk())
    assert list(tmp_path.rglob("*.wal")) == [(directory or tmp_path / "data/member/wal") / FIRST_SEGMENT]
    assert (tmp_path / "data/member/snap").is_dir()
