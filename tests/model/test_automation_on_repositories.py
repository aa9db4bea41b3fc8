"""Days of automation with real repositories and plain files, in memory, that are down and full at times: all points come back.

What tests/support/backups/days.py simulates is real here: a cluster that changes, sealed points on what the writer remembers,
verification, retention, and a maintainer every day with the identity. Simulated are time, the wire, and the storages' troubles.
"""

from datetime import timedelta
from pathlib import Path

import pytest

from backstay.backups.agent.journal import RunMemory
from backstay.backups.agent.maintainer import maintain
from backstay.backups.agent.scheduler import Agent
from backstay.backups.agent.status import judge
from backstay.backups.agent.status_facts import CopyStatus
from backstay.backups.restore.verify import verify
from backstay.errors import ExitStatus
from backstay.policy.retention.periods import Period
from backstay.policy.tiers import Tier
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.notes.verification_results import read_facts
from backstay.snapshot.verification_level import Level
from backstay.telemetry import SilentProgress
from tests.support.backups.days import DAY, PLACES
from tests.support.backups.sample_repository import entropy_of
from tests.support.backups.simulated_deployment import OUTAGES, SimulatedDeployment
from tests.support.backups.workers import SequentialWorkers

DAYS = 3


@pytest.mark.extended
def test_old_backups_are_marked_and_swept_and_the_rest_can_be_restored(tmp_path: Path) -> None:
    one_day = Tier("one-day", Period.parse("2h"), Period.parse("1d"), Period.parse("1h"), Period.parse("2h"))
    deployment, memory = SimulatedDeployment(tmp_path, one_day, ()), RunMemory()
    world = deployment.world
    agent = Agent(
        deployment.promise, deployment.copies(readable=False), deployment.read, clock=world, workers=SequentialWorkers()
    )  # type: ignore[arg-type]
    maintained, marked, swept, made = 1.1 * DAY, 0, 0, 0
    while world.time < 4.5 * DAY:
        run = agent.run(memory)
        assert run.exit_status is ExitStatus.OK, run
        memory, made = run.memory, made + bool(run.due)
        marked += sum(each.check.removed for each in run.outcomes if each.check is not None and each.name == "near")
        if world.time >= maintained:
            report = maintain(deployment.promise, deployment.copies(readable=True), memory, clock=world)
            assert report.exit_status is ExitStatus.OK, report
            memory, maintained = report.memory, maintained + DAY
            near = report.outcomes[0].result
            assert near is not None
            swept += near.swept
        world.sleep(max((run.next_start - world.now()).total_seconds(), 0) // 60 * 60 + 60)
    repository = deployment.repositories["near"].repository()
    catalogue = read_catalogue(repository).require_intact()
    assert marked > 20
    assert swept > 0
    assert len(catalogue.points) + marked == made
    assert len(catalogue.points) < 20
    verified = verify(
        repository, catalogue, catalogue.points, Level.REBUILT,
        spill=tmp_path, entropy=entropy_of(9), progress=SilentProgress(),
    )  # fmt: skip
    assert {each.reached for each in verified.points} == {Level.REBUILT}


@pytest.mark.extended
def test_three_days_with_real_repositories(tmp_path: Path) -> None:
    deployment = SimulatedDeployment(tmp_path)
    world, memory = deployment.world, RunMemory()
    agent = Agent(
        deployment.promise, deployment.copies(readable=False), deployment.read, clock=world, workers=SequentialWorkers()
    )  # type: ignore[arg-type]
    statuses: set[ExitStatus] = set()
    maintained = 0.5 * DAY
    longest, last_good = 0.0, 0.0
    while world.time < DAYS * DAY:
        if world.time >= maintained:
            report = maintain(deployment.promise, deployment.copies(readable=True), memory, clock=world)
            assert report.exit_status in (ExitStatus.OK, ExitStatus.WARNINGS), report
            memory, maintained = report.memory, maintained + DAY
        run = agent.run(memory)
        memory = run.memory
        if run.due:
            statuses.add(run.exit_status)
        if any(each.stored for each in run.outcomes):
            if not any(
                each.what in ("source", "clock") and last_good <= each.end and each.start <= world.time
                for each in OUTAGES
            ):
                longest = max(longest, world.time - last_good)
            last_good = world.time - 20
        wait = (run.next_start - world.now()).total_seconds()
        world.sleep(max(wait, 0) // 60 * 60 + 60)
    assert longest <= deployment.promise.rpo.total_seconds()
    assert statuses == {ExitStatus.OK, ExitStatus.WARNINGS, ExitStatus.SOURCE_UNREACHABLE}
    for name, place in deployment.repositories.items():
        repository = place.repository()
        catalogue = read_catalogue(repository).require_intact()
        assert len(catalogue.points) > 60
        verified = verify(
            repository, catalogue, catalogue.points[-3:], Level.REBUILT,
            spill=tmp_path, entropy=entropy_of(9), progress=SilentProgress(),
        )  # fmt: skip
        assert [each.reached for each in verified.points] == [Level.REBUILT] * 3, name
        levels = {each.level for fact in read_facts(repository) for each in fact.points}
        assert {"intact", "authentic", "rebuilt"} <= levels
        assert place.live(catalogue.points[-1]).keys() == deployment.cluster.live().keys()
    looks = {}
    for copy in deployment.copies(readable=False):
        with copy.open() as opened:
            looks[copy.name] = opened.state(world.now())
    standing = judge(
        "prod",
        deployment.promise,
        [CopyStatus(name, "", "", PLACES[name], look) for name, look in looks.items()],
        world.now(),
    )
    assert standing.findings == ()
    assert standing.exit_status is ExitStatus.OK
    assert standing.rebuilt is not None
    assert standing.rebuilt.seconds is not None
    later = judge("prod", deployment.promise, standing.copies, world.now() + timedelta(hours=1))
    assert later.exit_status is ExitStatus.NOT_RESTORABLE
    assert [each.code for each in later.findings] == ["rpo-breached"]
