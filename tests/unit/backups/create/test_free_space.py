"""A base that cannot have room is refused before it is sorted and packed: the error says how much it needs, and where."""

import random
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.create.create import require_room_for_base
from backstay.errors import BackstayError

MIB = 1 << 20


def refused(source: bytes, scratch: Path, location: str) -> BackstayError:
    with pytest.raises(BackstayError) as caught:
        require_room_for_base(source, 1000 * MIB, scratch, location)
    assert isinstance(caught.value, errors.TargetFull)
    return caught.value


@pytest.fixture
def free(monkeypatch: pytest.MonkeyPatch) -> dict[Path, int]:
    """What is left where."""
    left: dict[Path, int] = {}
    monkeypatch.setattr("backstay.durable.free_space.free_bytes", lambda directory: left[directory])
    monkeypatch.setattr("backstay.durable.room.available_memory", lambda: 0)
    monkeypatch.setattr("backstay.durable.room.is_etcd_disk", lambda _: False)
    return left


def test_the_place_that_is_too_small_is_named(tmp_path: Path, free: dict[Path, int]) -> None:
    scratch, repository = tmp_path / "scratch", tmp_path / "repository"
    scratch.mkdir()
    repository.mkdir()
    source = random.Random(1).randbytes(4 * MIB)  # which no packing makes smaller
    free |= {scratch: 0, repository: 600 * MIB}  # it is written where it stays
    require_room_for_base(source, 1000 * MIB, scratch, str(repository))
    free[repository] = 400 * MIB
    assert refused(source, scratch, str(repository)).where == str(repository)
    free[scratch] = 600 * MIB
    require_room_for_base(source, 1000 * MIB, scratch, "s3://bucket/etcd")
    free[scratch] = 400 * MIB
    found = refused(source, scratch, "s3://bucket/etcd")
    assert found.where == str(scratch)
    assert "MB" in found.why
    assert "scratch_dir" in found.next_step


def test_compressible_data_needs_less_space(tmp_path: Path, free: dict[Path, int]) -> None:
    free[tmp_path] = 60 * MIB
    require_room_for_base(b"/registry/pods/" * 300_000, 1000 * MIB, tmp_path, "s3://bucket/etcd")
    free[tmp_path] = 0
    refused(b"/registry/pods/" * 300_000, tmp_path, "s3://bucket/etcd")
