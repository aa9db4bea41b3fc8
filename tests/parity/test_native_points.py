"""The extension makes the same points of the same stores as its twins in Python, and gives the same files back."""

import random
from contextlib import ExitStack
from pathlib import Path

import pytest

from backstay.backups.create.changed_records import compute
from backstay.backups.restore.rebuild import rebuild
from backstay.repository.points import native_records
from backstay.repository.points.key_reader import PointView
from backstay.repository.points.native_records import base_rows, proven_revisions
from backstay.repository.records import record_of
from backstay.repository.run.rows import decode_rows, encode_rows
from backstay.runtime import native
from backstay.snapshot.opened import OpenedStore, open_file
from backstay.telemetry import SilentProgress
from tests.support.backups.sample_repository import Cluster, SampleRepository, entropy_of, small_history
from tests.support.harness.native_twins import both

pytestmark = pytest.mark.skipif(native.absent is not None, reason=f"there is nothing to compare: {native.absent}")


def history(seed: int) -> Cluster:
    """Hundreds of writes, compacted somewhere, now and then with the compaction still at work."""
    chance, cluster = random.Random(seed), small_history(seed)
    keys = [b"/registry/%d" % number * chance.choice([1, 1, 30]) for number in range(40)]
    for _ in range(chance.choice([3, 400])):
        if chance.random() < 0.2:
            cluster.delete(*chance.sample(keys, 3))
        else:
            changes = [
                (key, bytes(chance.choice([0, 20, 3000]))) for key in chance.sample(keys, chance.choice([1, 1, 3]))
            ]
            cluster.write(changes, chance.choice([0, 0, 0x1234]))
    if chance.random() < 0.7:
        compacted = chance.randrange(9, cluster.revision + 1)
        cluster.compact(compacted, keeps_tombstones=chance.random() < 0.5, share=chance.choice([1, 1, 0.4]))
    return cluster


@pytest.mark.parametrize("seed", range(12))
def test_a_store_is_computed_and_put_into_rows_alike(
    seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = history(seed)
    with open_file(cluster.file(tmp_path / "db")) as store, ExitStack() as stack:
        native_result, python_result = both(lambda: compute(store))
        assert native_result == python_result
        assert not isinstance(native_result, str)
        classification = native_result.classification
        # Values stay in the file where the kernel has it in its cache, and are copied where it has not.
        monkeypatch.setattr(OpenedStore, "is_cached", seed % 2 == 0)
        rows = base_rows(store, classification, tmp_path, entropy_of(seed), stack)
        assert rows is not None
        kept = [(flags, record_of(*element)) for flags, element in classification.kept(store)]
        for is_state, found in zip((True, False), rows, strict=True):
            wanted = sorted(
                record
                for flags, record in kept
                if bool(flags & 1 and (flags & 2 or record.main == cluster.revision)) is is_state
            )
            assert found.count == len(wanted)
            while frame := found.next_frame(20_000):
                content, items, lowest, highest, first = frame
                batch, wanted = wanted[:items], wanted[items:]
                assert content == encode_rows(batch) and list(decode_rows(content, "")) == batch
                mains = [record.main for record in batch]
                assert (lowest, highest, first) == (min(mains), max(mains), batch[0].key)
            assert not wanted


@pytest.mark.parametrize("seed", range(8))
def test_a_point_is_rebuilt_alike_at_every_revision(seed: int, tmp_path: Path) -> None:
    repo, cluster = SampleRepository(spill=tmp_path), history(seed)
    repo.back_up(cluster)
    for _ in range(3):
        cluster.put(b"/registry/7", b"new")
        cluster.delete(b"/registry/8")
        committed = repo.back_up(cluster)
    reader = repo.reader(committed.manifest)
    assert proven_revisions(reader, tmp_path, entropy_of(seed), SilentProgress()) == reader.proven_revisions()
    revisions = {None, cluster.revision - 1, max(cluster.compact_revision, 1)}
    for revision in revisions:

        def rebuilt(revision: int | None = revision) -> object:
            pages: list[bytes] = []
            built = rebuild(
                repo.reader(committed.manifest), spill=tmp_path, entropy=entropy_of(seed), progress=SilentProgress(),
                sink=pages.extend, revision=revision,
            )  # fmt: skip
            return built, b"".join(pages)

        native_result, python_result = both(rebuilt)
        assert native_result == python_result


@pytest.mark.parametrize("seed", range(6))
def test_the_same_deletions_are_found(seed: int, tmp_path: Path) -> None:
    cluster, repo = history(seed), SampleRepository(spill=tmp_path)
    point = repo.back_up(cluster)
    revisions = range(cluster.revision // 2, cluster.revision)

    def seek(key: bytes) -> bytes:
        return b"/registry/2" if key.startswith(b"/registry/1") else key

    found, wanted = both(lambda: sorted(PointView(repo.reader(point.manifest)).deleted_keys(revisions, seek)))
    assert not isinstance(found, str)
    assert found == wanted


def test_room_is_asked_for_before_each_part_but_not_for_each_frame(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked: list[int] = []
    part, frame = 1 << 20, 1 << 10
    with native_records._SpillFile(tmp_path, 3 * part, part) as spill:
        for added in range(0, 3 * part, frame):
            monkeypatch.setattr(native_records, "grant_room", lambda *_, at=added: asked.append(at))
            spill.note_added(frame)
    assert asked == list(range(0, 3 * part, part // 4))
