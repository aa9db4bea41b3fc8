"""Two runs that write one target: one whole result, one clear refusal; and nothing is removed that is not provably ours."""

import gc
import os
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import pytest

from backstay import errors
from backstay.durable import (
    LocalDisk,
    durable_directory,
    durable_file,
    require_room,
    scratch_directory,
    temporary,
    write_durable,
)
from backstay.errors import BackstayError

DISK = LocalDisk()


def fill(final: Path, content: bytes = b"new") -> None:
    with durable_directory(DISK, final) as directory:
        write_durable(DISK, directory / "db", content)


def killed_while_writing(final: Path) -> Path:
    """What is left of a file whose process has ended: its lock goes with the process."""
    held = temporary.hold_file(DISK, final.parent, 0o600, name=final.name)
    os.write(held.descriptor, b"half of a file, and longer than the new one")
    os.close(held.descriptor)
    return held.path


def killed_while_filling(final: Path) -> Path:
    held = temporary.hold_directory(DISK, final.parent, 0o700, name=final.name)
    (held.path / "half").write_bytes(b"half")
    os.close(held.descriptor)
    return held.path


def grow_old(path: Path) -> None:
    two_hours_ago = time.time() - 7200
    for each in (*path.rglob("*"), path):
        os.utime(each, (two_hours_ago, two_hours_ago))


def test_the_second_concurrent_writer_of_a_file_is_refused(tmp_path: Path) -> None:
    final = tmp_path / "f"
    with pytest.raises(BackstayError) as caught, durable_file(DISK, final) as slow:
        slow.write([b"slow, "])
        write_durable(DISK, final, b"quick")
        slow.write([b"and too late"])
    assert isinstance(caught.value, errors.TargetExists)
    assert "another process" in caught.value.what
    assert final.read_bytes() == b"quick"
    assert os.listdir(tmp_path) == ["f"]


def test_the_second_concurrent_writer_of_a_directory_is_refused(tmp_path: Path) -> None:
    final = tmp_path / "d"
    final.mkdir()
    with pytest.raises(BackstayError) as caught, durable_directory(DISK, final) as slow:
        write_durable(DISK, slow / "db", b"slow")
        fill(final, b"quick")
    assert isinstance(caught.value, errors.TargetExists)
    assert (final / "db").read_bytes() == b"quick"
    assert os.listdir(tmp_path) == ["d"]


@pytest.mark.parametrize("act", [lambda final: write_durable(DISK, final, b"new"), fill], ids=["file", "directory"])
def test_a_part_file_of_another_program_is_kept(act: Callable[[Path], None], tmp_path: Path) -> None:
    (tmp_path / "x.part").write_bytes(b"half of somebody's download")
    act(tmp_path / "x")
    assert (tmp_path / "x.part").read_bytes() == b"half of somebody's download"
    full = tmp_path / "y.part"
    (full / "member" / "snap").mkdir(parents=True)
    (full / "member" / "snap" / "db").write_bytes(b"somebody's copy of a data directory")
    grow_old(full)
    act(tmp_path / "y")
    assert (full / "member" / "snap" / "db").exists()


def test_a_link_called_part_is_neither_followed_nor_removed(tmp_path: Path) -> None:
    victim = tmp_path / "victim"
    victim.write_bytes(b"precious")
    (tmp_path / "f.part").symlink_to(victim)
    write_durable(DISK, tmp_path / "f", b"new")
    assert victim.read_bytes() == b"precious"
    assert (tmp_path / "f.part").is_symlink()


def test_leftovers_of_killed_runs_are_removed_by_the_next_run(tmp_path: Path) -> None:
    killed_while_writing(tmp_path / "yesterday.db")
    killed_while_filling(tmp_path / "data")
    assert temporary.leftover_bytes(tmp_path) >= len(b"half of a file, and longer than the new one") + len(b"half")
    write_durable(DISK, tmp_path / "today.db", b"new")
    assert os.listdir(tmp_path) == ["today.db"]


def test_everything_inside_something_incomplete_is_incomplete(tmp_path: Path) -> None:
    left = killed_while_filling(tmp_path / "data")
    assert temporary.is_temporary(left / "member" / "snap")
    assert not temporary.is_temporary(tmp_path / "data" / "member")


def test_leftovers_are_recognised_by_the_name_of_a_machine_that_numbers_no_boots(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(temporary, "boot_id", lambda: "")
    killed_while_writing(tmp_path / "f")
    write_durable(DISK, tmp_path / "new", b"new")
    assert os.listdir(tmp_path) == ["new"]


def test_the_temporary_file_of_a_running_writer_is_kept(tmp_path: Path) -> None:
    with ExitStack() as writers:
        file = writers.enter_context(durable_file(DISK, tmp_path / "f"))
        directory = writers.enter_context(durable_directory(DISK, tmp_path / "d"))
        assert temporary.leftover_bytes(tmp_path) == 0
        write_durable(DISK, tmp_path / "other", b"new")
        file.write([b"whole"])
        write_durable(DISK, directory / "db", b"whole")
    assert sorted(os.listdir(tmp_path)) == ["d", "f", "other"]


def test_another_machines_leftovers_are_removed_only_after_they_stop_changing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as elsewhere:
        elsewhere.setattr(temporary, "boot_id", lambda: "another machine, whose locks are not seen here")
        left = [killed_while_writing(tmp_path / "f"), killed_while_filling(tmp_path / "d")]
    write_durable(DISK, tmp_path / "one", b"new")
    assert all(path.exists() for path in left)
    for path in left:
        grow_old(path)
    (left[1] / "more").write_bytes(b"it is still being filled")
    grow_old(left[1] / "half")
    os.utime(left[1], (0, 0))
    write_durable(DISK, tmp_path / "two", b"new")
    assert [path.exists() for path in left] == [False, True]
    grow_old(left[1])
    write_durable(DISK, tmp_path / "three", b"new")
    assert sorted(os.listdir(tmp_path)) == ["one", "three", "two"]


def test_a_directory_of_another_user_and_a_pipe_are_not_taken_for_leftovers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    directory, file = killed_while_filling(tmp_path / "d"), killed_while_writing(tmp_path / "f")
    file.unlink()
    os.mkfifo(file)
    with monkeypatch.context() as other:
        other.setattr(os, "geteuid", lambda: directory.stat().st_uid + 1)
        temporary.remove_leftovers(tmp_path)
        assert directory.exists() and file.exists()
    temporary.remove_leftovers(tmp_path)
    assert not directory.exists() and file.exists()


def test_room_that_leftovers_take_counts_as_free_unless_they_have_another_name(tmp_path: Path) -> None:
    left = killed_while_writing(tmp_path / "f")
    size = left.stat().st_size
    assert require_room(tmp_path, size + 1, "it", count_free=lambda _: 1) == size + 1
    os.link(left, tmp_path / "kept")
    with pytest.raises(BackstayError) as raised:
        require_room(tmp_path, size + 1, "it", count_free=lambda _: 1)
    assert isinstance(raised.value, errors.TargetFull)
    assert require_room(tmp_path, size + 1, "it", count_free=lambda _: None) is None, "it is unknown"


def test_a_name_that_leaves_no_room_for_more_can_be_written(tmp_path: Path) -> None:
    final = tmp_path / ("n" * 250)
    write_durable(DISK, final, b"new")
    killed_while_writing(tmp_path / ("m" * 250))
    fill(tmp_path / ("d" * 250))
    assert sorted(os.listdir(tmp_path)) == ["d" * 250, "n" * 250]


def test_a_scratch_directory_is_private_and_plaintext_leftovers_are_removed_first(tmp_path: Path) -> None:
    killed = killed_while_filling(tmp_path / "data")
    with scratch_directory(tmp_path) as first:
        assert not killed.exists()
        assert first.stat().st_mode & 0o777 == 0o700
        with scratch_directory(tmp_path) as second:
            assert first.is_dir()
            assert second.is_dir()
    assert not os.listdir(tmp_path)
    with pytest.raises(BackstayError) as raised, scratch_directory(tmp_path / "absent"):
        pass
    assert isinstance(raised.value, errors.TargetUnwritable)


def test_a_directory_removed_as_a_leftover_before_its_lock_is_created_again(tmp_path: Path) -> None:
    class Late(LocalDisk):
        steps = 0

        def make_directory(self, path: Path, mode: int) -> None:
            path.mkdir(mode)
            self.steps += 1
            if self.steps == 1:
                temporary.remove_leftovers(path.parent)  # another run, at the worst moment
            path.chmod(mode)

        def create(self, path: Path, mode: int) -> int:
            descriptor = super().create(path, mode)
            self.steps += 1
            if self.steps == 1:
                path.unlink()
            return descriptor

    gc.collect()
    before = len(os.listdir("/dev/fd"))
    disk = Late()
    with durable_directory(disk, tmp_path / "d") as directory:
        assert directory.is_dir()
    assert disk.steps == 2
    disk = Late()
    write_durable(disk, tmp_path / "f", b"whole")
    assert disk.steps == 2 and (tmp_path / "f").read_bytes() == b"whole"
    assert len(os.listdir("/dev/fd")) <= before
    with pytest.raises(BackstayError), durable_directory(disk, tmp_path / "absent" / "d"):
        pass
