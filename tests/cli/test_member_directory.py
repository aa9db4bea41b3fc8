"""A member's directory, named at any of its levels: nobody gets the database without its log unawares."""

from pathlib import Path

import pytest

from backstay.cli.app import run
from tests.support.samples import golden


@pytest.fixture
def member(tmp_path: Path) -> Path:
    """Of an etcd that was killed: four of its 27 keys are in the log alone."""
    return golden.unpack("3.5.1/killed", tmp_path / "etcd") / "member"


@pytest.mark.parametrize("level", ["..", ".", "snap"])
def test_a_directory_of_any_level_is_read_with_its_log(
    level: str, member: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["keys", str(member / level), "--count"], {}) == 0
    said = capsys.readouterr()
    assert (said.out, said.err) == ("27\n", "")


def test_the_database_alone_says_where_its_log_is(member: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["keys", str(member / "snap/db"), "--count"], {}) == 0
    said = capsys.readouterr()
    assert said.out == "23\n"
    assert f"to include them, specify the data directory `{member.parent}`" in said.err


def test_doctor_finds_nothing_missing_in_a_sound_member(member: Path, capsys: pytest.CaptureFixture[str]) -> None:
    run(["doctor", "--data-dir", str(member)], {})
    assert "directory-no-member" not in capsys.readouterr().out
