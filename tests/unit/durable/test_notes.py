"""A note that its disk refuses waits in shared memory."""

import os
from pathlib import Path

import pytest

from backstay import errors
from backstay.durable import LocalDisk
from backstay.durable.notes import read_note, remove_note, write_note


class FullDisk(LocalDisk):
    """Full below `place`."""

    place = Path("/nowhere")

    def sync(self, descriptor: int) -> None:
        if Path(os.readlink(f"/proc/self/fd/{descriptor}")).is_relative_to(self.place):
            raise OSError(28, "No space left on device")
        super().sync(descriptor)


@pytest.fixture
def memory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "shm").mkdir()
    monkeypatch.setattr("backstay.runtime.machine.shared_memory", lambda: tmp_path / "shm")
    return tmp_path / f"shm/backstay-{os.geteuid()}"


@pytest.fixture
def full(tmp_path: Path) -> FullDisk:
    disk = FullDisk()
    disk.place = tmp_path / "state"
    return disk


def test_the_last_note_is_read_wherever_it_had_room(memory: Path, full: FullDisk) -> None:
    note = full.place / "clusters/etcd/alert"
    for disk, text in ((LocalDisk(), b"first"), (full, b"second"), (full, b"third"), (LocalDisk(), b"fourth")):
        write_note(disk, note, text)
        assert read_note(note) == text
    assert not list(memory.iterdir())
    write_note(full, note, b"fifth")
    remove_note(note)
    with pytest.raises(FileNotFoundError):
        read_note(note)


def test_a_directory_that_others_may_write_is_not_used(memory: Path, full: FullDisk) -> None:
    memory.mkdir()
    memory.chmod(0o777)
    with pytest.raises(errors.TargetFull):
        write_note(full, full.place / "clusters/etcd/alert", b"text")
    assert not list(memory.iterdir())
