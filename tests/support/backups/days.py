"""Simulates days of scheduled backups in seconds, with clock jumps, cluster outages and repositories that are down,
full or slow.

    Simulation(SimulatedClock(outages), tier).until(90 * DAY)

The agent, scheduler, run journal encoding, metrics, and retention and verification decisions are real code. The clock,
etcd and repository contents are simulated, and a simulated cron job fires once a minute. `Simulation` compares what the
code reports with what actually happened, measured in true time, which is unaffected by clock jumps.
"""

import random
from bisect import bisect_right
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

from backstay import errors
from backstay.backups.agent.destination import CheckResult, CopyState, Stored
from backstay.backups.agent.journal import RunMemory, decode, encode
from backstay.backups.agent.metrics import Sample, samples
from backstay.backups.agent.objectives import Promised, promised
from backstay.backups.agent.scheduler import Agent, AgentReport
from backstay.policy.retention.decide import Kept, decide, only_oldest
from backstay.policy.retention.guards import LARGEST_SHARE, Guard, Reach, guards_of
from backstay.policy.retention.points import Point
from backstay.policy.three_two_one import CopyStorage
from backstay.policy.tiers import Tier
from backstay.policy.verification import Checked, due, oldest
from backstay.repository.notes.verification_results import rank
from tests.support.backups.copy_states import sample_state

BEGIN = datetime(2026, 9, 1, tzinfo=UTC)
"""The start of the simulation, chosen so that the following 90 days include the end of European daylight saving time."""
MINUTE = 60.0
DAY = 86400.0
ZONE = ZoneInfo("Europe/Berlin")
SOURCE, RUNNER, CLOCK = "source", "runner", "clock"
DOWN, FULL, SLOW, HANGING = "down", "full", "slow", "hanging"


@dataclass(frozen=True, slots=True)
class Outage:
    """An outage from `start` to `end`, in seconds of true time. `what` is a repository name, `SOURCE`, `RUNNER` or
    `CLOCK`, and `step` is the size of a clock jump in seconds.
    """

    what: str
    start: float
    end: float
    how: str = DOWN
    step: float = 0.0


class SimulatedClock:
    """A simulated `Clock` that tracks true time and the scheduled outages. Its wall time can jump relative to true time."""

    def __init__(self, outages: Sequence[Outage] = (), seed: int = 1) -> None:
        self.time = 0.0
        self.outages = tuple(sorted(outages, key=lambda each: each.start))
        self._by_kind: dict[tuple[str, str], list[Outage]] = {}
        for each in self.outages:
            self._by_kind.setdefault((each.what, each.how), []).append(each)
        self.chance = random.Random(seed)
        self.reads = 0
        """The number of times the cluster has been read."""
        self.waited_until = 0.0
        """The time at which the backup process exits. A backup that is incomplete by then is never stored."""

    def now(self) -> datetime:
        return BEGIN + timedelta(seconds=self.time + self._step())

    def monotonic(self) -> float:
        return self.time

    def sleep(self, seconds: float) -> None:
        self.time += seconds

    def is_so(self, what: str, how: str = DOWN, at: float | None = None) -> bool:
        """Check whether the given outage is in effect at time `at`, which defaults to now."""
        return self._current(what, how, self.time if at is None else at) is not None

    def true(self, time: float) -> datetime:
        """Convert seconds of true time to a `datetime`."""
        return BEGIN + timedelta(seconds=time)

    def _step(self) -> float:
        current = self._current(CLOCK, DOWN, self.time)
        return 0.0 if current is None else current.step

    def _current(self, what: str, how: str, time: float) -> Outage | None:
        kind = self._by_kind.get((what, how), [])
        place = bisect_right(kind, time, key=lambda each: each.start)
        return kind[place - 1] if place and time < kind[place - 1].end else None

    @contextmanager
    def read(self) -> Iterator[None]:
        """Simulate reading the cluster for a backup, raising an error during a cluster outage."""
        self.reads += 1
        if self.is_so(SOURCE):
            self.sleep(10)
            raise errors.EndpointUnreachable("the cluster is down", where=SOURCE)
        self.sleep(self.chance.uniform(5, 30))
        yield

    def work(self, jobs: Mapping[str, Callable[[], object]], seconds: float) -> Mapping[str, object]:
        """Run `jobs` like `Workers`, but in simulated time. All jobs start together and time out after `seconds`."""
        start, last = self.time, self.time
        self.waited_until = start + seconds
        found: dict[str, object] = {}
        for name, job in jobs.items():
            self.time = start
            try:
                found[name] = job()
            except errors.BackstayError as problem:
                found[name] = problem
            if self.time - start > seconds:
                found[name] = errors.CopyLate("too late", where=name)
                self.time = start + seconds
            last = max(last, self.time)
        self.time = last
        return found


@dataclass(slots=True)
class StoredBackup:
    """A simulated backup and its timestamps.

    * `wall`: when the cluster was read, according to the wall clock.
    * `true`: when the read finished, in elapsed seconds, which are unaffected by clock jumps.
    * `stored`: when the backup was stored.
    * `verified`: when the backup was last verified.
    """

    number: int
    wall: datetime
    true: float
    stored: datetime
    verified: datetime | None = None


@dataclass(slots=True)
class SimulatedCopy:
    """A simulated repository. `removed` counts the backups deleted by retention, and `longest_unverified` is the
    longest time that any backup went without verification.
    """

    name: str
    place: CopyStorage
    world: SimulatedClock
    promise: Promised
    points: list[StoredBackup] = field(default_factory=list)
    removed: int = 0
    refused: int = 0
    longest_unverified: timedelta = timedelta(0)
    _numbers: int = 0
    _retained: float = -DAY

    @contextmanager
    def open(self) -> Iterator[SimulatedCopy]:
        """Simulate connecting to the repository, raising an error if it is down or hanging."""
        if self.world.is_so(self.name):
            self.world.sleep(5)
            raise errors.StorageUnreachable("it is down", where=self.name)
        if self.world.is_so(self.name, HANGING):
            self.world.sleep(1000)
            raise errors.StorageUnreachable("it never answered", where=self.name)
        yield self

    def newest(self, now: datetime) -> datetime | None:
        """Return the wall time of the latest backup, preferring backups that are not dated in the future."""
        times = [each.wall for each in self.points]
        return max((time for time in times if time <= now), default=max(times, default=None))

    def store(self, source: None, taken: datetime) -> Stored:
        """Store a new backup, or raise an error if the repository is full or too slow."""
        read = self.world.time
        if self.world.is_so(self.name, FULL):
            raise errors.StorageFull("it is full", where=self.name)
        self.world.sleep(3600 if self.world.is_so(self.name, SLOW) else self.world.chance.uniform(1, 20))
        if self.world.time > self.world.waited_until:
            raise errors.CopyLate("too late", where=self.name)
        self._numbers += 1
        self.points.append(StoredBackup(self._numbers, taken, read, self.world.true(self.world.time)))
        return Stored(str(self._numbers), 1000)

    def check_and_mark(self, now: datetime, last: datetime | None) -> CheckResult:
        """Apply the real verification and retention logic to the simulated backups."""
        checked = [Checked(str(each.number), each.wall, each.verified) for each in self.points]
        chosen = {each.id for each in checked if each.verified is None}
        within = self.promise.verified_within
        chosen |= set(due(checked, now, within=within, last_round=last))
        for each in self.points:
            if str(each.number) in chosen:
                each.verified = now
        waiting = oldest([Checked(str(each.number), each.wall, each.verified) for each in self.points])
        if waiting is not None:
            self.longest_unverified = max(self.longest_unverified, now - waiting)
        removed = 0
        if self.world.time - self._retained >= DAY:
            self._retained = self.world.time
            removed = self._retain(now)
        return CheckResult(len(chosen), removed, (), {"intact": now}, waiting)

    def state(self, now: datetime) -> CopyState:
        """Return the status of the simulated repository."""
        return sample_state(str(self._numbers), self.newest(now), None, None)

    def _retain(self, now: datetime) -> int:
        policy = replace(self.promise.retention, zone=ZONE)
        points = [
            Point("a" * 16, each.number, "prod", each.wall, each.stored, rank("intact" if each.verified else ""))
            for each in self.points
        ]
        decision = decide(points, now, policy, Kept())
        promise = Reach(policy.window, policy.all_within)
        guards = guards_of(decision, now, promise=promise, before=None, verified_enough=rank("intact"))
        if set(guards) - {Guard.MANY_POINTS}:
            self.refused += 1
            return 0
        if guards:
            decision = only_oldest(decision, int(LARGEST_SHARE * len(points)))
        gone = {each.sequence for each in decision.drop}
        newest = max(self.points, key=lambda each: each.true)
        assert newest.number not in gone, "the last good point was let go"
        assert len(gone) < len(self.points)
        self.points = [each for each in self.points if each.number not in gone]
        self.removed += len(gone)
        return len(gone)


PLACES = {
    "near": CopyStorage("storage.fra", "fra", object_store=False, plain=False),
    "far": CopyStorage("s3.ams", "ams", object_store=True, plain=False),
    "files": CopyStorage("this host", "fra", object_store=False, plain=True),
}


@dataclass(frozen=True, slots=True)
class SavedSnapshot:
    """A backup that reached at least one repository, with the true times at which it was taken and first stored."""

    taken: float
    ended: float


class Simulation:
    """A simulation of one cluster's scheduled backups. The `watch` callback receives the report of each run after the
    metrics have been updated.
    """

    def __init__(self, world: SimulatedClock, tier: Tier, paces: Mapping[str, timedelta] | None = None) -> None:
        self.world = world
        self.promise = promised("prod", "fra", tier, paces=paces)
        self.copies = {name: SimulatedCopy(name, place, world, self.promise) for name, place in PLACES.items()}
        self.memory = RunMemory()
        self.goods: list[SavedSnapshot] = []
        self.runs = 0
        self.metrics: dict[tuple[str, ...], float] = {}
        self.watch: Callable[[AgentReport], None] = lambda report: None
        self._successes: dict[str, list[datetime]] = {name: [] for name in PLACES}
        self._agent = Agent(self.promise, list(self.copies.values()), world.read, clock=world, workers=world)  # type: ignore[arg-type]

    def until(self, end: float) -> None:
        """Run the simulation until true time `end`, skipping the cron invocations that would have nothing to do."""
        edges = sorted({edge for each in self.world.outages for edge in (each.start, each.end)})
        while self.world.time < end:
            if self.world.is_so(RUNNER):
                self.world.time = next(
                    each.end for each in self.world.outages if each.what == RUNNER and self.world.time < each.end
                )
                continue
            following = self.run_once()
            wall = self.world.now()
            tick = self._tick(self.world.time + max((following - wall).total_seconds(), 0))
            place = bisect_right(edges, self.world.time)
            edge = self._tick(edges[place]) if place < len(edges) else end
            # Also stop at the start and end of each outage, because the clock may jump there, which changes when the
            # next run is due.
            self.world.time = max(min(tick, edge, end), self._tick(self.world.time + 1))

    def run_once(self) -> datetime:
        """Run the agent once, as cron would, and return the wall time at which the next run is due."""
        report = self._agent.run(self.memory)
        self.memory = decode(encode(report.memory)) if self.runs % 50 == 0 else report.memory
        if report.due:
            self.runs += 1
            self._note(report)
        self.state()
        self._check_success(report)
        self.watch(report)
        return report.next_start

    def state(self) -> None:
        """Update `metrics` with the current metric values."""
        found: Iterator[Sample] = samples(self.promise, PLACES, self.memory, self.world.now(), "agent")
        self.metrics = {(each.metric.name.removeprefix("backstay_"), *each.labels): each.value for each in found}

    def metric(self, name: str, *labels: str) -> float:
        """Return the value of a metric for the cluster or for one of its repositories."""
        return self.metrics[(name, "prod", *labels)]

    def _note(self, report: AgentReport) -> None:
        stored = [each.name for each in report.outcomes if each.stored is not None]
        if stored:
            newest = [self.copies[name].points[-1] for name in stored]
            first = min((each.stored - BEGIN).total_seconds() for each in newest)
            self.goods.append(SavedSnapshot(min(each.true for each in newest) - 30, first))

    def _check_success(self, report: AgentReport) -> None:
        """Assert that each repository's last-success metric is the time of its latest successful backup. Timestamps in
        the future must be discarded, because they would delay the alert.
        """
        stored = {each.name for each in report.outcomes if each.stored is not None}
        for name in PLACES:
            key = ("last_success_timestamp_seconds", "prod", name)
            times = self._successes[name]
            while times and times[-1] > report.started:
                times.pop()
            if name in stored:
                times.append(self.copies[name].points[-1].wall)
            if times:
                assert self.metrics[key] == times[-1].timestamp(), f"the metric is not the last success of {name}"

    @staticmethod
    def _tick(time: float) -> float:
        """Round `time` up to the next whole minute, when cron next fires."""
        return -(-time // MINUTE) * MINUTE
