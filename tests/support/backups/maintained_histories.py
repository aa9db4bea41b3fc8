"""Random sequences of backups and maintenance operations on a single repository."""

import random
from datetime import timedelta
from pathlib import Path

from backstay.repository.points.incremental import BaseRule
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.repository_histories import step
from tests.support.backups.sample_repository import Cluster

HISTORIES = 15


def maintained_history(seed: int, directory: Path, rounds: int) -> MaintainedRepository:
    """Run `rounds` rounds of random writes, backups and maintenance, and check that the remaining backups can be restored."""
    source = random.Random(seed)
    repo, cluster = MaintainedRepository(seed=seed, spill=directory, plaintext=seed % 9 == 0), Cluster()
    gone: set[str] = set()
    for _ in range(rounds):
        for _ in range(source.randrange(0, 25)):
            step(cluster, source)
        if source.random() < 0.05:
            repo.memory = None  # Simulate losing the state directory.
        repo.back_up(cluster, rule=BaseRule(timedelta(hours=source.choice((20, 400))), source.choice((2.0, 99.0))))
        gone |= maintain(repo, source)
        repo.pass_time(hours=source.choice((0, 1, 9, 25, 200)))
    repo.assert_all_restore()
    assert all(run in repo.run_names() for each in repo.catalogue().points for run in (run.name for run in each.runs))
    assert {each.id for each in repo.catalogue().points}.isdisjoint(gone)
    assert repo.catalogue().points[-1].id == list(repo.held)[-1]
    return repo


def maintain(repo: MaintainedRepository, source: random.Random) -> set[str]:
    """Perform at most one random maintenance operation and return the IDs of the backups that it deleted."""
    what, catalogue = source.random(), repo.catalogue()
    if what < 0.3:
        going = [each for each in catalogue.points[:-1] if source.random() < 0.5]
        if going:
            repo.expire(going)
    elif what < 0.45:
        fading = [each for each in catalogue.points if source.random() < 0.4]
        if fading:
            repo.fade(fading)
    elif what < 0.55 and repo.recallable():
        repo.recall(source.sample(repo.recallable(), 1))
    elif what < 0.7:
        repo.merge()
    elif what < 0.9:
        before = {each.id for each in catalogue.points}
        swept = set(repo.sweep().points)
        assert swept.isdisjoint(before)
        repo.assert_all_restore()
        return swept
    return set()
