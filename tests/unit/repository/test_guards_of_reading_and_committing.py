"""What a point gives back is what was backed up, and a manifest is committed once or not at all."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from backstay import errors
from backstay.backups.retention.policy_check import stored_runs
from backstay.crypto.object_encryption import HEADER_SIZE, EpochKey, ObjectClass, decode_header
from backstay.errors import BackstayError
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.commit import ATTEMPTS
from backstay.repository.lineage.point_states import MergedRow, as_stored, replaced_by, rows_of, without_history
from backstay.repository.points.reader import PointReader
from backstay.repository.records import StoredRecord
from backstay.repository.repository import Repository, new_epoch
from backstay.repository.run.reader import WINDOW_BYTES, RunReader
from backstay.repository.trust.documents import TrustedRecipient
from backstay.text.values import Revision
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import Cluster, SampleRepository, small_history
from tests.support.faults.commit_races import OvertakingStore


@pytest.fixture
def repo(tmp_path: Path) -> MaintainedRepository:
    """Four points, the second of them merged into its neighbour."""
    repo, cluster = MaintainedRepository(spill=tmp_path), Cluster()
    for number in range(4):
        cluster.put(b"a", b"%d" % number)
        cluster.put(b"a", b"%d again" % number)
        repo.back_up(cluster)
    repo.expire(repo.catalogue().points[1:2])
    assert repo.merge().rows
    return repo


@pytest.mark.parametrize("read", [PointReader.everything, PointReader.state])
def test_records_that_differ_from_what_was_backed_up_are_refused(
    read: Callable[[PointReader], Iterator[StoredRecord]], monkeypatch: pytest.MonkeyPatch
) -> None:
    repo = SampleRepository()
    point = repo.back_up(small_history()).manifest
    original = RunReader.records

    def altered(reader: RunReader) -> Iterator[StoredRecord]:
        first, *others = original(reader)
        yield first._replace(value=first.value + b"\0")
        yield from others

    assert list(read(repo.reader(point)))
    monkeypatch.setattr(RunReader, "records", altered)
    with pytest.raises(BackstayError) as raised:
        list(read(repo.reader(point)))
    assert isinstance(raised.value, errors.PointUnproven)


@pytest.mark.parametrize("changed", [{"state_digest": "0" * 64}, {"revision": Revision(3)}], ids=["state", "revision"])
def test_runs_that_end_elsewhere_than_their_point_are_refused(changed: dict[str, Any]) -> None:
    repo = SampleRepository()
    reader = repo.reader(repo.back_up(small_history()).manifest)
    assert reader.chain()
    reader.facts = replace(reader.facts, **changed)
    with pytest.raises(BackstayError) as raised:
        reader.chain()
    assert isinstance(raised.value, errors.PointUnproven)


def test_a_chain_whose_runs_are_missing_doubled_or_in_another_order_is_refused() -> None:
    repo, cluster = SampleRepository(), small_history()
    for number in range(3):
        cluster.put(b"a", b"%d" % number)
        repo.back_up(cluster)
    point = repo.catalogue().points[-1]
    base, first, second = point.of_kind(ObjectClass.BASE, ObjectClass.STATE)
    reader = repo.reader(point)
    assert len(reader.chain()) == 3
    wrong = {
        (first, second): "begins at revision",
        (base, base, first, second): "begins at revision",
        (base, second, first): "does not continue from the previous file",
        (base, first, first, second): "begins at revision",
        (base, second): "does not continue from the previous file",
        (base, first): "the backup's data files end at revision",
    }
    for runs, why in wrong.items():
        reader.manifest = replace(point, runs=runs)
        with pytest.raises(BackstayError) as raised:
            reader.chain()
        assert (raised.value.kind, why in raised.value.why) == (errors.PointUnproven.kind, True), raised.value.why


BASE, STATE = ObjectClass.BASE, ObjectClass.STATE


@pytest.mark.parametrize(
    ("runs", "is_whole"),
    [
        ([(BASE, 0, 5, "", "a"), (STATE, 5, 9, "a", "end")], True),
        ([(BASE, 0, 5, "", "a"), (STATE, 7, 9, "a", "end")], True),  # revisions 6 and 7 were compacted
        ([(BASE, 0, 8, "", "end")], True),  # so was revision 9
        ([(BASE, 0, 5, "", "a"), (STATE, 4, 9, "a", "end")], False),
        ([(BASE, 0, 5, "", "a"), (STATE, 5, 9, "b", "end")], False),
        ([(BASE, 0, 5, "", "a"), (BASE, 5, 9, "a", "end")], False),
        ([(BASE, 1, 9, "", "end")], False),
        ([(STATE, 0, 9, "", "end")], False),
        ([(BASE, 0, 10, "", "end")], False),
        ([(BASE, 0, 9, "", "a")], False),
    ],
)
def test_the_runs_of_a_point_are_one_chain_up_to_its_state(
    runs: list[tuple[ObjectClass, int, int, str, str]], is_whole: bool
) -> None:
    repo = SampleRepository()
    reader = repo.reader(repo.back_up(small_history()).manifest)
    reader.facts = replace(reader.facts, revision=9, state_digest="end")
    names_of = ("kind", "start", "end", "before", "after")
    chain: Any = [
        SimpleNamespace(name="run", footer=SimpleNamespace(**dict(zip(names_of, run, strict=True)))) for run in runs
    ]
    if is_whole:
        reader._check_chain(chain)
        return
    with pytest.raises(BackstayError) as raised:
        reader._check_chain(chain)
    assert isinstance(raised.value, errors.PointUnproven)


def test_a_point_of_many_runs_is_read_in_smaller_parts() -> None:
    """Each run is open at once, and their windows must fit into memory."""
    repo = SampleRepository()
    repository, point = repo.repository(), repo.back_up(small_history()).manifest
    windows = [PointReader(repository, replace(point, runs=point.runs[:1] * count))._window for count in (1, 24, 9999)]
    assert windows == [WINDOW_BYTES, 2 << 20, 256 << 10]


def test_the_newest_record_of_a_key_is_that_of_the_point() -> None:
    repo, cluster = SampleRepository(), Cluster()
    for key in (b"kept", b"deleted", b"vanished"):
        cluster.put(key, b"1")
    repo.back_up(cluster)
    cluster.put(b"kept", b"2")
    cluster.delete(b"vanished")
    cluster.compact(cluster.revision)
    repo.back_up(cluster)
    cluster.delete(b"deleted")
    reader = repo.reader(repo.back_up(cluster).manifest)
    newest = reader.newest(b"kept")
    assert newest is not None and newest.value == next(each.value for each in reader.state() if each.key == b"kept")
    assert [reader.newest(key) for key in (b"deleted", b"vanished", b"never")] == [None] * 3


def test_a_run_of_another_lineage_is_refused() -> None:
    repo = SampleRepository()
    reader = repo.reader(repo.back_up(small_history()).manifest)
    reader.manifest = replace(reader.manifest, lineage="0123456789abcdef")
    with pytest.raises(BackstayError) as raised:
        reader.run(reader.manifest.runs[0])
    assert isinstance(raised.value, errors.ChainBroken)


def test_a_merged_run_stands_only_for_the_row_that_it_replaces(repo: MaintainedRepository) -> None:
    (lineage,) = read_catalogue(repo.repository()).lineages
    stored = stored_runs(repo.repository())
    (row,) = rows_of(lineage.manifests)
    point = next(each for each in lineage.states.points if row.run.name in each.replaced)
    assert [run.name for run in replaced_by(row, point, stored, ())] == list(row.row.replaces)
    forged = MergedRow(replace(row.row, replaces=row.row.replaces[1:]), row.run, row.sequence, row.time)
    assert replaced_by(forged, point, stored, ()) == ()


def test_lost_history_is_distinguished_from_dropped_history(repo: MaintainedRepository) -> None:
    point = repo.catalogue().points[0]
    stored = stored_runs(repo.repository())
    without = {name: size for name, size in stored.items() if "/history/" not in name}
    assert without != stored
    assert not as_stored(point, without).is_state_only
    doubtful = replace(point, may_lack_history=True)
    assert as_stored(doubtful, without).is_state_only and not as_stored(doubtful, stored).is_state_only


def test_a_writer_that_always_loses_the_race_ends_with_commit_lost(tmp_path: Path) -> None:
    """Each time it has found a free number, a backup takes it."""

    store, cluster = OvertakingStore(), Cluster()
    repo = MaintainedRepository(store=store, spill=tmp_path)
    cluster.put(b"a", b"1")
    point = repo.back_up(cluster).manifest
    store.before = lambda: repo.back_up(cluster)
    with pytest.raises(BackstayError) as raised:
        repo.expire([point])
    assert (raised.value.kind, store.commits) == (errors.CommitLost.kind, ATTEMPTS)
    store.before = None
    assert repo.assert_all_restore() == 1 + ATTEMPTS


def test_a_point_names_the_slots_that_open_each_of_its_runs(tmp_path: Path) -> None:
    """Its base may be sealed with the key of an earlier day; the emergency kit holds what the point names."""
    repo, cluster = MaintainedRepository(spill=tmp_path), small_history()
    repo.back_up(cluster)
    repo.epoch = new_epoch(repo.now, repo.entropy)
    cluster.put(b"a", b"later")
    repo.back_up(cluster)
    point = repo.catalogue().points[-1]
    headers = [decode_header(b"".join(repo.store.get(run.name, length=HEADER_SIZE)), "it") for run in point.runs]
    epochs = {header.epoch for header in headers}
    assert len(epochs) == 2
    assert {object_names.slot_epoch(slot.name) for slot in point.slots} == epochs


def test_a_recipient_of_a_newer_release_ends_a_backup_and_is_not_left_out(monkeypatch: pytest.MonkeyPatch) -> None:
    """A dead key service may be left out until the next backup; anybody else could never read this one."""
    repo, original = SampleRepository(), Repository.wrap
    left_out = repo.repository().trust.recipients[0]

    def wrap(repository: Repository, key: EpochKey, recipient: TrustedRecipient) -> bytes:
        if recipient == left_out:
            raise errors.RepositoryNewer("a recipient of an unknown type", where=recipient.id)
        return original(repository, key, recipient)

    monkeypatch.setattr(Repository, "wrap", wrap)
    with pytest.raises(BackstayError) as raised:
        repo.back_up(small_history())
    assert isinstance(raised.value, errors.RepositoryNewer)


def test_only_revisions_above_the_compacted_one_count_as_proven() -> None:
    repo, cluster = SampleRepository(), small_history()
    point = repo.back_up(cluster).manifest
    mains = {int.from_bytes(key[:8], "big") for key, _ in cluster.elements()}
    assert cluster.compact_revision in mains
    assert repo.reader(point).proven_revisions() == len([each for each in mains if each > cluster.compact_revision])
    repo, whole = SampleRepository(), Cluster()
    for number in range(3):
        whole.put(b"a", b"%d" % number)
    assert repo.reader(repo.back_up(whole).manifest).proven_revisions() == 3


def test_entries_and_digests_that_differ_from_the_backup_are_refused() -> None:
    repo = SampleRepository()
    reader = repo.reader(repo.back_up(small_history()).manifest)
    facts = reader.facts
    reader.require_digest(facts.records_digest)
    assert list(reader.entries())
    reader.facts = replace(facts, entries_digest="0" * 64)
    for refused in (
        lambda: next(reader.entries()),
        lambda: reader.require_digest(facts.state_digest),
        lambda: PointReader(repo.repository(), without_history(reader.manifest)).require_digest(facts.records_digest),
    ):
        with pytest.raises(BackstayError) as raised:
            refused()
        assert isinstance(raised.value, errors.PointUnproven)
