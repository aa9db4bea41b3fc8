"""The comparison of a snapshot with archive batches finds provable losses, and never accuses an intact etcd."""

import random
from pathlib import Path

import pytest

from backstay.history.archived_changes import ArchiveComparison
from backstay.history.fingerprint import fingerprint_of
from backstay.snapshot.opened import open_file
from tests.support.backups.archive_host import above
from tests.support.backups.sample_repository import Cluster

KEYS = (b"a", b"b", b"c", b"d")


def apply(cluster: Cluster, steps: str) -> Cluster:
    """Apply steps such as `a=1 -a`, which write and delete a key."""
    for step in steps.split():
        if step.startswith("-"):
            cluster.delete(step[1:].encode())
        else:
            cluster.put(*step.encode().split(b"="))
    return cluster


def comparison_with(cluster: Cluster, directory: Path) -> ArchiveComparison:
    with open_file(cluster.file(directory / "snapshot.db")) as store:
        return ArchiveComparison(fingerprint_of(store))


@pytest.mark.parametrize(
    ("archived", "present", "is_proven_after_compaction"),
    [
        pytest.param("a=1", "b=1 b=2 b=3", True, id="a key has an older mod_revision"),
        pytest.param("-a", "b=1 b=2 b=3", True, id="a deleted key is back"),
        pytest.param("a=1", "a=2 b=1 b=2", True, id="a revision has another value"),
        pytest.param("new=1", "a=1 b=1 b=2", True, id="a revision has another key"),
        pytest.param("a=1 a=2", "b=1 b=2 a=3", True, id="a key has too low a version"),
        pytest.param("-a", "b=1 a=1 b=2", True, id="a key was never deleted"),
        pytest.param("new=1", "other=1 other=2 b=1", True, id="a key was created unseen"),
        pytest.param("new=1", "b=1 b=2 b=3", False, id="a missing key may have been deleted"),
        pytest.param("a=1", "a=2 a=3 a=4", False, id="the evidence is overwritten"),
    ],
)
@pytest.mark.parametrize("compacts", [False, True], ids=["not compacted", "compacted"])
def test_a_reverted_etcd_contradicts_the_archive_unless_the_evidence_is_compacted(
    tmp_path: Path, archived: str, present: str, is_proven_after_compaction: bool, compacts: bool
) -> None:
    common = apply(Cluster(), "a=0 b=0")
    lost = apply(common.copy(), archived)
    reverted = apply(common.copy(), present)
    if compacts:
        reverted.compact(reverted.revision)
    comparison = comparison_with(reverted, tmp_path)
    evidence = comparison.contradiction(common.revision, lost.revision, above(lost, common.revision))
    assert bool(evidence) == (is_proven_after_compaction or not compacts)
    assert comparison.is_conclusive(lost.revision) == (not compacts)


@pytest.mark.parametrize("seed", range(30))
def test_no_batch_contradicts_the_etcd_that_it_came_from(tmp_path: Path, seed: int) -> None:
    """The snapshot may be older than a batch, and its compaction may be unfinished."""
    source = random.Random(seed)
    cluster = apply(Cluster(), "a=0")
    states = []
    for _ in range(30):
        keys = source.sample(KEYS, source.randint(1, 3))
        cluster.write([(key, None if key in cluster.live() and source.random() < 0.4 else b"v") for key in keys])
        states.append(cluster.copy())
    snapshot = source.choice(states)
    snapshot.compact(
        source.randint(2, snapshot.revision), keeps_tombstones=seed % 2 == 0, share=source.choice((0.5, 1))
    )
    comparison = comparison_with(snapshot, tmp_path)
    for start in range(1, cluster.revision):
        end = min(start + source.randint(1, 5), cluster.revision)
        records = sorted(record for record in above(cluster, start) if record.main <= end)
        assert comparison.contradiction(start, end, records) == ""
