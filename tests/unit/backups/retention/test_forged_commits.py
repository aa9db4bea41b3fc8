"""Commits forged with a host's key: the maintainer deletes nothing because of them, and points come back with a revocation."""

import copy
from datetime import timedelta

import pytest

from backstay import errors
from backstay.backups.copy.transfer import copy_repository
from backstay.backups.retention.policy_check import notice
from backstay.backups.retention.sweep import ClusterPolicy, SweepResult, sweep
from backstay.crypto.object_encryption import ObjectClass
from backstay.crypto.signatures import SigningKey
from backstay.errors import BackstayError
from backstay.policy.retention.decide import decide
from backstay.policy.retention.points import Point
from backstay.policy.retention.policy import Policy, Rule
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.commit import put_slots
from backstay.repository.lineage.maintenance_changes import Merge, Row
from backstay.repository.points.incremental import BaseRule
from backstay.repository.points.reader import PointReader
from backstay.repository.repository import new_epoch
from backstay.repository.retention.holds import put_hold
from backstay.repository.retention.pins import pinned
from backstay.repository.retention.run_merge import RowWriter, merge_row
from backstay.repository.trust.documents import TrustedWriter
from backstay.repository.trust.update import plan_revocation, put_trust
from backstay.telemetry import SilentProgress
from tests.support.backups.forged_commits import FORGERIES, Forger
from tests.support.backups.maintained_repository import MaintainedRepository, SetClock, copied
from tests.support.backups.sample_repository import BEGIN, Cluster
from tests.support.services.memory_store import MemoryStore

POINTS = 8
ALL = Policy((Rule.parse("15m:30d"),), timedelta(days=30))
LONG = BaseRule(timedelta(days=900), 1e9)
KINDS = sorted(FORGERIES)
MAINTAINER, REVOKED = SigningKey(b"\1" * 32), SigningKey(b"\2" * 32)


@pytest.fixture(scope="module")
def prepared(tmp_path_factory: pytest.TempPathFactory) -> MaintainedRepository:
    """Points that rest on one base, two of them through a merged run; three hosts may or might write."""
    repo, cluster = MaintainedRepository(spill=tmp_path_factory.mktemp("prepared")), Cluster()
    for number in range(POINTS + 1):
        cluster.put(b"a", b"%d" % number)
        cluster.put(b"b-%d" % (number % 3), b"%d again" % number)
        repo.back_up(cluster, rule=LONG)
        repo.pass_time(hours=1)
    repo.expire(repo.catalogue().points[1:2])
    assert repo.merge().rows == 1
    repo.pass_time(days=8)
    repo.sweep()
    assert len(repo.catalogue().points) == POINTS
    repository = repo.opened()
    others = (TrustedWriter(MAINTAINER.public, "maintainer"), TrustedWriter(REVOKED.public, "revoked", {}))
    put_trust(repository, repo.root, now=repo.now, writers=(*repository.trust.writers, *others))
    return repo


@pytest.fixture
def repo(prepared: MaintainedRepository) -> MaintainedRepository:
    """The same for one test alone."""
    own = copy.copy(prepared)
    own.clock = SetClock()
    own.clock.time, own.held = prepared.clock.time, dict(prepared.held)
    own.store = copied(prepared.store, own.clock)
    return own


def swept(repo: MaintainedRepository, policy: Policy | None = ALL, *, identity: bool = False) -> SweepResult:
    repository = repo.opened(readable=identity)
    return sweep(
        repository,
        repo.writer,
        clock=repo.clock,
        policies=[ClusterPolicy(policy)] if policy else [],
        proven=repo.proven,
    )


def revoke(repo: MaintainedRepository, key: SigningKey, since: dict[str, int]) -> None:
    """Take the trust from a key from there on."""
    repository = repo.opened()
    writers = repository.trust.writers
    (own,) = (each for each in writers if each.key == key.public)
    revoked = plan_revocation(read_catalogue(repository), own, since).writer
    put_trust(repository, repo.root, now=repo.now, writers=[revoked if each is own else each for each in writers])


@pytest.mark.extended(after=19)
@pytest.mark.slow
@pytest.mark.parametrize("who", ["host", "host without a policy", "maintainer", "revoked"])
@pytest.mark.parametrize("kind", KINDS)
def test_no_forged_commit_lets_a_maintainer_delete_what_is_needed(
    repo: MaintainedRepository, kind: str, who: str
) -> None:
    key = {"maintainer": MAINTAINER, "revoked": REVOKED}.get(who, repo.writer)
    points = repo.catalogue().points
    last = {each.id: each.last for each in repo.catalogue().lineages}
    before, manifests = repo.run_names(), {blob.name for blob in repo.store.list("manifests/")}
    FORGERIES[kind](Forger(repo, key), points)
    if who == "revoked":
        assert [each.id for each in repo.catalogue().points] == [each.id for each in points]
        assert repo.assert_all_restore() == POINTS
    for _ in range(3):
        repo.pass_time(days=10)
        try:
            swept(repo, None if who == "host without a policy" else ALL)
        except BackstayError as problem:
            assert isinstance(problem, errors.RetentionRefused)
        assert before <= repo.run_names()
        assert manifests <= {blob.name for blob in repo.store.list("manifests/")}
    revoke(repo, key, {lineage: number + 1 for lineage, number in last.items()})
    assert [each.id for each in repo.catalogue().points] == [each.id for each in points]
    assert repo.assert_all_restore() == POINTS


def test_a_forged_merge_is_reported_and_backups_stay_readable(repo: MaintainedRepository) -> None:
    Forger(repo, repo.writer).merge(repo.catalogue().points)
    assert repo.assert_all_restore() == POINTS
    repo.pass_time(days=2)
    unread = swept(repo).merges
    assert (len(unread.unread), unread.findings) == (1, ())
    (found,) = swept(repo, identity=True).merges.findings
    assert found.code == "merge-wrong"
    repo.merge()
    repo.pass_time(days=2)
    swept(repo, identity=True)
    assert repo.assert_all_restore() == POINTS


def test_a_point_can_be_restored_behind_a_forged_gap_and_after_it_was_brought_back(repo: MaintainedRepository) -> None:
    points = repo.catalogue().points
    Forger(repo, repo.writer).gap(points[0].lineage)
    with pinned(repo.opened(), points[0], clock=repo.clock, entropy=repo.entropy) as pin:
        assert pin.is_put
    Forger(repo, repo.writer).sweep(points[:1])
    with pytest.raises(BackstayError), pinned(repo.opened(), points[0], clock=repo.clock, entropy=repo.entropy):
        pass
    repo.recall(repo.recallable())
    with pinned(repo.opened(), points[0], clock=repo.clock, entropy=repo.entropy) as pin:
        assert pin.is_put


@pytest.mark.parametrize("kind", ["sweep", "merge", "gap"])
def test_a_copy_of_a_forged_chain_is_swept_by_the_same_rules(repo: MaintainedRepository, kind: str) -> None:
    FORGERIES[kind](Forger(repo, repo.writer), repo.catalogue().points)
    target = MemoryStore(repo.clock)
    copy_repository(repo.opened(readable=False), target, progress=SilentProgress())
    before = {blob.name for blob in target.list()}
    assert repo.run_names() <= before
    repo.pass_time(days=3)
    if kind == "sweep":
        with pytest.raises(BackstayError) as raised:
            sweep(repo.opened(target, readable=False), None, clock=repo.clock)
        assert isinstance(raised.value, errors.RetentionRefused)
    sweep(repo.opened(target, readable=False), None, clock=repo.clock, policies=[ClusterPolicy(ALL)])
    assert before <= {blob.name for blob in target.list()}
    if kind != "sweep":
        assert repo.assert_all_restore(target) == POINTS


def test_a_backup_after_a_forged_merge_does_not_rest_on_it(repo: MaintainedRepository) -> None:
    Forger(repo, repo.writer).merge(repo.catalogue().points, count=5)
    cluster = Cluster()
    for number in range(40):
        cluster.put(b"a", b"%d" % number)
    repo.memory = None
    repo.back_up(cluster, rule=LONG)
    cluster.put(b"c", b"1")
    repo.back_up(cluster, rule=LONG)
    assert repo.assert_all_restore() == POINTS + 2


@pytest.mark.slow
@pytest.mark.parametrize("almost", [True, False])
def test_a_false_merge_of_a_false_merge_costs_nothing_and_holds_up_no_other_merge(
    repo: MaintainedRepository, *, almost: bool
) -> None:
    """The outer one says what the inner one says, which is not what was backed up."""
    points = repo.catalogue().points
    states = [run for run in points[-1].runs if run.kind in {ObjectClass.STATE, ObjectClass.MERGED}]
    thief = Forger(repo, repo.writer)
    inner = thief.merge_row(points[0].lineage, states[1:3], almost=almost)
    if almost:
        epoch = new_epoch(repo.now, repo.entropy)
        repository = repo.opened()
        repository.add_key(epoch)
        slots = put_slots(repository, epoch)
        writer = RowWriter(epoch, repo.now, repo.entropy, repo.spill)
        outer = merge_row(repository, points[0].lineage, (states[0], inner), 0, writer)
        change = Merge((Row(outer.name, (states[0].name, inner.name)),))
        thief.commit(points[0].lineage, change, runs=(outer,), slots=slots)
    else:
        thief.merge_row(points[0].lineage, (states[0], inner), almost=False)
    for _ in range(3):
        repo.pass_time(days=2)
        swept(repo, identity=True)
        repo.proven = swept(repo, identity=True).merges.rows
        assert {run.name for run in states} <= repo.run_names()
    repo.expire(points[4:7])
    done = repo.merge()
    assert done.rows == 1
    assert {each.code for each in done.merges.findings} == {"merge-wrong"}
    assert repo.assert_all_restore() == POINTS - 3


def test_backups_survive_the_revocation_of_the_writer_that_merged_them(repo: MaintainedRepository) -> None:
    """What a thief has merged rightly was proven, and the originals are gone when his key is revoked."""
    points = repo.catalogue().points
    last = points[-1].sequence
    repo.expire(points[2:5])
    assert repo.merge().rows == 1
    runs = repo.run_names()
    repo.pass_time(days=3)
    sweep(repo.opened(), MAINTAINER, clock=repo.clock, allow_many=True)
    assert not runs <= repo.run_names()
    revoke(repo, repo.writer, {points[0].lineage: last + 1})
    assert len(repo.catalogue().points) >= POINTS - 3
    assert {each.id for each in (*points[:2], *points[5:])} <= {each.id for each in repo.catalogue().points}
    for each in (*points[:2], *points[5:]):
        there = next(point for point in repo.catalogue().points if point.id == each.id)
        reader = PointReader(repo.opened(), there)
        assert {record.key: record.value for record in reader.state()}


def test_a_false_point_whose_runs_do_not_follow_holds_up_no_merge(repo: MaintainedRepository) -> None:
    points = repo.catalogue().points
    named = next(each for each in repo.catalogue().lineages[0].manifests if each.id == points[-1].id)
    thief = Forger(repo, repo.writer)
    thief.commit(named.lineage, None, runs=thief.disordered(named.runs), slots=named.slots, sealed=named.sealed)
    repo.expire(points[4:7])
    done = repo.merge()
    assert {each.code for each in done.merges.findings} <= {"row-broken"}
    repo.expire(repo.catalogue().points[-1:])
    assert repo.assert_all_restore() == POINTS - 3


def test_an_honest_merge_of_another_host_is_proven_before_anything_goes(repo: MaintainedRepository) -> None:
    repo.expire(repo.catalogue().points[2:5])
    assert repo.merge().rows
    before = repo.run_names()
    repo.proven = frozenset()
    repo.pass_time(days=2)
    assert len(swept(repo, Policy((Rule.parse("15m:9d"),))).merges.unread) == 1
    assert before <= repo.run_names()
    done = sweep(repo.opened(), repo.writer, clock=repo.clock, allow_many=True)
    assert done.removed
    assert not done.merges.doubtful
    assert repo.assert_all_restore() == POINTS - 3


def test_a_release_of_a_hold_counts_after_the_grace(repo: MaintainedRepository) -> None:
    points = repo.catalogue().points
    hold = put_hold(repo.opened(), points[:1], "evidence", None, repo.writer, now=repo.now, entropy=repo.entropy)
    repo.expire(points[:1])
    repo.pass_time(days=3)
    Forger(repo, repo.writer).release([hold.id])
    assert swept(repo, None).points == ()
    repo.pass_time(hours=25)
    assert swept(repo, None).points == (points[0].id,)


def test_backups_falsely_declared_deleted_are_reported_and_recovered_without_the_root_key(
    repo: MaintainedRepository,
) -> None:
    points = repo.catalogue().points
    repository = repo.opened()
    assert notice(repository, read_catalogue(repository)) == ""
    Forger(repo, repo.writer).sweep(points[:1], with_floor=False)
    assert "1 of 8 backups" in notice(repository, read_catalogue(repository))
    Forger(repo, repo.writer).sweep(points)
    assert repo.catalogue().points == ()
    assert "8 of 8 backups" in notice(repository, read_catalogue(repository))
    repo.recall(repo.recallable())
    assert [each.id for each in repo.catalogue().points] == [each.id for each in points]
    assert not any(each.is_state_only for each in repo.catalogue().points)
    assert notice(repository, read_catalogue(repository)) == ""
    assert repo.assert_all_restore() == POINTS


def test_a_lineage_that_claims_to_go_on_from_another_displaces_none_of_its_points() -> None:
    day = timedelta(days=1)
    real = [Point("a", number, "prod", BEGIN + number * day) for number in range(1, 30)]
    false = [Point("b", number, "prod", BEGIN + number * day + day / 2, parent="a") for number in range(1, 29)]
    policy = Policy((Rule.parse("1d:90d"),), timedelta(0), 1, timedelta(0), timedelta(0))
    now = BEGIN + 30 * day
    assert not decide(real, now, policy).drop
    assert not [each for each in decide([*real, *false], now, policy).drop if each.lineage == "a"]
