"""Invariant checks and outage schedules for the multi-day backup simulation in `tests/support/backups/days.py`."""

import itertools
import random
from collections.abc import Sequence

from backstay.backups.agent.scheduler import AgentReport
from backstay.policy.tiers import Tier
from tests.support.backups.days import (
    CLOCK,
    DOWN,
    FULL,
    HANGING,
    MINUTE,
    RUNNER,
    SLOW,
    SOURCE,
    Outage,
    SimulatedClock,
    Simulation,
)

KINDS = (
    (SOURCE, DOWN), (RUNNER, DOWN), ("near", DOWN), ("far", DOWN), ("files", DOWN), ("near", FULL), ("far", SLOW),
    ("far", HANGING), (CLOCK, DOWN),
)  # fmt: skip


def outages_of(tier: Tier, end: float, *, seed: int) -> list[Outage]:
    """Generate outages of each type in turn, with recovery time in between. Durations range from minutes to several
    times the RPO.
    """
    chance = random.Random(seed)
    rpo = tier.rpo.length.total_seconds()
    found: list[Outage] = []
    time = 3 * rpo
    while True:
        for what, how in KINDS:
            length = chance.choice((rpo / 4, rpo, 3 * rpo))
            if how in (SLOW, HANGING):
                length = max(length, 3600.0)
            if time + length + 6 * rpo > end:
                return found
            step = chance.choice((-7200.0, -30.0, 45.0, 5400.0)) if what == CLOCK else 0.0
            found.append(Outage(what, time, time + length, how, step))
            time += length + chance.uniform(3, 6) * rpo


def check_life(world: SimulatedClock, tier: Tier, end: float) -> Simulation:
    """Run the simulation until `end` and check all backup guarantees."""
    simulation = Simulation(world, tier)
    simulation.watch = _Watch(simulation)
    simulation.until(end)
    check_rpo(simulation, end)
    reads_while_well(simulation)
    for copy in simulation.copies.values():
        assert copy.points, "a copy lost everything"
        # Guarantee P23: backups are re-verified within the configured interval.
        assert copy.longest_unverified < simulation.promise.verified_within
    return simulation


class _Watch:
    """A callback that checks after each scheduled run that the metrics match the simulated state."""

    def __init__(self, simulation: Simulation) -> None:
        self._life = simulation

    def __call__(self, report: AgentReport) -> None:
        life = self._life
        failed = {each.name for each in report.outcomes if each.failure is not None}
        for each in report.outcomes:
            assert life.metric("copy_up", each.name) == float(each.failure is None)
            assert (life.metric("copy_failures", each.name) > 0) == (each.failure is not None)
        if report.due:
            reached = any(each.stored is not None for each in report.outcomes)
            if reached or report.source_failure is not None:
                assert life.metric("source_up") == float(report.source_failure is None)
        if report.due and report.source_failure is None and not failed and len(report.outcomes) == len(life.copies):
            # The 3-2-1 rule is satisfied again once every repository has received the backup.
            assert life.metric("copies_missing") == 0
        # Skip the repository `near`, because the 3-2-1 backup rule is satisfied without it.
        for name in ("far", "files"):
            behind = self._behind(name)
            if behind is not None and not _stepped(life):
                assert (life.metric("copies_missing") > 0) or not behind
        if all(self._behind(name) is False for name in life.copies) and not failed and not _stepped(life):
            assert life.metric("copies_missing") == 0

    def _behind(self, name: str) -> bool | None:
        """Check whether the repository `name` lags behind the most up-to-date repository by at least one backup
        interval. Return `None` if it has no backups or the lag is too close to one interval to decide.
        """
        newest = {each: copy.points[-1].true for each, copy in self._life.copies.items() if copy.points}
        if name not in newest:
            return None
        lag = max(newest.values()) - newest[name]
        interval = self._life.promise.interval.total_seconds()
        # If the lag is close to one backup interval, the agent could reasonably reach either conclusion. The lag that
        # it sees depends on how long the backup took, and on whether a repository that timed out stored the backup
        # anyway.
        return None if 0.9 * interval < lag < interval + 120 else lag >= interval


def _stepped(simulation: Simulation) -> bool:
    return any(each.what == CLOCK and each.start <= simulation.world.time for each in simulation.world.outages)


def check_rpo(simulation: Simulation, end: float) -> None:
    """Assert that the RPO was met between consecutive successful backups, allowing for clock jumps and for outages of
    etcd or the backup host.
    """
    rpo = simulation.promise.rpo.total_seconds()
    retry = max(30.0, rpo / 15)
    goods, outages = simulation.goods, _blocking(simulation.world.outages)
    steps = [each for each in simulation.world.outages if each.what == CLOCK]
    assert goods
    for before, after in itertools.pairwise(goods):
        exposed = after.ended - before.taken
        blocking = [each for each in outages if each.start < after.ended and each.end > before.taken]
        if not blocking:
            # Setting the wall clock back by an hour may delay a scheduled backup by at most an hour.
            stepped = sum(abs(each.step) for each in steps if _edges(each, before.taken, after.ended))
            assert exposed <= rpo + stepped, f"{exposed:.0f} s were at stake at {after.ended:.0f} s, without an outage"
        else:
            recovered = max(each.end for each in blocking)
            stepped = sum(abs(each.step) for each in steps if _edges(each, before.taken, after.ended))
            late = after.ended - max(recovered, before.taken + rpo) - stepped
            assert late <= retry + 3 * MINUTE, f"{late:.0f} s after the outage there was still no point"
    assert end - goods[-1].taken <= rpo + 2 * MINUTE or outages


def _blocking(outages: Sequence[Outage]) -> list[Outage]:
    """Return the outages during which no repository can receive a backup. An outage of a single repository is not included."""
    return [each for each in outages if each.what in (SOURCE, RUNNER)]


def _edges(outage: Outage, start: float, end: float) -> bool:
    return start <= outage.start <= end or start <= outage.end <= end


def reads_while_well(simulation: Simulation) -> None:
    """Assert that a failing repository does not cause the cluster to be read more often (guarantee P17)."""
    normal = simulation.world.time / simulation.promise.interval.total_seconds()
    failures = sum(each.end - each.start for each in simulation.world.outages) / max(
        30.0, simulation.promise.rpo.total_seconds() / 15
    )
    catching_up = 12 * len(simulation.world.outages)
    assert simulation.world.reads <= 1.2 * normal + failures + catching_up
