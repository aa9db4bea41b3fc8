"""A restored directory gets its name only after everything in it is on stable storage, wherever its log is."""

import os
from pathlib import Path

import pytest

from backstay.durable import Buffers, LocalDisk
from tests.support.etcd.restores import golden_snapshot, restore_all, restore_one


class CheckedDisk(LocalDisk):
    """Notes which files and directories have changed since they were synced, by their inode."""

    def __init__(self) -> None:
        self.unsynced: dict[int, str] = {}
        self.published = 0

    def _change(self, path: Path) -> None:
        self.unsynced[path.stat().st_ino] = str(path)

    def create(self, path: Path, mode: int) -> int:
        descriptor = super().create(path, mode)
        self._change(path.parent)
        return descriptor

    def write(self, descriptor: int, buffers: Buffers) -> None:
        super().write(descriptor, buffers)
        self.unsynced[os.fstat(descriptor).st_ino] = "a file"

    def write_at(self, descriptor: int, data: bytes, offset: int) -> None:
        super().write_at(descriptor, data, offset)
        self.unsynced[os.fstat(descriptor).st_ino] = "a file"

    def sync(self, descriptor: int) -> None:
        self.unsynced.pop(os.fstat(descriptor).st_ino, None)
        super().sync(descriptor)

    def make_directory(self, path: Path, mode: int) -> None:
        super().make_directory(path, mode)
        self._change(path.parent)

    def publish(self, temporary: Path, final: Path) -> None:
        inside = {each.stat().st_ino for each in (temporary, *temporary.rglob("*"))}
        assert not [what for inode, what in self.unsynced.items() if inode in inside]
        super().publish(temporary, final)
        self._change(final.parent)
        self.published += 1

    def sync_directory(self, path: Path) -> None:
        self.unsynced.pop(path.stat().st_ino, None)
        super().sync_directory(path)


@pytest.mark.parametrize("log", ["", "log", "new/log", "data/logs/of/etcd", "volume"])
def test_nothing_of_a_restored_directory_can_be_lost_by_a_power_failure(log: str, tmp_path: Path) -> None:
    (tmp_path / "volume" / "lost+found").mkdir(parents=True)
    disk = CheckedDisk()
    restore_one(
        golden_snapshot("3.6.16", tmp_path),
        tmp_path / "data",
        wal_directory=tmp_path / log if log else None,
        disk=disk,
    )
    assert disk.published and not disk.unsynced


def test_nothing_of_several_restored_members_can_be_lost_by_a_power_failure(tmp_path: Path) -> None:
    disk = CheckedDisk()
    restore_all(golden_snapshot("3.6.16", tmp_path), tmp_path / "new" / "all", "a=http://h:1,b=http://h:2", disk=disk)
    assert disk.published and not disk.unsynced
