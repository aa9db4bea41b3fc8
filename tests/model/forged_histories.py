"""Random histories of a repository with somebody in it who has a signing key and means harm: what he signs costs no point.

    forged_history(7, directory)

Honest are a host that backs up and a maintainer that marks by a policy, merges and sweeps. The thief has the host's key, the
maintainer's, or a revoked one, and forges every kind of commit. What is true is what the honest manifests alone say; before
every sweep it is asked what policy and holds still need of that, and behind it all of it must be there.
"""

import random
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import timedelta
from functools import lru_cache
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.retention.mark import apply, recallable, undelete
from backstay.backups.retention.merge import merge
from backstay.backups.retention.plan import make_plan
from backstay.backups.retention.policy_check import every_point, judge, read_marked_points, stored_runs
from backstay.backups.retention.sweep import ClusterPolicy, sweep
from backstay.crypto.object_encryption import ObjectClass
from backstay.crypto.signatures import SigningKey
from backstay.errors import BackstayError
from backstay.formats.mvcc import decode_key_value
from backstay.policy.retention.decide import Kept
from backstay.policy.retention.guards import Guard
from backstay.policy.retention.policy import Policy, Rule
from backstay.repository import repository
from backstay.repository.lineage import catalogue
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.lineage.point_states import as_stored, point_states_of, without_history
from backstay.repository.points.draft import CommittedPoint
from backstay.repository.points.incremental import BaseRule
from backstay.repository.points.reader import PointReader
from backstay.repository.retention.holds import put_hold, read_holds
from backstay.repository.trust.documents import TrustedWriter
from backstay.repository.trust.update import put_trust, with_maintainers
from backstay.telemetry import SilentProgress
from tests.support.backups.forged_commits import FORGERIES, Forger
from tests.support.backups.maintained_repository import GRACE, MaintainedRepository
from tests.support.backups.repository_histories import step
from tests.support.backups.sample_repository import Cluster, SampleRepository

HISTORIES = 40
"""How many `make test-integration` runs; `make soak` continues from there."""
THIEVES = ("host", "maintainer", "revoked")
_MAINTAINER, _REVOKED = SigningKey(b"\1" * 32), SigningKey(b"\2" * 32)
_REFUSALS = (errors.RetentionRefused.kind, errors.SigningKeyInvalid.kind, errors.PointNotExpired.kind)


class AttackedRepository(MaintainedRepository):
    """A repository, its honest people, and a thief."""

    def back_up(self, cluster: Cluster, *, rule: BaseRule | None = None) -> CommittedPoint:
        self.clock.time = self.now
        point = SampleRepository.back_up(self, cluster, rule=rule)
        self.held[point.manifest.id] = ([], cluster.live())
        return point

    def __init__(self, source: random.Random, directory: Path, seed: int) -> None:
        super().__init__(seed=seed, plaintext=source.random() < 0.8, spill=directory)
        self.source = source
        self.thief = source.choice(THIEVES)
        days = source.choice((1, 2, 4))
        rule = Rule.parse(f"{source.choice(('6h', '1d', '2d'))}:{source.choice((8, 20, 60))}d")
        self.policy = Policy((rule,), timedelta(days=days), source.choice((1, 3)), timedelta(0), timedelta(0))
        self.knows_policy = source.random() < 0.8
        opened = self.opened()
        writers: Sequence[TrustedWriter] = (
            *opened.trust.writers,
            TrustedWriter(_MAINTAINER.public, "maintainer"),
            TrustedWriter(_REVOKED.public, "revoked", {}),
        )
        if source.random() < 0.4:
            writers = with_maintainers(read_catalogue(opened), writers, {_MAINTAINER.public})
        put_trust(opened, self.root, now=self.now, writers=writers)
        key = {"host": self.writer, "maintainer": _MAINTAINER, "revoked": _REVOKED}[self.thief]
        self.forger = Forger(self, key, seed=seed)
        self.held_points: set[str] = set()

    def true_points(self) -> list[Manifest]:
        """What honest manifests alone say, as far as it can be given back."""
        sizes, found = stored_runs(self.opened(readable=False)), []
        for lineage in read_catalogue(self.opened(readable=False)).lineages:
            every = sorted((*lineage.manifests, *lineage.ignored), key=lambda each: each.sequence)
            forged = [each for each in every if each.where in self.forger.forged]
            states = point_states_of([each for each in every if each not in forged], forged)
            points = (*states.points, *states.expired, *states.swept)
            found += [each for each in points if is_whole(each, sizes)]
        return found

    def mark(self) -> None:
        """What an honest maintainer marks."""
        opened = self.opened(readable=False)
        plan = make_plan(
            opened, read_catalogue(opened), [], read_holds(opened), self.policy,
            now=self.now, readable=lambda _: None, allowed=tuple(Guard),
        )  # fmt: skip
        apply(opened, plan, _MAINTAINER, now=self.now)

    def join(self) -> None:
        """Merge."""
        done = merge(
            self.opened(), _MAINTAINER, clock=self.clock, entropy=self.entropy, spill=self.spill,
            progress=SilentProgress(), proven=self.proven,
        )  # fmt: skip
        self.proven = done.merges.rows

    def hold(self) -> None:
        """Keep a point whatever anybody says."""
        point = self.source.choice(self.true_points())
        put_hold(self.opened(), [point], "why", None, _MAINTAINER, now=self.now, entropy=self.entropy)
        self.held_points.add(point.id)

    def forge(self) -> None:
        """One commit of any kind, against some or all points."""
        points = read_catalogue(self.forger.repository).points
        chosen = [each for each in points if self.source.random() < 0.5] if self.source.random() < 0.4 else points
        kind = self.source.choice((*sorted(FORGERIES), "release"))
        if kind == "release":
            self.forger.release([each.id for each in read_holds(self.opened(readable=False))])
        elif chosen:
            FORGERIES[kind](self.forger, chosen)

    def sweep_and_look(self) -> None:
        """An honest sweep, with everything there afterwards that is needed."""
        now = self.now
        before = {each.id: each for each in self.true_points()}
        stored, runs = {blob.name: blob for blob in self.store.list("manifests/")}, self.run_names()
        histories = {name: {run.name for run in each.of_kind(ObjectClass.HISTORY)} for name, each in before.items()}
        histories = {name: own for name, own in histories.items() if own <= runs}
        active = {
            point for hold in read_holds(self.opened(readable=False)) for point in hold.points
            if hold.forbids_deletion(now, GRACE)
        }  # fmt: skip
        # A false point that the host's key signed is one for everybody; it may stand for another one of its day.
        there = read_catalogue(self.opened(readable=False))
        false = [each for each in every_point(there, stored_runs(self.opened())) if each.where in self.forger.forged]
        judged = judge(there, [*before.values(), *false], stored, [], self.policy, now, kept=Kept(held=active))
        needed = {name for name in before if name in active or (self.knows_policy and name in judged.keep_reasons)}
        policies = [ClusterPolicy(self.policy)] if self.knows_policy else []
        try:
            done = sweep(
                self.opened(readable=self.source.random() < 0.5), _MAINTAINER, clock=self.clock, policies=policies,
                proven=self.proven,
            )  # fmt: skip
            self.proven = done.merges.rows
        except BackstayError as problem:
            if problem.kind not in _REFUSALS:
                raise
        after = {each.id: each for each in self.true_points()}
        lost = needed - after.keys()
        assert not lost, f"{len(lost)} of {len(needed)} points are gone that are needed"
        assert self.knows_policy or len(before) - len(after) <= max(1, 0.2 * (len(before) + len(self.forger.forged)))
        # Of what was whole before: history that went by the policy does not come back with a hold.
        sizes = stored_runs(self.opened(readable=False))
        for name in needed & histories.keys():
            if self.knows_policy and name in judged.keep_history:
                assert histories[name] <= sizes.keys(), name

    def assert_nothing_vanished(self) -> None:
        """Every true point is listed, or named as one that is about to go."""
        opened = self.opened(readable=False)
        there = read_catalogue(opened).require_intact()
        told = {each.id for each in (*there.points, *read_marked_points(opened, there))}
        vanished = {each.id for each in self.true_points()} - told
        assert not vanished, vanished

    def assert_comes_back(self) -> None:
        """With everything brought back that can be, each true point gives what the cluster held."""
        opened = self.opened()
        there = read_catalogue(opened).require_intact()
        going = recallable(there, stored_runs(opened))
        if going:
            undelete(opened, there, going, "test", _MAINTAINER, now=self.now, clock=self.clock)
        points: Mapping[str, Manifest] = {each.id: each for each in read_catalogue(self.opened()).points}
        for each in self.true_points():
            reader = PointReader(self.opened(), points[each.id])
            found = {record.key: record.value for record in reader.state() if not record.tombstone}
            live = {key: decode_key_value(value).value for key, value in found.items()}
            assert live == self.held[each.id][1], each.id


@contextmanager
def remembering() -> Iterator[None]:
    """Signed documents are read once each: the same bytes say the same, and a history reads them a thousand times."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(catalogue, "decode_manifest", lru_cache(2000)(catalogue.decode_manifest))
        patch.setattr(repository, "decode_trust", lru_cache(50)(repository.decode_trust))
        patch.setattr(repository, "decode_description", lru_cache(50)(repository.decode_description))
        yield


def is_whole(point: Manifest, sizes: Mapping[str, int]) -> bool:
    """Whether the state of a point can be read."""
    return all(sizes.get(run.name) == run.size for run in without_history(as_stored(point, sizes)).runs)


def forged_history(seed: int, directory: Path) -> AttackedRepository:
    """One history, checked after every step."""
    with remembering():
        return _forged_history(seed, directory)


def _forged_history(seed: int, directory: Path) -> AttackedRepository:
    source = random.Random(seed)
    repo, cluster = AttackedRepository(source, directory, seed), Cluster()
    for _ in range(source.randrange(5, 14)):
        for _ in range(source.randrange(1, 8)):
            step(cluster, source)
        repo.back_up(cluster, rule=BaseRule(timedelta(hours=source.choice((20, 900))), 99.0))
        for work, share in (
            (repo.forge, 0.4),
            (repo.mark, 0.4),
            (repo.join, 0.3),
            (repo.hold, 0.1),
            (repo.forge, 0.2),
        ):
            if source.random() < share:
                try:
                    work()
                except BackstayError as problem:
                    if problem.kind not in _REFUSALS:
                        raise
        repo.assert_nothing_vanished()
        repo.pass_time(hours=source.choice((1, 9, 25, 60, 200)))
        if source.random() < 0.6:
            repo.sweep_and_look()
    repo.assert_nothing_vanished()
    repo.assert_comes_back()
    return repo
