"""Reading some ranges of a repository gives what a pass over everything gives, reads little, and finds damage in what it reads."""

import random
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from backstay import errors
from backstay.crypto.object_encryption import ObjectClass
from backstay.repository.archive.timeline import State, Timeline
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.points import key_reader
from backstay.repository.points.key_reader import PointView
from backstay.repository.run import writer
from backstay.repository.run.frame_cache import FrameCache
from backstay.repository.run.writer import RunFacts, write_records
from backstay.sources import Selection
from backstay.sources.repository import open_point
from backstay.sources.repository.open import open_state
from backstay.sources.selection import seek_among
from backstay.sources.source import NEWEST
from tests.support.backups.followed_cluster import BatchWriter
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.ranged_reads import assert_ranges_equal_the_whole
from tests.support.backups.sample_repository import Cluster, SampleRepository
from tests.support.harness.sampling import few
from tests.support.services.metered_store import MeteredStore

KEYS = [b"/%d/%d" % (folder, name) for folder in range(5) for name in range(8)]


@pytest.fixture(autouse=True)
def small_frames(monkeypatch: pytest.MonkeyPatch) -> None:
    """A frame has a few records, so those of one key lie in several frames. The extension checks even a small point."""
    monkeypatch.setattr(writer, "FRAME_BYTES", 300)
    monkeypatch.setattr(key_reader, "_SMALL_BYTES", 0)


def change(cluster: Cluster, chance: random.Random, count: int) -> None:
    for _ in range(count):
        keys = chance.sample(KEYS[: chance.choice((3, len(KEYS)))], chance.randint(1, 3))
        if chance.random() < 0.3:
            cluster.delete(*keys)
        else:
            cluster.write([(key, chance.randbytes(40)) for key in keys])


@pytest.mark.extended(after=1)
@pytest.mark.slow
@pytest.mark.parametrize("seed", few(range(40), 4))
def test_ranges_equal_the_whole_in_backups_and_between_them(
    seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(key_reader, "_CACHE_BYTES", 5000)
    monkeypatch.setattr(key_reader, "_CACHE_BYTES_PER_RUN", 0)
    chance, cluster = random.Random(seed), Cluster()
    repo = MaintainedRepository(plaintext=seed % 4 == 3, spill=tmp_path)
    cluster.write([(key, chance.randbytes(200)) for key in KEYS])
    for _ in range(5):
        if chance.random() < 0.6:
            cluster.compact(chance.randint(max(1, cluster.compact_revision), cluster.revision))
        batches = BatchWriter(repo, repo.back_up(cluster))
        for _ in range(2):
            change(cluster, chance, 8)
            batches.cut(cluster)
        change(cluster, chance, chance.choice((0, 4)))  # then the next backup cannot take the batches over

    def sources() -> Iterator[State]:
        points = repo.catalogue().points
        timeline = Timeline(repo.repository(), points)
        for point in points:
            yield State(point)
            for window in timeline.after(point):
                yield State.within(window, chance.randint(window.start + 1, window.end))

    states = list(sources())
    assert any(state.window is not None for state in states)
    for state in states:
        assert_ranges_equal_the_whole(open_state(repo.repository(), state), chance)

    first, *middle, last = (open_point(repo.repository(), at=point.id) for point in repo.catalogue().points)
    keys = chance.sample(KEYS, 10)
    if (whole := first.differing_items(NEWEST, last, NEWEST)) is not None:
        found = first.differing_items(NEWEST, last, NEWEST, seek_among(keys))
        assert list(found or ()) == [row for row in whole if row[0] in keys]

    repo.fade([first.point.manifest])
    repo.expire([source.point.manifest for source in middle])
    for _ in range(2):
        repo.pass_time(days=2)
        repo.merge()
        repo.sweep()
    for point in repo.catalogue().points:
        assert_ranges_equal_the_whole(open_point(repo.repository(), at=point.id), chance)


def large_backup(directory: Path, *, plaintext: bool = False) -> tuple[SampleRepository, Manifest]:
    """Its base and its history are too large to be fetched at once."""
    repo, cluster, chance = SampleRepository(plaintext=plaintext, spill=directory), Cluster(), random.Random(1)
    for _ in range(2):
        cluster.write([(b"/%03d" % number, chance.randbytes(2000)) for number in range(200)])
    return repo, repo.back_up(cluster).manifest


def test_frames_are_fetched_once_and_only_if_they_may_have_a_wanted_key(tmp_path: Path) -> None:
    repo, _ = large_backup(tmp_path)
    repo.store = store = MeteredStore(repo.store, repo.clock)
    source = open_point(repo.repository())
    source.get(b"/000")  # reads the footers
    before = store.usage()["get"].received_bytes
    for _ in range(3):
        assert len(list(source.items(Selection(seek=seek_among([b"/050", b"/150"]))))) == 2
        assert source.get(b"/050") is not None
    assert 4000 < store.usage()["get"].received_bytes - before < 9000  # a key's frame, and the one before it


def test_the_cache_forgets_the_frame_that_was_not_used_for_the_longest_time(tmp_path: Path) -> None:
    repo, point = large_backup(tmp_path)
    first, second, third = repo.reader(point).chain()[0].footer.frames[:3]
    cache = FrameCache(5000)
    for frame in (first, second):
        cache.add("run", frame, [])
    assert cache.get("run", first) is not None
    cache.add("run", third, [])
    assert [cache.get("run", frame) is not None for frame in (first, second, third)] == [True, False, True]


@pytest.mark.parametrize("plaintext", [False, True])
def test_damage_in_a_frame_that_is_read_is_found(tmp_path: Path, plaintext: bool) -> None:
    repo, point = large_backup(tmp_path, plaintext=plaintext)
    base = repo.reader(point).chain()[0]
    data = bytearray(b"".join(repo.store.get(base.name)))
    data[next(frame for frame in base.footer.frames if frame.first == b"/050").offset + 100] ^= 1
    repo.store.put(base.name, lambda: [bytes(data)], create_only=False)
    for seek in (seek_among([b"/050"]), None):
        with pytest.raises(errors.ObjectDamaged):
            list(open_point(repo.repository()).items(Selection(seek=seek)))


@pytest.mark.parametrize(("plaintext", "kind"), [(True, ObjectClass.BASE), (False, ObjectClass.HISTORY)])
def test_another_run_with_valid_seals_is_refused(tmp_path: Path, plaintext: bool, kind: ObjectClass) -> None:
    """No digest vouches for the footer of a history, and the seals of a plaintext run need no key."""
    repo, point = large_backup(tmp_path, plaintext=plaintext)
    reader = repo.reader(point).run(point.of_kind(kind)[0])
    footer, records = reader.footer, list(reader.records())
    records[50] = records[50]._replace(value=records[50].value[:-1] + bytes([records[50].value[-1] ^ 1]))
    facts = RunFacts(kind, footer.lineage, footer.start, footer.end, footer.before, footer.after)
    sealing = {"repository": repo.repository().id, "epoch": repo.epoch, "salt": bytes(32), "spill": tmp_path}
    with write_records(records, facts, **sealing) as written:
        assert written.size == reader.size
        repo.store.put(reader.name, written.content, create_only=False)
    for seek in (seek_among([b"/050"]), None):
        with pytest.raises(errors.ObjectDamaged, match="is corrupt"):
            list(open_point(repo.repository()).records(Selection(seek=seek)))


def test_a_pass_over_everything_compares_the_digest(tmp_path: Path) -> None:
    repo, point = large_backup(tmp_path)
    reader = repo.reader(point)
    view = PointView(reader)
    assert len(list(view.records())) == 400
    reader.facts = replace(reader.facts, records_digest="0" * 64)
    with pytest.raises(errors.PointUnproven):
        list(view.records())
    reader.facts = replace(reader.facts, state_digest="0" * 64)
    with pytest.raises(errors.PointUnproven):
        list(view.alive_fields(view.revision))


def test_a_pass_goes_on_behind_a_record_that_the_extension_does_not_know(tmp_path: Path) -> None:
    cluster, repo = Cluster(), SampleRepository(spill=tmp_path)
    cluster.write([(key, bytes(200)) for key in KEYS], lease=7)
    cluster._records[2, 20] = (False, cluster._records[2, 20][1]._replace(version=0))
    repo.back_up(cluster)

    found = [(each.key, each.version, each.lease) for each in open_point(repo.repository()).keys(Selection())]

    assert found == [(key, int(key != KEYS[20]), 7) for key in KEYS]
