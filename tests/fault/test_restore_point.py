"""Whatever fails while a point is restored, nothing is left, and nothing that was there is touched."""

import errno
import hashlib
import os
from itertools import count
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.restore.restore import RestoredPoint, plan_restore, restore
from backstay.durable import Disk, LocalDisk
from backstay.errors import BackstayError
from backstay.repository.points import native_records
from backstay.runtime import native
from backstay.runtime.clock import SystemClock
from backstay.telemetry import SilentProgress
from tests.support.backups.sample_repository import SampleRepository, small_history
from tests.support.etcd.restores import one_directory
from tests.support.faults.faulty_disk import CountingDisk, FailingDisk

KINDS = {
    errno.ENOSPC: errors.TargetFull.kind,
    errno.EIO: errors.InputOutput.kind,
    errno.EROFS: errors.TargetUnwritable.kind,
}


@pytest.fixture(scope="module")
def repo() -> SampleRepository:
    repo = SampleRepository()
    repo.back_up(small_history())
    return repo


def restored(repo: SampleRepository, target: Path, disk: Disk, *, is_directory: bool = False) -> RestoredPoint:
    reader = repo.reader(repo.catalogue().points[-1])
    return restore(
        reader, plan_restore(reader, target, directory=one_directory(target) if is_directory else None),
        disk=disk, clock=SystemClock(), entropy=repo.entropy, progress=SilentProgress(),
    )  # fmt: skip


@pytest.mark.parametrize("is_directory", [False, True], ids=["file", "directory"])
@pytest.mark.parametrize("error_number", KINDS, ids=errno.errorcode.get)
def test_a_failing_step_leaves_nothing(
    repo: SampleRepository, is_directory: bool, error_number: int, tmp_path: Path
) -> None:
    counting = CountingDisk()
    (tmp_path / "whole").mkdir()
    restored(repo, tmp_path / "whole" / "target", counting, is_directory=is_directory)
    for step in range(1, counting.steps):
        own = tmp_path / str(step)
        own.mkdir()
        try:
            with pytest.raises(BackstayError) as raised:
                restored(repo, own / "target", FailingDisk(step, error_number), is_directory=is_directory)
        finally:
            left = [path.name for path in own.iterdir()]
        assert raised.value.kind is KINDS[error_number], counting.log[step - 1]
        # The flush of the staged file's own name is the one step after which a whole file may have been named.
        assert left == [], f"step {step}, {counting.log[step - 1]}"


@pytest.mark.parametrize("is_directory", [False, True], ids=["file", "directory"])
def test_a_full_disk_is_reported_before_anything_is_read(
    repo: SampleRepository, is_directory: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("backstay.durable.free_space.free_bytes", lambda _: 5_000)
    monkeypatch.setattr("backstay.repository.points.reader.PointReader.run", None)
    with pytest.raises(BackstayError) as raised:
        restored(repo, tmp_path / "target", LocalDisk(), is_directory=is_directory)
    assert isinstance(raised.value, errors.TargetFull)
    assert "required" in raised.value.why
    assert list(tmp_path.iterdir()) == []


def test_a_restore_into_a_volume_needs_no_space_on_the_parent_disk(
    repo: SampleRepository, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """In a pod, the file system above the volume is often read-only."""
    volume = tmp_path / "volume"
    (volume / "lost+found").mkdir(parents=True)
    monkeypatch.setattr("backstay.durable.free_space.free_bytes", lambda where: 1 << 30 if where == volume else 0)
    before = tmp_path.stat().st_mtime_ns
    restored(repo, volume, LocalDisk(), is_directory=True)
    assert tmp_path.stat().st_mtime_ns == before, "something was written beside the volume"
    assert sorted(each.name for each in volume.iterdir()) == ["lost+found", "member"]


@pytest.mark.skipif(native.absent is not None, reason="Python's sorter packs what it puts aside")
def test_records_that_memory_does_not_hold_need_room_too(
    repo: SampleRepository, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    size = repo.reader(repo.catalogue().points[-1]).facts.file.size
    monkeypatch.setattr("backstay.durable.free_space.free_bytes", lambda _: size + 10)
    monkeypatch.setattr("backstay.durable.room.available_memory", lambda: 0)
    restored(repo, tmp_path / "small.db", LocalDisk())
    monkeypatch.setattr(native_records, "_PART_BYTES", 20)
    with pytest.raises(BackstayError) as raised:
        restored(repo, tmp_path / "large.db", LocalDisk())
    assert isinstance(raised.value, errors.TargetFull)
    assert str(tmp_path) in raised.value.where


def test_the_same_point_gives_the_same_bytes_on_every_run(repo: SampleRepository, tmp_path: Path) -> None:
    first = restored(repo, tmp_path / "one.db", LocalDisk())
    second = restored(repo, tmp_path / "two.db", LocalDisk())
    data = (tmp_path / "one.db").read_bytes()
    assert data == (tmp_path / "two.db").read_bytes()
    assert first.sha256 == second.sha256 == data[-32:].hex() == hashlib.sha256(data[:-32]).hexdigest()


def test_a_bit_that_the_disk_changes_is_found_before_the_file_has_its_name(
    repo: SampleRepository, tmp_path: Path
) -> None:
    class Forgetful(LocalDisk):
        def sync(self, descriptor: int) -> None:
            super().sync(descriptor)
            self.write_at(descriptor, b"\xff", 8200)

    with pytest.raises(BackstayError) as raised:
        restored(repo, tmp_path / "target", Forgetful())
    assert isinstance(raised.value, errors.PointUnproven)
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize(
    ("write", "offset", "kind"),
    [
        *((1, offset, errors.PointUnproven.kind) for offset in (20, 4096 + 20, 8192, 8200, 8300, -4096, -1)),
        *((2, offset, errors.RestoreUnproven.kind) for offset in (20, 4096 + 20, -4096, -1)),
    ],
)
def test_no_directory_is_made_from_a_file_that_the_disk_has_changed(
    repo: SampleRepository, write: int, offset: int, kind: errors.ErrorKind, tmp_path: Path
) -> None:
    """The meta pages are written twice: those of the rebuilt backup, and then those of the new database."""
    writes = count(1)

    class Forgetful(LocalDisk):
        def write_at(self, descriptor: int, data: bytes, at: int) -> None:
            super().write_at(descriptor, data, at)
            if at == 0 and next(writes) == write:
                place = offset % os.fstat(descriptor).st_size
                super().write_at(descriptor, bytes([os.pread(descriptor, 1, place)[0] ^ 0x40]), place)

    with pytest.raises(BackstayError) as raised:
        restored(repo, tmp_path / "target", Forgetful(), is_directory=True)
    assert raised.value.kind is kind
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("kind", ["file", "directory", "link"])
def test_an_existing_target_is_never_changed(repo: SampleRepository, kind: str, tmp_path: Path) -> None:
    target = tmp_path / "target"
    if kind == "file":
        target.write_text("mine")
    elif kind == "directory":
        target.mkdir()
        (target / "mine").touch()
    else:
        target.symlink_to(tmp_path / "nowhere")
    with pytest.raises(BackstayError) as raised:
        restored(repo, target, LocalDisk(), is_directory=kind == "directory")
    assert isinstance(raised.value, errors.TargetExists)
    assert target.is_symlink() or kind != "link"
    assert [path.name for path in tmp_path.iterdir()] == ["target"]
