"""A state after many batches comes from the last change of each key. It is the same as if all batches were merged."""

import hashlib
import random
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.backups.archive import cache_warming
from backstay.backups.archive.root_backup import Root, end_of
from backstay.backups.restore.rebuild import rebuild
from backstay.blobs.interface import read_all
from backstay.blobs.location import parse_location
from backstay.formats import mvcc
from backstay.repository.archive import last_changes
from backstay.repository.archive.moments import open_chosen
from backstay.repository.points.key_reader import PointView
from backstay.repository.points.reader import PointReader
from backstay.repository.points.selection import choose
from backstay.repository.run.reader import RunReader
from backstay.runtime import native
from backstay.telemetry import SilentProgress
from tests.support.backups.followed_cluster import BatchWriter
from tests.support.backups.sample_repository import SampleRepository, small_history

KEYS = [b"/key/%d" % number for number in range(12)]


class Day:
    """Forty batches, in which keys come and go."""

    def __init__(self, seed: int) -> None:
        self.repo = SampleRepository()
        self.cache: Path | None = None
        cluster, chance = small_history(seed), random.Random(seed)
        self.writer = BatchWriter(self.repo, self.repo.back_up(cluster))
        self.first = cluster.revision
        self.states: dict[int, dict[bytes, bytes]] = {}
        self.deletions: list[tuple[int, bytes]] = []
        for number in range(40):
            for _ in range(chance.choice((0, 1, 4))):
                live = cluster.live()
                keys = chance.sample(sorted({*KEYS[: 3 + number], *live}), 2)
                changes = [
                    (key, None if key in live and chance.random() < 0.4 else chance.randbytes(9)) for key in keys
                ]
                cluster.write(changes, lease=chance.choice((0, 77)))
                self.states[cluster.revision] = cluster.live()
                self.deletions += [(cluster.revision, key) for key, value in changes if value is None]
            self.writer.cut(cluster)
        self.last = cluster.revision

    def open(self, revision: int) -> PointReader:
        repository = self.repo.repository()
        repository.changes_cache = self.cache
        return open_chosen(repository, choose(repository, self.repo.catalogue().points, str(revision)))

    def file(self, revision: int, spill: Path) -> object:
        point = self.open(revision).to_restore(revision)
        return rebuild(point, spill=spill, entropy=self.repo.entropy, progress=SilentProgress(), revision=revision)


@pytest.fixture(autouse=True)
def _nothing_known(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(last_changes, "_in_use", {})


@pytest.mark.parametrize("seed", [1, 2])
def test_every_state_and_every_deletion_is_read_as_it_was(seed: int) -> None:
    day = Day(seed)
    view = PointView(day.open(day.last))
    for revision, state in reversed(day.states.items()):
        assert {one.key: mvcc.decode_key_value(one.value).value for one in view.alive(revision)} == state
        assert [one.key for one in view.alive(revision, b"/key/1", b"/key/5")] == sorted(
            key for key in state if b"/key/1" <= key < b"/key/5"
        )
        assert {key for key in KEYS if view.newest(key, revision)} == state.keys() & set(KEYS)
        for first in (day.first + 1, (day.first + revision) // 2 + 1):
            revisions = range(first, revision + 1)
            wanted = {key for at, key in day.deletions if at in revisions}
            assert set(view.deleted_keys(revisions, lambda key: key)) == wanted


@pytest.mark.parametrize("limit", [1 << 20, 200], ids=["with room", "without room"])
def test_the_restored_file_is_that_of_the_merged_batches(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, limit: int
) -> None:
    day = Day(3)
    monkeypatch.setattr(last_changes, "_MOST_BYTES", limit)
    revisions = (day.last, day.last - 9)
    files = [day.file(revision, tmp_path) for revision in revisions]
    assert bool(last_changes._in_use) == (native.absent is None and limit > 200)
    monkeypatch.setattr(last_changes, "_MOST_MERGED", 1000)
    assert files == [day.file(revision, tmp_path) for revision in revisions]


def test_the_state_the_one_just_before_it_and_the_deletions_read_the_day_once(monkeypatch: pytest.MonkeyPatch) -> None:
    day = Day(4)
    reads = Counter[str]()
    unpacked = RunReader._unpacked

    def counted(reader: RunReader, window: Any, number: int) -> bytes:
        reads[reader.name] += bool(reader.footer.frames[number].items)
        return unpacked(reader, window, number)

    monkeypatch.setattr(RunReader, "_unpacked", counted)
    view = PointView(day.open(day.last))
    for revision in (day.last, day.last - 1):
        list(view.alive(revision))
    list(view.deleted_keys(range(day.first + 1, day.last + 1), lambda key: key))
    assert max(reads[name] for name in day.writer.names[:30]) == (1 if native.absent is None else 3)


def test_a_batch_that_is_damaged_after_its_opening_is_refused(tmp_path: Path) -> None:
    day = Day(5)
    point = day.open(day.last).to_restore(day.last)
    damaged = next(reader for reader in day.open(day.last).chain()[5:] if reader.footer.count)
    content = bytearray(read_all(day.repo.store, damaged.name, limit_bytes=1 << 20))
    content[damaged.footer.frames[0].offset + 9] ^= 1
    reader = next(batch.reader for batch in point._archived.batches if batch.reader.name == damaged.name)  # type: ignore[attr-defined]
    reader._whole = bytes(content)
    with pytest.raises(errors.ObjectDamaged):
        rebuild(point, spill=tmp_path, entropy=day.repo.entropy, progress=SilentProgress(), revision=day.last)


@pytest.mark.skipif(native.absent is not None, reason="only the extension collects the last changes")
def test_a_second_opening_does_not_fetch_the_proven_batches_again(monkeypatch: pytest.MonkeyPatch) -> None:
    day = Day(4)
    first = PointView(day.open(day.last))
    state = list(first.alive(day.last))
    second = PointView(day.open(day.last))
    proven: list[str] = []
    monkeypatch.setattr(RunReader, "authenticate", lambda reader: proven.append(reader.name))
    assert [second.newest(record.key, day.last) for record in state] == state
    assert proven == day.writer.names[32:-1]


@pytest.fixture
def cached_day(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Day:
    """A day whose first batches are in the cache, but not in the memory of the process."""
    if native.absent is not None:
        pytest.skip("only the extension collects the last changes")
    monkeypatch.setattr(last_changes, "_WORTH_CACHING_BYTES", 1)
    day = Day(4)
    day.cache = tmp_path
    list(PointView(day.open(day.last)).alive(day.last - 5))
    last_changes._in_use.clear()
    return day


def _state_and_deletions(day: Day) -> object:
    last_changes._in_use.clear()
    view = PointView(day.open(day.last))
    return list(view.alive(day.last)), sorted(view.deleted_keys(range(day.first + 1, day.last + 1), lambda key: key))


def test_cached_batches_are_not_unpacked_and_the_result_is_the_same(
    cached_day: Day, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    unpacked: list[str] = []
    original = RunReader.proven_frames

    def counted(reader: RunReader) -> list[tuple[bytes, int]]:
        unpacked.append(reader.name)
        return original(reader)

    monkeypatch.setattr(RunReader, "proven_frames", counted)
    with_cache = _state_and_deletions(cached_day)
    assert 0 < len(unpacked) < 12
    assert len(list(tmp_path.glob("*/*"))) == 1  # the new entry has replaced the old one
    cached_day.cache = None
    assert with_cache == _state_and_deletions(cached_day)


def test_the_cache_is_encrypted_and_a_forged_entry_is_ignored(cached_day: Day, tmp_path: Path) -> None:
    (entry,) = tmp_path.glob("*/*")
    sealed = entry.read_bytes()[32:]
    assert b"/key/" not in sealed
    forged = sealed[:-1] + bytes([sealed[-1] ^ 1])
    entry.write_bytes(hashlib.sha256(forged).digest() + forged)
    with_cache = _state_and_deletions(cached_day)
    cached_day.cache = None
    assert with_cache == _state_and_deletions(cached_day)


def test_the_cache_does_not_hide_a_corrupt_batch(cached_day: Day) -> None:
    point = cached_day.open(cached_day.last)
    reader = next(batch.reader for batch in point._archived.batches if batch.reader.footer.count)  # type: ignore[attr-defined]
    content = bytearray(reader._whole)
    content[reader.footer.frames[0].offset + 9] ^= 1
    reader._whole = bytes(content)
    reader._is_name_checked = False  # like a batch that is too large to be hashed when it is opened
    with pytest.raises(errors.ObjectDamaged):
        list(PointView(point).alive(cached_day.last))


def test_the_timer_fills_the_cache_only_at_its_interval(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(last_changes, "_WORTH_CACHING_BYTES", 1)
    monkeypatch.setattr(cache_warming, "_LEAST_REVISIONS", 1)
    day = Day(4)
    repository = day.repo.repository()
    repository.changes_cache = tmp_path
    monkeypatch.setattr(cache_warming, "parse_location", lambda _: parse_location("/local"))
    (point,) = day.repo.catalogue().points
    root = Root(point.lineage, point.sequence, end_of(day.first, []))
    cache_warming.warm_cache(repository, root, 63, day.last)
    assert not list(tmp_path.iterdir())
    cache_warming.warm_cache(repository, root, 64, day.last)
    assert len(list(tmp_path.glob("*/*"))) == (native.absent is None)
