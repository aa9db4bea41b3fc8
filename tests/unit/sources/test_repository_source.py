"""A point of a repository, looked into: what a random history held at every revision, through chains of runs."""

import itertools
import random
from pathlib import Path

import pytest

from backstay import errors
from backstay.errors import BackstayError
from backstay.formats.mvcc import decode_key_value, decode_revision
from backstay.repository.points import key_reader
from backstay.repository.retention.pins import explaining_sweeps
from backstay.sources import Selection
from backstay.sources.repository import RepositorySource, open_point
from backstay.sources.source import NEWEST
from backstay.text.values import Revision
from tests.support.backups.maintained_repository import copied
from tests.support.backups.maintenance_events import StoreWithEvents, nothing, ready
from tests.support.backups.sample_repository import Cluster, SampleRepository

ALL = Selection.parse("")
KEYS = [b"/registry/pods/a", b"/registry/pods/b", b"/registry/podsx", b"/registry/secrets/s", b"a", b"\xff\xff", b"z"]


class RecordedCluster:
    """A cluster, and what its keys were at every revision."""

    def __init__(self, seed: int) -> None:
        self.cluster, self.source = Cluster(), random.Random(seed)
        self.at: dict[int, dict[bytes, bytes]] = {1: {}}

    def live(self, count: int) -> None:
        """Some more revisions."""
        for _ in range(count):
            keys = self.source.sample(KEYS, self.source.randint(1, 3))
            if self.source.random() < 0.3:
                self.cluster.delete(*keys)
            else:
                self.cluster.write([(key, self.source.randbytes(20)) for key in keys])
            self.at[self.cluster.revision] = self.cluster.live()


def told_by(source: RepositorySource, at: int) -> dict[bytes, bytes]:
    return {item.key: item.value for item in source.items(ALL, Revision(at))}


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
def test_every_stored_revision_reads_back_exactly(seed: int, tmp_path: Path) -> None:
    repo, told = SampleRepository(spill=tmp_path), RecordedCluster(seed)
    points = []
    for _ in range(5):
        told.live(8)
        if told.source.random() < 0.6:
            told.cluster.compact(told.source.randint(max(1, told.cluster.compact_revision), told.cluster.revision))
        points.append((repo.back_up(told.cluster).manifest.id, told.cluster.copy()))
    for point, cluster in points:
        with open_point(repo.repository(), at=point) as source:
            assert source.revision == cluster.revision
            for at in range(max(1, cluster.compact_revision), cluster.revision + 1):
                wanted = told.at[at]
                assert told_by(source, at) == wanted
                for key in KEYS:
                    item = source.get(key, Revision(at))
                    assert (item.value if item else None) == wanted.get(key)
                for text in ("/registry/pods", "/registry/pods/", "\\xff", "/registry/*/*"):
                    selection = Selection.parse(text)
                    names = [entry.key for entry in source.keys(selection, Revision(at))]
                    assert names == sorted(filter(selection.matches, wanted))
            everything = [(each.revision, each.item) for each in source.records(ALL)]
            held = [(decode_revision(key), decode_key_value(value)) for key, value in cluster.elements()]
            assert everything == [each for each in held if each in everything]
            assert len(everything) == sum(1 for _ in repo.reader(source.point.manifest).everything())
            for key in KEYS:
                assert [each.item for each in source.history(key)] == [
                    item for _, item in everything if item.key == key
                ]


def test_a_revision_within_the_history_is_the_newest_where_it_was_chosen() -> None:
    repo, cluster = SampleRepository(), Cluster()
    cluster.put(b"a", b"1")
    repo.back_up(cluster)
    cluster.put(b"a", b"2")
    cluster.put(b"a", b"3")
    repo.back_up(cluster)
    with open_point(repo.repository(), at="3") as source:
        assert source.revision == 3
        assert "at revision 3" in source.describe()
        assert told_by(source, 0) == {b"a": b"2"}
        assert [each.revision.main for each in source.history(b"a")] == [2, 3]
        assert source.count(ALL) == (1, 1)
        with pytest.raises(BackstayError) as raised:
            source.get(b"a", Revision(4))
        assert isinstance(raised.value, errors.RevisionFuture)


def test_a_point_without_an_identity_is_refused_as_sealed() -> None:
    repo, cluster = SampleRepository(), Cluster()
    cluster.put(b"a", b"1")
    repo.back_up(cluster)
    with pytest.raises(BackstayError) as raised:
        open_point(repo.repository(readable=False))
    assert isinstance(raised.value, errors.KeyUnavailable)


def test_an_object_swept_during_a_read_is_not_reported_as_missing() -> None:
    """Readers do not pin a backup, so a sweep can delete its objects meanwhile."""
    repo, _ = ready("sweep")
    original, newest = repo.store, repo.catalogue().points[-1].id

    def read(store: StoreWithEvents) -> int:
        repository = repo.opened(store)  # type: ignore[arg-type]
        with explaining_sweeps(repository), open_point(repository, at=newest) as source:
            return len(list(source.items(ALL)))

    counting = StoreWithEvents(original, 0, nothing)
    count, overtaken = read(counting), 0
    for at in range(1, counting.calls + 1, 2):
        repo.store = copied(original, repo.clock)
        try:
            assert read(StoreWithEvents(repo.store, at, repo.sweep)) == count
        except BackstayError as problem:
            assert isinstance(problem, errors.SweptMeanwhile)
            overtaken += 1
    assert overtaken
    (run, *_) = repo.catalogue().points[-1].runs
    repo.store.delete(run.name)
    with pytest.raises(BackstayError) as damage:
        read(StoreWithEvents(repo.store, 0, nothing))
    assert isinstance(damage.value, errors.ObjectMissing)


@pytest.mark.parametrize("seed", range(4))
def test_backups_that_share_runs_are_compared_as_if_both_were_read(
    seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(key_reader, "_NEAR_FRAMES", -1)  # so that each key is a range of its own
    repo, told, sources = SampleRepository(spill=tmp_path), RecordedCluster(seed), []
    told.cluster.put(b"large", told.source.randbytes(20_000))  # so that small changes do not cause a new base
    for _ in range(4):
        told.live(4)
        if told.source.random() < 0.6:
            told.cluster.compact(told.cluster.revision)  # deletions leave no tombstone
        sources.append(open_point(repo.repository(), at=repo.back_up(told.cluster).manifest.id))
    for first, second in itertools.product(sources, repeat=2):
        old, new = ({item.key: item for item in each.items(ALL)} for each in (first, second))
        wanted = [(key, old.get(key), new.get(key)) for key in sorted(old | new) if old.get(key) != new.get(key)]
        found = first.differing_items(NEWEST, second, NEWEST)
        assert found is not None
        assert list(found) == wanted
        since = Revision(first.revision + 1)
        assert list(second.records(ALL, since)) == [each for each in second.records(ALL) if each.revision.main >= since]
        assert list(second.items_of(sorted(KEYS))) == [new[key] for key in sorted(KEYS) if key in new]
