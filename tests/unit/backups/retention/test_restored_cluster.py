"""After a restore of the cluster that a person has accepted, the backups from before it expire by the policy, like all others."""

from datetime import timedelta
from pathlib import Path

import pytest

from backstay.backups.agent.repository_state import read_heads
from backstay.backups.retention.mark import apply
from backstay.backups.retention.plan import make_plan
from backstay.backups.retention.sweep import ClusterPolicy, sweep
from backstay.policy.retention.policy import DAY, Count, Policy
from backstay.repository.notes.verification_results import Fact, PointFact
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import small_history
from tests.support.services.metered_store import MeteredStore

pytestmark = pytest.mark.slow

POLICY = Policy((), all_within=DAY, lineage_grace=3 * DAY, counts=(Count("daily", 3), Count("weekly", 4)))


def prune(repo: MaintainedRepository) -> None:
    repository, catalogue = repo.opened(readable=False), repo.catalogue()
    newest = catalogue.points[-1]
    fact = Fact(repo.now, "test", (PointFact(newest.lineage, newest.sequence, "coherent", "coherent"),))
    plan = make_plan(repository, catalogue, [fact], (), POLICY, now=repo.now, readable=lambda _: None, gradual=True)
    apply(repository, plan, repo.writer, now=repo.now)
    sweep(repository, repo.writer, clock=repo.clock, policies=[ClusterPolicy(POLICY)])


@pytest.mark.extended
def test_no_backup_from_before_a_restore_outlives_the_policy(tmp_path: Path) -> None:
    """Only the first backup after a restore names the history that it continues, and that backup is deleted within days."""
    repo, cluster = MaintainedRepository(spill=tmp_path), small_history()
    for day in range(42):
        if day in (9, 11):
            cluster = small_history()
            repo.release(repo.catalogue().points[-1:])
        cluster.put(b"day", b"%d" % day)
        repo.back_up(cluster)
        prune(repo)
        repo.now += DAY - timedelta(minutes=15)
    catalogue = repo.catalogue()
    assert len(catalogue.lineages) == 3
    assert repo.now - catalogue.points[0].time < POLICY.window
    assert all(lineage.branching is None for lineage in catalogue.lineages), "the link goes when nothing needs it"
    repo.assert_all_restore()


def test_the_newest_backup_is_found_without_reading_the_maintenance_of_an_ended_history(tmp_path: Path) -> None:
    """A run waits only seconds for this answer, and an ended history gets commits for as long as it has backups."""
    repo, cluster = MaintainedRepository(spill=tmp_path), small_history()
    cluster.put(b"lost", b"by the restore")
    before = repo.back_up(cluster).manifest
    restored = repo.back_up(small_history()).manifest
    assert restored.lineage != before.lineage
    for _ in range(20):
        repo.fade([before])
    repo.pass_time(hours=1)
    newest = repo.back_up(small_history()).manifest
    repository = repo.opened(store := MeteredStore(repo.store, repo.clock))
    opening = store.usage()["get"].calls
    assert read_heads(repository, repo.now).newest == (newest,)
    assert store.usage()["get"].calls - opening == 2
    assert read_heads(repository, newest.time - timedelta(minutes=1)).newest == (before, newest)
