"""Durable writes on a disk that takes less than it is given, or fails; and what they leave open, readable or unsynced."""

import errno
import gc
import os
import stat
import subprocess
import threading
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.durable import (
    Buffers,
    LocalDisk,
    durable_directory,
    durable_file,
    make_parents,
    rewrite,
    scratch_directory,
    temporary,
    unsupported_operations,
    write_durable,
    writeback,
)
from backstay.durable.writeback import Flushing
from backstay.errors import BackstayError


@pytest.mark.parametrize("most", [1, 3, 4, 7, 100])
def test_a_disk_that_takes_a_part_of_a_write_gets_the_rest(
    most: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    writev, pwrite = os.writev, os.pwrite
    monkeypatch.setattr(os, "writev", lambda to, buffers: writev(to, [b"".join(buffers)[:most]]))
    monkeypatch.setattr(os, "pwrite", lambda to, data, at: pwrite(to, bytes(data)[:most], at))
    with durable_file(LocalDisk(), tmp_path / "f") as file:
        file.write([b"abcd", b"", b"efg", memoryview(b"hijklmnop")])
        file.write_at(b"ABCDEFGH", 2)
    assert (tmp_path / "f").read_bytes() == b"abABCDEFGHklmnop"


def test_a_file_and_its_name_are_synced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    synced, fsync = [], os.fsync

    def noted(descriptor: int) -> None:
        synced.append(os.fstat(descriptor).st_ino)
        fsync(descriptor)

    monkeypatch.setattr(os, "fsync", noted)
    write_durable(LocalDisk(), tmp_path / "f", b"x")
    assert synced == [(tmp_path / "f").stat().st_ino, tmp_path.stat().st_ino]


def test_no_descriptor_stays_open(tmp_path: Path) -> None:
    def open_ones() -> int:
        return len(os.listdir("/dev/fd"))

    def act(number: int) -> None:
        os.close(temporary.hold_file(LocalDisk(), tmp_path, 0o600).descriptor)  # a leftover
        write_durable(LocalDisk(), tmp_path / f"f{number}", b"x")
        with durable_directory(LocalDisk(), tmp_path / f"d{number}") as directory:
            (directory / "x").touch()
        with scratch_directory(tmp_path):
            pass
        for refused in (durable_file, durable_directory):
            with pytest.raises(KeyError), refused(LocalDisk(), tmp_path / "x"):
                raise KeyError

    act(0)
    gc.collect()  # so that files which earlier tests have left open do not count
    before = open_ones()
    act(1)
    assert open_ones() <= before


def test_the_cleaner_of_a_plaintext_directory_survives_the_terminal_and_exits_with_the_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its process also removes the directory if this one is killed."""
    started, start = list[subprocess.Popen[bytes]](), subprocess.Popen

    def noted(*command: Any, **options: Any) -> subprocess.Popen[bytes]:
        started.append(start(*command, **options))
        return started[-1]

    monkeypatch.setattr(subprocess, "Popen", noted)
    with scratch_directory(tmp_path):
        assert not started, "there is nothing to protect"
    with scratch_directory(tmp_path, in_clear=True):
        (remover,) = started
        assert os.getsid(remover.pid) == remover.pid != os.getsid(0)
    assert remover.returncode is not None and not os.listdir(tmp_path)


def test_a_target_that_exists_is_refused_before_anything_is_written(tmp_path: Path) -> None:
    (tmp_path / "f").touch()
    begun = False
    with pytest.raises(BackstayError) as raised, durable_file(LocalDisk(), tmp_path / "f"):
        begun = True
    assert isinstance(raised.value, errors.TargetExists) and not begun


def test_a_disk_that_fails_to_give_a_file_its_name_is_an_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Only a file system without hard links gets another step in place of the link."""

    def link(source: object, target: object) -> None:
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    monkeypatch.setattr(os, "link", link)
    with pytest.raises(BackstayError) as raised:
        write_durable(LocalDisk(), tmp_path / "f", b"x")
    assert isinstance(raised.value, errors.InputOutput) and not os.listdir(tmp_path)


def test_a_directory_that_cannot_be_read_gets_the_file_and_a_warning(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    open_one, warnings = os.open, list[str]()

    def refused(path: Path, flags: int, *mode: int) -> int:
        if flags & os.O_DIRECTORY:
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES))
        return open_one(path, flags, *mode)

    unsupported_operations.report_to(warnings.append)
    monkeypatch.setattr(os, "open", refused)
    write_durable(LocalDisk(), tmp_path / "f", b"x")
    assert (tmp_path / "f").read_bytes() == b"x" and len(warnings) == 1


def test_each_new_parent_is_synced_and_open_to_others(tmp_path: Path) -> None:
    steps = list[tuple[str, str]]()

    class Noted(LocalDisk):
        def make_directory(self, path: Path, mode: int) -> None:
            steps.append(("make", path.name))
            super().make_directory(path, mode)

        def sync_directory(self, path: Path) -> None:
            steps.append(("sync", path.name))

    make_parents(Noted(), tmp_path / "a" / "b" / "target")
    assert steps == [("make", "a"), ("sync", tmp_path.name), ("make", "b"), ("sync", "a")]
    assert [stat.S_IMODE((tmp_path / each).stat().st_mode) for each in ("a", "a/b")] == [0o755, 0o755]


def test_a_file_that_is_rewritten_keeps_its_mode_and_owner(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path, owners = tmp_path / "new" / "f", list[tuple[int, int]]()
    rewrite(LocalDisk(), path, b"1")
    assert stat.S_IMODE(path.stat().st_mode) == 0o644
    mode = 0o4755 if os.geteuid() == 0 else 0o755  # a write by anybody else clears the setuid bit
    path.chmod(mode)
    stat_of, fields = Path.lstat, list(path.stat())
    fields[4:6] = 11, 12
    monkeypatch.setattr(Path, "lstat", lambda each: os.stat_result(fields) if each == path else stat_of(each))
    monkeypatch.setattr(os, "fchown", lambda _, *owner: owners.append(owner))
    rewrite(LocalDisk(), path, b"2")
    assert owners == [(11, 12)]
    monkeypatch.undo()
    assert (path.read_bytes(), stat.S_IMODE(path.stat().st_mode)) == (b"2", mode)


@pytest.mark.parametrize("length", [233, 234, 255])
def test_a_name_of_any_length_can_be_written(length: int, tmp_path: Path) -> None:
    write_durable(LocalDisk(), tmp_path / ("n" * length), b"x")
    assert os.listdir(tmp_path) == ["n" * length]


class File:
    """Notes what is done to it, and fails where it is told to."""

    def __init__(self, fails: Sequence[str] = (), before_write: Callable[[], object] = lambda: None) -> None:
        self.steps: list[str] = []
        self._fails, self._before_write = fails, before_write

    def write(self, buffers: Buffers) -> None:
        self._before_write()
        self._note(b"".join(buffers).decode())

    def sync(self) -> None:
        self._note("sync")

    def _note(self, step: str) -> None:
        self.steps.append(step)
        if step in self._fails:
            raise OSError(errno.EIO, step)


@pytest.mark.parametrize("fails", ["first", "last", "sync"])
def test_an_error_of_the_other_threads_reaches_the_caller(fails: str) -> None:
    file: Any = File([fails])
    with pytest.raises(OSError, match=fails), Flushing(file) as at_once:
        at_once.write([b"first"])
        at_once.write([b"last"])
        at_once.flush()


def test_an_error_of_the_last_write_reaches_the_caller() -> None:
    file: Any = File(["last"])
    with pytest.raises(OSError, match="last"), Flushing(file) as at_once:
        at_once.write([b"last"])


def test_a_large_file_is_flushed_each_time_that_enough_is_written(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(writeback, "_FLUSH_BYTES", 10)
    file: Any = File()
    with Flushing(file) as at_once:
        for size in (5, 4, 1, 9):
            at_once.write([b"x" * size])
        at_once.written(0)
    assert file.steps.count("sync") == 1
    with Flushing(file) as at_once:
        at_once.written(10)
    assert file.steps.count("sync") == 2


def test_a_flush_includes_writes_in_progress() -> None:
    is_synced = threading.Event()
    file: Any = File(before_write=lambda: is_synced.wait(0.05))  # a flush that does not wait is first
    sync = file.sync
    file.sync = lambda: (sync(), is_synced.set())
    with Flushing(file) as at_once:
        at_once.write([b"data"])
        at_once.flush()
    assert file.steps == ["data", "sync"]
