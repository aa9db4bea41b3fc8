"""`verify` accepts a data directory, and explains one that has no WAL."""

import shutil
from pathlib import Path

import pytest

from backstay import errors
from backstay.cli.app import run
from tests.support.samples import golden


def test_a_data_directory_is_verified_like_a_snapshot(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    data = golden.unpack("3.5.1/killed", tmp_path / "data")
    status = run(["snapshot", "verify", str(data)], {})
    expected = capsys.readouterr().out

    assert run(["verify", str(data)], {}) == status
    assert capsys.readouterr().out.split()[:3] == expected.split()[:3]


@pytest.mark.parametrize("command", ["verify", "keys"])
def test_a_missing_wal_is_named(command: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    data = golden.unpack("3.5.1/killed", tmp_path / "data")
    shutil.rmtree(data / "member/wal")

    assert run([command, str(data)], {}) == errors.DirectoryInconsistent.kind.exit_status
    message = " ".join(capsys.readouterr().err.split())
    assert "contains a database but no write-ahead log" in message
    assert "entry 0" not in message
    assert run([command, str(data / "member/snap/db")], {}) in (0, 3)
