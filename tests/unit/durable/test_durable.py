"""Durable writes: complete under the final name or not there at all, never over something, whatever step fails."""

import errno
import os
import resource
import stat
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.durable import (
    Buffers,
    Disk,
    LocalDisk,
    durable_directory,
    durable_file,
    target_error,
    unsupported_operations,
    write_durable,
)
from backstay.durable.atomic_write import make_parents
from backstay.durable.free_space import require_room
from backstay.durable.writeback import Flushing
from backstay.errors import BackstayError, ErrorKind


class FailingDisk(LocalDisk):
    """Fails at the nth durable step, and remembers all of them."""

    def __init__(self, fail_at: int = 0, problem: int = errno.EIO) -> None:
        self.steps: list[str] = []
        self._fail_at = fail_at
        self._problem = problem

    def _step(self, name: str) -> None:
        self.steps.append(name)
        if len(self.steps) == self._fail_at:
            raise OSError(self._problem, os.strerror(self._problem))

    def create(self, path: Path, mode: int) -> int:
        self._step("create")
        return super().create(path, mode)

    def write(self, descriptor: int, buffers: Buffers) -> None:
        self._step("write")
        super().write(descriptor, buffers)

    def write_at(self, descriptor: int, data: bytes, offset: int) -> None:
        self._step("write_at")
        super().write_at(descriptor, data, offset)

    def sync(self, descriptor: int) -> None:
        self._step("sync")
        super().sync(descriptor)

    def make_directory(self, path: Path, mode: int) -> None:
        self._step("make_directory")
        super().make_directory(path, mode)

    def publish(self, temporary: Path, final: Path) -> None:
        self._step("publish")
        super().publish(temporary, final)

    def sync_directory(self, path: Path) -> None:
        self._step("sync_directory")
        super().sync_directory(path)


def write_sample(disk: Disk, final: Path) -> None:
    with durable_file(disk, final) as file:
        file.write([b"meta", b"data"])
        file.sync()
        file.write_at(b"META", 0)


def fill_sample(disk: Disk, final: Path) -> None:
    with durable_directory(disk, final) as directory:
        write_durable(disk, directory / "db", b"data")


FILE_STEPS = ["create", "write", "sync", "write_at", "sync", "publish", "sync_directory"]
DIRECTORY_STEPS = [
    "make_directory", "create", "write", "sync", "publish", "sync_directory", "sync_directory", "publish", "sync_directory",
]  # fmt: skip


@contextmanager
def refused(kind: ErrorKind) -> Iterator[None]:
    with pytest.raises(BackstayError) as caught:
        yield
    assert caught.value.kind is kind


def test_a_file_appears_whole_private_and_in_this_order_of_steps(tmp_path: Path) -> None:
    disk = FailingDisk()
    final = tmp_path / "snapshot.db"
    write_sample(disk, final)
    assert final.read_bytes() == b"METAdata"
    assert stat.S_IMODE(final.stat().st_mode) == 0o600
    assert os.listdir(tmp_path) == ["snapshot.db"]
    assert disk.steps == FILE_STEPS


def test_a_directory_appears_whole_and_in_this_order_of_steps(tmp_path: Path) -> None:
    disk = FailingDisk()
    final = tmp_path / "etcd"
    fill_sample(disk, final)
    assert (final / "db").read_bytes() == b"data"
    assert stat.S_IMODE(final.stat().st_mode) == 0o700
    assert os.listdir(tmp_path) == ["etcd"]
    assert disk.steps == DIRECTORY_STEPS


@pytest.mark.parametrize("umask", [0o000, 0o077, 0o777])
def test_the_umask_changes_no_mode(tmp_path: Path, umask: int) -> None:
    before = os.umask(umask)
    try:
        with durable_directory(LocalDisk(), tmp_path / "d", mode=0o750) as directory:
            write_durable(LocalDisk(), directory / "f", b"x", mode=0o640)
    finally:
        os.umask(before)
    assert stat.S_IMODE((tmp_path / "d").stat().st_mode) == 0o750
    assert stat.S_IMODE((tmp_path / "d" / "f").stat().st_mode) == 0o640


@pytest.mark.parametrize("step", range(1, len(FILE_STEPS)))
def test_a_failure_before_a_file_is_complete_leaves_nothing(tmp_path: Path, step: int) -> None:
    with refused(errors.InputOutput.kind):
        write_sample(FailingDisk(step), tmp_path / "f")
    assert os.listdir(tmp_path) == []


@pytest.mark.parametrize("step", range(1, len(DIRECTORY_STEPS)))
def test_a_failure_before_a_directory_is_complete_leaves_nothing(tmp_path: Path, step: int) -> None:
    with refused(errors.InputOutput.kind):
        fill_sample(FailingDisk(step), tmp_path / "d")
    assert os.listdir(tmp_path) == []


@pytest.mark.parametrize("act", [write_sample, fill_sample])
def test_a_failure_after_publishing_is_reported_and_the_target_is_complete(
    tmp_path: Path, act: Callable[[Disk, Path], None]
) -> None:
    last = len(FILE_STEPS if act is write_sample else DIRECTORY_STEPS)
    with refused(errors.InputOutput.kind):
        act(FailingDisk(last), tmp_path / "x")
    assert os.listdir(tmp_path) == ["x"]
    assert (tmp_path / "x" if act is write_sample else tmp_path / "x" / "db").read_bytes() in (b"METAdata", b"data")


@pytest.mark.parametrize(
    ("number", "kind"),
    [
        (errno.ENOSPC, errors.TargetFull.kind),
        (errno.EDQUOT, errors.TargetFull.kind),
        (errno.EACCES, errors.TargetUnwritable.kind),
        (errno.EROFS, errors.TargetUnwritable.kind),
        (errno.ENOENT, errors.TargetUnwritable.kind),
        (errno.EEXIST, errors.TargetExists.kind),
        (errno.ENOTEMPTY, errors.TargetExists.kind),
        (errno.EIO, errors.InputOutput.kind),
    ],
)
def test_os_errors_map_to_declared_errors(tmp_path: Path, number: int, kind: ErrorKind) -> None:
    assert target_error(OSError(number, os.strerror(number)), tmp_path).kind is kind
    with refused(kind):
        write_sample(FailingDisk(2, number), tmp_path / "f")
    assert os.listdir(tmp_path) == []


def test_an_exception_of_the_caller_passes_and_leaves_nothing(tmp_path: Path) -> None:
    for act in (durable_file, durable_directory):
        with pytest.raises(KeyboardInterrupt), act(LocalDisk(), tmp_path / "x"):
            raise KeyboardInterrupt
    assert os.listdir(tmp_path) == []


@pytest.mark.parametrize("kind", ["file", "directory", "broken link"])
def test_a_file_never_overwrites_an_existing_one(tmp_path: Path, kind: str) -> None:
    final = tmp_path / "f"
    occupy(final, kind)
    with refused(errors.TargetExists.kind):
        write_durable(LocalDisk(), final, b"new")
    assert os.listdir(tmp_path) == ["f"]


def test_a_file_that_appears_meanwhile_is_not_written_over(tmp_path: Path) -> None:
    final = tmp_path / "f"
    with refused(errors.TargetExists.kind), durable_file(LocalDisk(), final) as file:
        file.write([b"ours"])
        final.write_bytes(b"theirs")
    assert final.read_bytes() == b"theirs"
    assert os.listdir(tmp_path) == ["f"]


@pytest.mark.parametrize("kind", ["file", "full directory", "broken link", "link to an empty directory"])
def test_a_directory_never_replaces_an_existing_one(tmp_path: Path, kind: str) -> None:
    final = tmp_path / "d"
    occupy(final, kind)
    before = sorted(os.listdir(tmp_path))
    with refused(errors.TargetExists.kind):
        fill_sample(LocalDisk(), final)
    assert sorted(os.listdir(tmp_path)) == before


def test_an_empty_directory_is_taken(tmp_path: Path) -> None:
    (tmp_path / "d").mkdir()
    fill_sample(LocalDisk(), tmp_path / "d")
    assert os.listdir(tmp_path / "d") == ["db"]


def test_a_directory_that_fills_meanwhile_is_not_replaced(tmp_path: Path) -> None:
    final = tmp_path / "d"
    final.mkdir()
    with refused(errors.TargetExists.kind), durable_directory(LocalDisk(), final) as directory:
        write_durable(LocalDisk(), directory / "db", b"ours")
        (final / "theirs").write_bytes(b"")
    assert os.listdir(final) == ["theirs"]
    assert os.listdir(tmp_path) == ["d"]


def test_a_missing_parent_is_named(tmp_path: Path) -> None:
    with pytest.raises(BackstayError) as caught:
        write_durable(LocalDisk(), tmp_path / "absent" / "f", b"x")
    assert isinstance(caught.value, errors.TargetUnwritable)
    assert caught.value.where == str(tmp_path / "absent")
    assert "mkdir -p" in caught.value.next_step


def test_more_pieces_than_one_system_call_takes(tmp_path: Path) -> None:
    pieces = [b"%06d" % n for n in range(5000)]
    pieces += [b"".join(pieces) * 12, b"behind it"]
    with durable_file(LocalDisk(), tmp_path / "f") as file:
        file.write([*pieces, b"", memoryview(b"end")])
        assert file.size == 390_012
    assert (tmp_path / "f").read_bytes() == b"".join(pieces) + b"end"


def test_a_file_system_without_hard_links(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def no_links(source: Path, target: Path) -> None:
        raise OSError(errno.EPERM, os.strerror(errno.EPERM))

    monkeypatch.setattr(os, "link", no_links)
    write_durable(LocalDisk(), tmp_path / "f", b"new")
    assert os.listdir(tmp_path) == ["f"]
    with refused(errors.TargetExists.kind), durable_file(LocalDisk(), tmp_path / "g") as file:
        file.write([b"ours"])
        (tmp_path / "g").write_bytes(b"theirs")
    assert (tmp_path / "g").read_bytes() == b"theirs"


def occupy(path: Path, kind: str) -> None:
    match kind:
        case "file":
            path.write_bytes(b"old")
        case "directory":
            path.mkdir()
        case "full directory":
            path.mkdir()
            (path / "old").write_bytes(b"")
        case "broken link":
            path.symlink_to(path.parent / "nowhere")
        case "link to an empty directory":
            path.with_name("empty").mkdir()
            path.symlink_to(path.with_name("empty"))


def test_the_space_check_accepts_an_exact_fit_and_refuses_one_more_byte(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(resource, "getrlimit", lambda _: (1000, 5000))  # the soft limit counts
    assert require_room(tmp_path, 2000, "it", largest_file_bytes=1000, count_free=lambda _: 2000) == 2000
    for needed, largest in ((2001, 1000), (2000, 1001)):
        with pytest.raises(BackstayError) as raised:
            require_room(tmp_path, needed, "it", largest_file_bytes=largest, count_free=lambda _: 2000)
        assert isinstance(raised.value, errors.TargetFull)


def test_parents_that_cannot_be_made_are_a_declared_error(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(BackstayError) as raised:
        make_parents(LocalDisk(), tmp_path / "file" / "folder" / "target")
    assert isinstance(raised.value, errors.TargetUnwritable)


def test_a_write_beside_the_caller_has_ended_when_the_file_is_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    """Also after an error: the descriptor may belong to another file by then."""
    begun, may_end, ended = threading.Event(), threading.Event(), threading.Event()
    shutdown = ThreadPoolExecutor.shutdown

    class SlowFile:
        def write(self, buffers: Buffers) -> None:
            begun.set()
            assert may_end.wait(10)
            ended.set()

    def noted(pool: ThreadPoolExecutor, **options: Any) -> None:
        may_end.set()
        shutdown(pool, **options)

    monkeypatch.setattr(ThreadPoolExecutor, "shutdown", noted)
    with pytest.raises(KeyError), Flushing(SlowFile()) as flushing:  # type: ignore[arg-type]
        flushing.write([b"x"])
        assert begun.wait(10)
        raise KeyError
    is_ended = ended.is_set()
    may_end.set()
    assert is_ended


def test_a_file_that_is_corrected_at_its_beginning_keeps_its_size(tmp_path: Path) -> None:
    with durable_file(LocalDisk(), tmp_path / "file") as file:
        file.write([b"0123456789"])
        file.write_at(b"ab", 0)
        assert file.size == 10
        file.write_at(b"ab", 9)
        assert file.size == 11
    assert (tmp_path / "file").read_bytes() == b"ab2345678ab"


def test_a_share_that_cannot_sync_directories_gets_the_file_and_one_warning(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sync, code = os.fsync, errno.EINVAL

    def fsync(descriptor: int) -> None:
        if stat.S_ISDIR(os.fstat(descriptor).st_mode):
            raise OSError(code, os.strerror(code))
        sync(descriptor)

    def link(source: object, target: object) -> None:
        raise OSError(errno.ENOTSUP, "no links")

    warnings: list[str] = []
    unsupported_operations.report_to(warnings.append)
    monkeypatch.setattr(os, "fsync", fsync)
    monkeypatch.setattr(os, "link", link)
    for name in ("a.db", "b.db"):
        write_durable(LocalDisk(), tmp_path / name, b"whole")
    assert [path.read_bytes() for path in sorted(tmp_path.iterdir())] == [b"whole"] * 2
    assert len(warnings) == 1
    assert str(tmp_path) in warnings[0]
    code = errno.EIO  # a disk that fails is not a file system that cannot
    with pytest.raises(BackstayError):
        write_durable(LocalDisk(), tmp_path / "c.db", b"whole")
