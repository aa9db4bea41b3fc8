"""Points whose history has faded: they give back their own revision, say that they hold no other, and can be taken back in time."""

import random
from datetime import timedelta
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.restore.restore import plan_restore
from backstay.backups.restore.verify import verify
from backstay.backups.retention.mark import commit_change, undelete
from backstay.backups.retention.sweep import ClusterPolicy, sweep
from backstay.crypto.object_encryption import ObjectClass
from backstay.errors import BackstayError
from backstay.policy.retention.policy import Policy, Rule
from backstay.repository.lineage.catalogue import facts_of, read_catalogue
from backstay.repository.lineage.maintenance_changes import Sweep
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.points.key_reader import PointView
from backstay.repository.points.selection import choose
from backstay.repository.retention.holds import put_hold
from backstay.repository.retention.pins import pinned
from backstay.snapshot.verification_level import Level
from backstay.telemetry import SilentProgress
from tests.support.backups.forged_commits import Forger
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import Cluster

HOUR = timedelta(hours=1)
POINTS = 4
HOURLY = Policy((Rule.parse("1h:30d"),), all_within=HOUR, minimum_points=1, minimum_span=timedelta(0))


@pytest.fixture
def repo(tmp_path: Path) -> MaintainedRepository:
    """Points at revisions 4, 7, 10 and 13, an hour apart; each holds the three revisions that it added."""
    repo, cluster = MaintainedRepository(spill=tmp_path), Cluster()
    cluster.put(b"goes", b"1")
    for number in range(POINTS):
        cluster.put(b"a", b"%d" % number)
        if number == 1:
            cluster.delete(b"goes")
        else:
            cluster.put(b"a", b"%d again" % number)
        if number:
            cluster.put(b"b", b"%d" % number)
        repo.back_up(cluster)
        repo.pass_time(minutes=45)
    return repo


def faded(repo: MaintainedRepository) -> list[int]:
    return [each.sequence for each in repo.catalogue().points if each.is_state_only]


def histories(repo: MaintainedRepository) -> set[str]:
    return {name for name in repo.run_names() if "/history/" in name}


def test_a_revision_that_has_faded_is_refused_and_the_nearest_are_named(repo: MaintainedRepository) -> None:
    points = repo.catalogue().points
    assert choose(repo.repository(), points, "6").revision == 6
    repo.fade(points[:2])
    points = repo.catalogue().points
    for own in ("4", "7"):
        assert choose(repo.repository(), points, own).revision is None
    # The last two points still hold it: each has the history since the first base.
    assert choose(repo.repository(), points, "6").point.sequence == 3
    repo.fade(points)
    points = repo.catalogue().points
    with pytest.raises(BackstayError) as raised:
        choose(repo.repository(), points, "6")
    assert isinstance(raised.value, errors.PointNotFound)
    assert "at revision 4" in str(raised.value)
    assert "at revision 7" in str(raised.value)


def test_a_deleted_key_is_found_in_the_last_point_that_holds_it(repo: MaintainedRepository) -> None:
    points = repo.catalogue().points
    within = choose(repo.repository(), points, "before-delete:goes")
    assert within.revision is not None
    repo.fade(points)
    alone = choose(repo.repository(), repo.catalogue().points, "before-delete:goes")
    assert (alone.point.sequence, alone.revision) == (1, None)


def test_a_look_into_a_faded_point_sees_its_own_revision_alone(repo: MaintainedRepository) -> None:
    repo.fade(repo.catalogue().points[2:3])
    point = repo.catalogue().points[2]
    view = PointView(repo.reader(point))
    assert view.compact_revision == view.revision == facts_of(repo.repository(), point).compact_revision
    assert {record.key: record.main for record in view.alive(view.revision)} == {b"a": 9, b"b": 10}
    assert [(record.key, record.main) for record in view.records(b"a", b"b")] == [(b"a", 9)]
    assert view.newest(b"goes", view.revision) is None
    with pytest.raises(BackstayError) as raised:
        plan_restore(repo.reader(point), Path("/nowhere/x"), revision=view.revision - 1)
    assert isinstance(raised.value, errors.PointNotFound)


def test_faded_points_verify_up_to_rebuilt_after_their_history_is_gone(repo: MaintainedRepository) -> None:
    repo.fade(repo.catalogue().points)
    repo.pass_time(days=2)
    assert repo.sweep().removed
    assert not histories(repo)
    repository, catalogue = repo.repository(), repo.catalogue()
    done = verify(
        repository, catalogue, catalogue.points, Level.REBUILT,
        spill=repo.spill, entropy=repo.entropy, progress=SilentProgress(),
    )  # fmt: skip
    assert [each.reached for each in done.points] == [Level.REBUILT] * POINTS
    assert not done.findings
    assert repo.assert_all_restore() == POINTS


def test_history_comes_back_until_a_sweep_has_let_it_go(repo: MaintainedRepository) -> None:
    before = histories(repo)
    repo.fade(repo.catalogue().points)
    assert len(repo.recallable()) == POINTS
    assert repo.sweep().removed == 0
    repo.recall(repo.catalogue().points)
    assert faded(repo) == []
    assert repo.assert_all_restore() == POINTS
    repo.pass_time(days=2)
    assert repo.sweep().removed == 0
    assert histories(repo) == before
    repo.fade(repo.catalogue().points)
    repo.pass_time(days=2)
    repo.sweep()
    assert repo.recallable() == ()
    with pytest.raises(BackstayError) as raised:
        undelete(repo.repository(), repo.catalogue(), repo.catalogue().points, "x", repo.writer, now=repo.now)
    assert isinstance(raised.value, errors.PointNotExpired)


def test_an_early_merge_keeps_history_that_can_still_be_recovered(repo: MaintainedRepository) -> None:
    points = repo.catalogue().points
    repo.fade(points)
    repo.expire(points[1:3])
    assert repo.merge().rows == 1
    repo.recall([*repo.catalogue().points, *repo.catalogue().expired])
    assert faded(repo) == []
    assert repo.assert_all_restore() == POINTS


@pytest.mark.parametrize("why", ["held", "in use"])
def test_a_held_point_and_one_in_use_keep_their_history(repo: MaintainedRepository, why: str) -> None:
    points = repo.catalogue().points
    kept = {run.name for run in points[0].runs}
    repo.fade(points)
    repo.pass_time(days=2)
    if why == "held":
        put_hold(repo.repository(), points[:1], "why", None, repo.writer, now=repo.now, entropy=repo.entropy)
        repo.sweep()
    else:
        with pinned(repo.repository(), points[0], clock=repo.clock, entropy=repo.entropy):
            repo.sweep()
    assert kept <= repo.run_names()
    assert histories(repo) == {name for name in kept if "/history/" in name}
    assert repo.assert_all_restore() == POINTS


def test_a_stolen_agents_key_cannot_let_the_history_go_that_the_policy_keeps(repo: MaintainedRepository) -> None:
    points = repo.catalogue().points
    repo.fade(points)
    repo.pass_time(days=2)
    with pytest.raises(BackstayError) as raised:
        sweep(repo.repository(), repo.writer, clock=repo.clock)
    assert isinstance(raised.value, errors.RetentionRefused)
    assert "lose their revision history" in str(raised.value)
    sweep(repo.repository(), repo.writer, clock=repo.clock, policies=[ClusterPolicy(HOURLY, "other")])
    assert {run.name for each in points for run in each.runs} <= repo.run_names()
    sweep(repo.repository(), repo.writer, clock=repo.clock, policies=[ClusterPolicy(HOURLY, "prod")])
    wanted = {run.name for each in points[-2:] for run in each.of_kind(ObjectClass.HISTORY)}
    assert histories(repo) == wanted


def test_a_sweep_commit_alone_deletes_nothing_that_the_policy_keeps(repo: MaintainedRepository) -> None:
    points = repo.catalogue().points
    every = histories(repo)
    _declare(repo, Sweep((), tuple(sorted(every)), None))
    assert faded(repo) == [1, 2, 3, 4]
    repo.pass_time(days=2)
    sweep(repo.repository(), repo.writer, clock=repo.clock, policies=[ClusterPolicy(HOURLY, "prod")])
    assert histories(repo) == {run.name for each in points[-2:] for run in each.of_kind(ObjectClass.HISTORY)}


def _declare(repo: MaintainedRepository, change: Sweep) -> Manifest:
    lineage = read_catalogue(repo.repository()).lineages[0]
    return commit_change(
        repo.repository(), change, repo.writer, lineage=lineage.id, cluster="prod", since=lineage.last, now=repo.now
    )  # fmt: skip


def test_a_recall_of_history_that_is_gone_leaves_the_points_as_they_were(repo: MaintainedRepository) -> None:
    points = repo.catalogue().points
    repo.fade(points)
    repo.pass_time(days=2)
    repo.sweep()
    assert not histories(repo)
    Forger(repo, repo.writer).recall(points)
    for point in repo.catalogue().points:
        reader = repo.reader(point)
        assert reader.manifest.is_state_only
        assert sorted(record.element for record in reader.everything()) == repo.states[point.id]


def test_a_point_that_has_lost_a_part_of_its_history_gives_back_its_own_revision(repo: MaintainedRepository) -> None:
    points = repo.catalogue().points
    lost = points[-1].of_kind(ObjectClass.HISTORY)[0].name
    assert len(points[-1].of_kind(ObjectClass.HISTORY)) > 1
    _declare(repo, Sweep((), (lost,), None))
    Forger(repo, repo.writer).recall(points)
    assert faded(repo) == []
    assert repo.assert_all_restore() == POINTS
    repo.store.delete(lost)
    for point in repo.catalogue().points:
        reader = repo.reader(point)
        has_lost = lost in {run.name for run in point.of_kind(ObjectClass.HISTORY)}
        assert reader.manifest.is_state_only is has_lost
        assert sorted(record.element for record in reader.everything()) == (
            repo.states[point.id] if has_lost else repo.held[point.id][0]
        )


def test_a_compacted_deletion_stays_before_the_recreation_of_its_key_after_a_merge(tmp_path: Path) -> None:
    repo = MaintainedRepository(spill=tmp_path)
    cluster = Cluster()
    for number in range(200):
        cluster.put(b"other-%d" % number, random.Random(number).randbytes(500))
    cluster.put(b"key", b"first")
    first = repo.back_up(cluster).manifest
    cluster.delete(b"key")
    cluster.put(b"a", b"1")
    cluster.compact(cluster.revision, keeps_tombstones=False)
    between = [repo.back_up(cluster).manifest]
    cluster.put(b"key", b"second")
    between.append(repo.back_up(cluster).manifest)
    cluster.put(b"a", b"2")
    repo.back_up(cluster)
    repo.expire([first, *between])
    assert repo.merge().merges.rows
    for _ in range(2):
        repo.pass_time(days=3)
        repo.merge()
        repo.sweep()
    view = PointView(repo.reader(repo.catalogue().points[-1]))
    assert [record.tombstone for record in view.versions(b"key")] == [False, True, False]
