"""A path that cannot be examined is not a missing path."""

import errno
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from backstay.runtime import file_status

QUESTIONS = (file_status.exists, file_status.is_file, file_status.is_dir, file_status.is_symlink)


@pytest.mark.parametrize(
    ("name", "answers"),
    [
        ("file", (True, True, False, False)),
        ("directory", (True, False, True, False)),
        ("link", (True, True, False, True)),
        ("broken", (False, False, False, True)),
        ("loop", (False, False, False, True)),
        ("missing", (False, False, False, False)),
        ("file/below", (False, False, False, False)),
        ("null\0byte", (False, False, False, False)),
    ],
)
def test_each_kind_of_file_has_its_answers(tmp_path: Path, name: str, answers: tuple[bool, ...]) -> None:
    (tmp_path / "file").touch()
    (tmp_path / "directory").mkdir()
    for link, target in (("link", "file"), ("broken", "missing"), ("loop", "loop")):
        (tmp_path / link).symlink_to(target)
    assert tuple(question(tmp_path / name) for question in QUESTIONS) == answers


@pytest.mark.parametrize("question", QUESTIONS)
@pytest.mark.parametrize("number", [errno.EACCES, errno.EIO, errno.ESTALE, errno.ENOTCONN])
def test_an_error_is_not_a_missing_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, question: Callable[[Path], bool], number: int
) -> None:
    with monkeypatch.context() as patch, pytest.raises(OSError, match=os.strerror(number)):
        patch.setattr(os, "stat", failing(number))
        question(tmp_path / "db")


@pytest.mark.parametrize("call", ["stat", "listdir"])
def test_a_failing_disk_is_not_an_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, call: str) -> None:
    (tmp_path / "0.wal").touch()
    assert list(file_status.glob(tmp_path, "*.wal")) == [tmp_path / "0.wal"]
    assert not list(file_status.glob(tmp_path / "missing", "*.wal"))
    with monkeypatch.context() as patch, pytest.raises(OSError, match="Input/output error"):
        patch.setattr(os, call, failing(errno.EIO))
        file_status.glob(tmp_path, "*.wal")


@pytest.mark.parametrize("pattern", ["*/*/*.wal", "*/wal/*", "member/wal/*.wal", "**/*.wal"])
@pytest.mark.parametrize("damaged", ["member", "member/wal"])
def test_a_failing_subdirectory_is_not_empty(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, pattern: str, damaged: str
) -> None:
    log = tmp_path / "member/wal/0.wal"
    log.parent.mkdir(parents=True)
    log.touch()
    assert list(file_status.glob(tmp_path, pattern)) == [log]
    with monkeypatch.context() as patch, pytest.raises(OSError, match="Input/output error"):
        for call in ("listdir", "scandir"):
            patch.setattr(os, call, failing_in(tmp_path / damaged, getattr(os, call)))
        list(file_status.glob(tmp_path, pattern))


def failing_in(damaged: Path, call: Callable[[Path], object]) -> Callable[[Path], object]:
    def list_or_fail(directory: Path) -> object:
        if Path(directory) == damaged:
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        return call(directory)

    return list_or_fail


def failing(number: int) -> Callable[..., None]:
    def fail(*_: object, **__: object) -> None:
        raise OSError(number, os.strerror(number))

    return fail
