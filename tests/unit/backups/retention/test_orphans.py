"""A failed verification is reported until the backup passes the same check, also after old results were deleted."""

import random
from pathlib import Path

import pytest

from backstay.backups.agent.repository_state import latest_of
from backstay.backups.retention.sweep import sweep
from backstay.repository.notes.verification_results import LEVELS, Fact, PointFact, put_fact, read_facts
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import small_history


@pytest.mark.extended(after=6)
@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
def test_a_failure_stands_until_the_check_that_failed_has_passed(seed: int, tmp_path: Path) -> None:
    chance, repo, cluster = random.Random(seed), MaintainedRepository(spill=tmp_path), small_history()
    points = []
    for number in range(3):
        cluster.put(b"number", b"%d" % number)
        points.append(repo.back_up(cluster).manifest)
        repo.pass_time(hours=1)
    failed_check: dict[str, int] = {}
    for _ in range(30):
        results = []
        for point in chance.sample(points, 2):
            wanted = chance.randrange(1, LEVELS.index("rebuilt") + 1)
            reached = chance.randrange(wanted) if chance.random() < 0.2 else wanted
            results.append(PointFact(point.lineage, point.sequence, LEVELS[reached], LEVELS[wanted]))
            if reached < wanted:
                failed_check[point.id] = reached + 1
            elif reached >= failed_check.get(point.id, len(LEVELS)):
                del failed_check[point.id]
        put_fact(repo.repository(), Fact(repo.now, "test", tuple(results)), repo.writer, repo.entropy)
        repo.pass_time(hours=24 * 31)
        sweep(repo.opened(readable=False), repo.writer, clock=repo.clock)
        facts = read_facts(repo.repository())
        for point in points:
            assert (latest_of([point], facts, repo.now).failed is not None) == (point.id in failed_check)
    assert len(facts) < 30, "old results are deleted"


def test_a_failure_ends_with_the_deletion_of_its_backup(tmp_path: Path) -> None:
    repo, cluster = MaintainedRepository(spill=tmp_path), small_history()
    old = repo.back_up(cluster).manifest
    repo.pass_time(hours=1)
    cluster.put(b"key", b"value")
    new = repo.back_up(cluster).manifest
    facts = [Fact(repo.now, "test", (PointFact(old.lineage, old.sequence, "listed", "intact"),))]
    assert latest_of([old, new], facts, repo.now).failed.point == old.id
    assert latest_of([new], facts, repo.now).failed is None
