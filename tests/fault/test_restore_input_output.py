"""Whichever durable step of a restore fails, there is one clear error and nothing is left behind."""

import errno
from collections.abc import Callable
from pathlib import Path

import pytest

from backstay import errors
from backstay.durable import Disk
from backstay.errors import BackstayError
from tests.support.etcd.restores import golden_snapshot, restore_all, restore_one
from tests.support.faults.faulty_disk import CountingDisk, FailingDisk

TWO = "a=http://127.0.0.1:1,b=http://127.0.0.1:2"

Restoring = Callable[[Path, Path, Disk], object]

SHAPES: dict[str, Restoring] = {
    "one member": lambda source, place, disk: restore_one(source, place / "data", disk=disk),
    "log elsewhere": lambda source, place, disk: restore_one(
        source, place / "data", wal_directory=place / "log", disk=disk
    ),
    "all members": lambda source, place, disk: restore_all(source, place / "all", TWO, disk=disk),
}
KINDS = {
    errno.ENOSPC: errors.TargetFull.kind,
    errno.EIO: errors.InputOutput.kind,
    errno.EROFS: errors.TargetUnwritable.kind,
}


@pytest.mark.extended(after=2)
@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("error_number", KINDS, ids=errno.errorcode.get)
def test_a_failing_step_is_reported_and_leaves_nothing_behind(shape: str, error_number: int, tmp_path: Path) -> None:
    source = golden_snapshot("3.5.35", tmp_path)
    counting = CountingDisk()
    (tmp_path / "whole").mkdir()
    SHAPES[shape](source, tmp_path / "whole", counting)
    assert counting.steps > 10
    # The last step is the flush of the name that was just given: what is there then is whole, see below.
    for step in range(1, counting.steps):
        place = tmp_path / f"{step}"
        place.mkdir()
        with pytest.raises(BackstayError) as caught:
            SHAPES[shape](source, place, FailingDisk(step, error_number))
        assert caught.value.kind is KINDS[error_number], counting.log[step - 1]
        assert caught.value.where
        left = sorted(path.name for path in place.iterdir())
        assert left == [], f"step {step}, {counting.log[step - 1]}, left {left}"


@pytest.mark.parametrize("shape", SHAPES)
def test_a_failed_directory_sync_is_an_error_and_the_target_is_complete(shape: str, tmp_path: Path) -> None:
    source = golden_snapshot("3.5.35", tmp_path)
    counting = CountingDisk()
    for name in ("whole", "flushed"):
        (tmp_path / name).mkdir()
    SHAPES[shape](source, tmp_path / "whole", counting)
    with pytest.raises(BackstayError) as caught:
        SHAPES[shape](source, tmp_path / "flushed", FailingDisk(counting.steps, errno.EIO))
    assert isinstance(caught.value, errors.InputOutput)
    assert contents(tmp_path / "flushed") == contents(tmp_path / "whole")


def test_a_volume_keeps_its_contents_whichever_step_fails(tmp_path: Path) -> None:
    source = golden_snapshot("3.5.35", tmp_path)
    roots = [tmp_path / "data", tmp_path / "log"]
    for root in roots:
        (root / "lost+found").mkdir(parents=True)
    before = sorted(tmp_path.rglob("*"))
    for step in range(1, 12):
        with pytest.raises(BackstayError):
            restore_one(source, roots[0], wal_directory=roots[1], disk=FailingDisk(step, errno.EIO))
        assert sorted(tmp_path.rglob("*")) == before, f"step {step}"


def contents(directory: Path) -> dict[str, bytes]:
    return {str(path.relative_to(directory)): path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def test_a_disk_that_stays_broken_still_leaves_nothing(tmp_path: Path) -> None:
    source = golden_snapshot("3.5.35", tmp_path)
    for step in range(1, 20):
        with pytest.raises(BackstayError):
            restore_one(source, tmp_path / "data", disk=FailingDisk(step, errno.EIO, every_later=True))
        assert sorted(tmp_path.iterdir()) == [source]
