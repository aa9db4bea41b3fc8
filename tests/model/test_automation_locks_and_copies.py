"""Runs whose copies are locked, and whose near copy lets go what the far one holds: real repositories, a virtual clock."""

from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.agent.journal import RunMemory
from backstay.backups.agent.maintainer import maintain
from backstay.backups.agent.repository_destination import RepositoryCopy
from backstay.backups.agent.scheduler import Agent, AgentReport
from backstay.errors import ExitStatus
from backstay.findings.repositories import NOT_LOCKED
from backstay.policy.retention.periods import Period
from backstay.policy.tiers import Tier, retention_of
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.manifest import Manifest
from tests.support.backups.days import DAY, DOWN, Outage
from tests.support.backups.sample_repository import SampleRepository
from tests.support.backups.simulated_deployment import SimulatedDeployment
from tests.support.backups.workers import SequentialWorkers

FOUR_DAYS = Tier("four-days", Period.parse("4h"), Period.parse("4d"), Period.parse("1h"), Period.parse("4h"))
SHORT = retention_of(Period.parse("4h"), Period.parse("1d"))


class LockedDeployment(SimulatedDeployment):
    """The near copy keeps a day, is locked, and waits for the far one; the far one keeps four days."""

    def _repository_copy(self, name: str, repo: SampleRepository, *, readable: bool) -> RepositoryCopy:
        copy = super()._repository_copy(name, repo, readable=readable)
        if name != "near":
            return copy
        far = super()._repository_copy("far", self.repositories["far"], readable=False)
        return replace(
            copy,
            retention=SHORT,
            settings=replace(copy.settings, lock=SHORT),
            others=(far.opened,),
            promised=self.promise.keep,
        )

    def points(self, name: str) -> tuple[Manifest, ...]:
        return read_catalogue(self.repositories[name].repository()).require_intact().points

    def live(self, days: float, memory: RunMemory | None = None) -> tuple[RunMemory, list[AgentReport]]:
        memory, reports = memory or RunMemory(), []
        agent = Agent(
            self.promise, self.copies(readable=False), self.read, clock=self.world, workers=SequentialWorkers()
        )  # type: ignore[arg-type]
        while self.world.time < days * DAY:
            run = agent.run(memory)
            memory = run.memory
            if run.due:
                reports.append(run)
            self.world.sleep(max((run.next_start - self.world.now()).total_seconds(), 0) // 60 * 60 + 60)
        return memory, reports


@pytest.mark.extended
def test_the_local_copy_deletes_only_backups_that_the_remote_copy_has(tmp_path: Path) -> None:
    deployment = LockedDeployment(tmp_path, FOUR_DAYS, (Outage("far", 1.0 * DAY, 2.0 * DAY, DOWN),))
    deployment.live(3.4)
    near, far = deployment.points("near"), {each.time for each in deployment.points("far")}
    now = near[-1].time
    old = [each for each in near if now - each.time > timedelta(days=1, hours=12)]
    assert old
    # What the far copy missed while it was down stays here, however old; what it holds is gone but for the floors of a policy.
    missed = [each for each in old if each.time not in far]
    assert len(missed) >= 4
    assert len(old) - len(missed) <= 2
    assert len(far) > len(near)
    deployment.live(6.5)
    left = [each for each in deployment.points("near") if each.time in {each.time for each in missed}]
    assert len(left) <= 1, "once nobody is promised them any more they go"


@pytest.mark.extended
def test_stored_objects_are_locked_and_survive_a_sweep(tmp_path: Path) -> None:
    deployment = LockedDeployment(tmp_path, FOUR_DAYS, ())
    memory, reports = deployment.live(0.5)
    assert all(report.exit_status is ExitStatus.OK for report in reports)
    store, far = deployment.repositories["near"].store, deployment.repositories["far"].store
    newest = deployment.points("near")[-1]
    for name in (newest.where, *(each.name for each in newest.objects)):
        until = store.locked_until(name)
        assert until is not None, name
        kind = timedelta(days=3) if "/history/" in name else timedelta(days=1)
        assert until <= newest.time + kind
    assert far.locked_until(deployment.points("far")[-1].where) is None
    for step in range(1, 6):
        memory, _ = deployment.live(0.5 + step, memory)
        report = maintain(deployment.promise, deployment.copies(readable=True), memory, clock=deployment.world)
        memory = report.memory
        assert report.exit_status is ExitStatus.OK, report
        # Whatever a point that stays needs is there and can be locked for no shorter than the point is kept.
        for point in deployment.points("near"):
            if deployment.world.now() < point.time + timedelta(days=1):
                unlocked = [each.name for each in point.runs if store.locked_until(each.name) is None]
                assert not unlocked, f"day {step}, backup of {point.time}, merged runs: {list(point.replaced)}"
    assert len(deployment.points("near")) < 12


def test_a_storage_that_cannot_lock_is_a_warning_at_each_run_and_no_lost_point(tmp_path: Path) -> None:
    deployment = LockedDeployment(tmp_path, FOUR_DAYS, ())

    def refuse(name: str, until: object) -> None:
        raise errors.LockUnsupported("no locks here", where=name)

    deployment.repositories["near"].store.lock = refuse  # type: ignore[assignment, method-assign]
    _, reports = deployment.live(0.4)
    assert len(reports) > 1
    for report in reports:
        assert report.exit_status is ExitStatus.WARNINGS
        found = [each.code for outcome in report.outcomes for each in outcome.findings]
        assert found == [NOT_LOCKED.code] * len(found)
    assert len(deployment.points("near")) == len(reports)
