"""A single run of the backup agent, which reads the cluster once and takes every backup that is due. No private key is
required.

1. Determine which destinations are due. A destination with no local history is queried for its newest backup.
2. Normally, contact them and skip reading the cluster if none needs a backup or none responds.
3. If other hosts also back up the cluster, claim the backup or leave it to one of them.
4. Read the source once, and close the connection before uploading anything.
5. Write a backup to each destination independently.
6. Every few hours, verify backups and mark expired ones for deletion.

If a destination fails, its error is added to the report and the run continues. The `due` module decides when to retry
it.
"""

import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from backstay import errors
from backstay.backups.agent.due import OWN_REASONS, Triggers, due_backups, plans_of, timeout_of, working_copies
from backstay.backups.agent.journal import CopyMemory, RunMemory
from backstay.backups.agent.objectives import MIN_WAIT, Promised
from backstay.backups.agent.turns import DueBackup, Turns
from backstay.errors import ExitStatus
from backstay.errors.findings import Finding, Severity, worst
from backstay.policy.schedule import NextRun, Run, Why, allowance
from backstay.repository.record.entries import STALE
from backstay.runtime.clock import Clock
from backstay.runtime.workers import Workers, unexpected
from backstay.telemetry.log import describe_failure
lazy from backstay.backups.agent.destination import CheckResult, Copy, OwnMaintenance, Stored, with_vanished_finding

_log = logging.getLogger(__name__)
_CHECKS_EARLY = 10
"""With a cron schedule, verification may run early by up to a tenth of its interval. This tolerance is needed because
scheduled runs start slightly late.
"""
_SAME_POINT = 20
"""A backup is assumed to come from another host if it is newer than this host's last backup by more than a twentieth of
the backup interval.
"""
_ROUNDS_WITHOUT_OWN = 4
"""The number of verification intervals (`check_every`) for which this host may leave the backups to other hosts before
it must take one itself. The limit is extended if it is too short for every host to have a turn.
"""
_SEVERE = (ExitStatus.TAMPERED, ExitStatus.VERIFICATION_FAILED)
"""Exit statuses that apply to the whole run if any destination fails with them, even if the other destinations succeeded."""


@dataclass(frozen=True, slots=True)
class CopyOutcome:
    """The result for one destination in a scheduled run: the new backup, or the error that prevented it.

    `seconds` is the time from the start of reading etcd until the backup was stored. It does not include waiting for
    other destinations.
    """

    name: str
    stored: Stored | None = None
    failure: errors.BackstayError | None = None
    check: CheckResult | None = None
    check_failure: errors.BackstayError | None = None
    seconds: float = 0.0
    maintenance: OwnMaintenance | None = None

    @property
    def findings(self) -> tuple[Finding, ...]:
        """The findings for the new backup and for the older backups that were verified."""
        parts = (self.stored, self.check, self.maintenance)
        return tuple(finding for part in parts if part is not None for finding in part.findings)

    @property
    def has_open_problem(self) -> bool:
        """Whether the backup failed or produced a warning."""
        return self.failure is not None or any(finding.severity > Severity.NOTE for finding in self.findings)

    @property
    def later_failures(self) -> tuple[errors.BackstayError, ...]:
        """The errors from the steps after the backup: verification, restore test and deletion."""
        own = self.maintenance or OwnMaintenance()
        return tuple(filter(None, (self.check_failure, own.drill_failure, own.delete_failure)))


@dataclass(frozen=True, slots=True)
class AgentReport:
    """The result of a scheduled run. `due` maps each destination that was due to the reason, and `next_start` is when
    the next run is due.

    `copies` lists all of the cluster's destinations, including those that were not due.
    """

    cluster: str
    started: datetime
    seconds: float
    due: Mapping[str, Why]
    source_failure: errors.BackstayError | None
    outcomes: tuple[CopyOutcome, ...]
    next_start: datetime
    memory: RunMemory
    copies: tuple[str, ...]
    turn_of: str = ""
    """The name of the other host that is taking the due backup instead of this one, if any."""
    extra: tuple[CopyOutcome, ...] = ()
    """The results of an extra backup that was triggered by a deletion."""
    with_new_changes: tuple[str, ...] = ()
    """The repositories in which this run has archived changes."""
    restarts: tuple[CopyOutcome, ...] = ()
    """The results of an extra backup that was taken to give timer-based archiving a new starting point."""

    @property
    def has_verified_backup(self) -> bool:
        """Whether a backup was stored and then verified without errors at one or more destinations."""
        return any(
            outcome.stored is not None
            and outcome.check is not None
            and not (outcome.check.left_to_drill or outcome.failure or outcome.check_failure)
            and all(finding.severity < Severity.ERROR for finding in outcome.findings)
            and not self.memory.of(outcome.name).problem
            for outcome in self.outcomes
        )

    @property
    def has_saved(self) -> bool:
        """Whether a backup was stored at any destination."""
        return any(outcome.stored is not None for outcome in self.outcomes)

    @property
    def exit_status(self) -> ExitStatus:
        """The exit status of the run. If the backup succeeded at only some destinations, the status is 3, unless
        tampering or a failed verification was detected.
        """
        if self.source_failure is not None:
            return self.source_failure.kind.exit_status
        failures = [outcome.failure for outcome in self.outcomes if outcome.failure is not None]
        others = [failure for outcome in self.outcomes for failure in outcome.later_failures]
        statuses = [failure.kind.exit_status for failure in (*failures, *others)]
        severity = worst(found for outcome in self.outcomes for found in outcome.findings)
        if severity is Severity.ERROR:
            statuses.append(ExitStatus.VERIFICATION_FAILED)
        for status in _SEVERE:
            if status in statuses:
                return status
        if failures and len(failures) == len(self.copies):
            return failures[0].kind.exit_status
        if any(outcome.has_open_problem for outcome in self.extra):
            return ExitStatus.WARNINGS
        return ExitStatus.WARNINGS if statuses or severity is Severity.WARNING else ExitStatus.OK


@dataclass(frozen=True, slots=True)
class AgentPlan:
    """The plan for a scheduled run at time `now`.

    `due` maps each destination that needs a backup to the reason, and `timeout` is the maximum time to wait for those
    destinations.
    """

    now: datetime
    plans: Mapping[str, NextRun]
    due: Mapping[str, Why]
    unreachable: Mapping[str, errors.BackstayError]
    memory: RunMemory
    timeout: timedelta
    triggers: Triggers
    turn_of: str = ""
    is_extra_due: bool = False
    """Whether an extra backup is needed because of a deletion in the cluster."""

    @property
    def next_start(self) -> datetime:
        """The time at which the next run is due."""
        return min((plan.start for plan in self.plans.values()), default=self.now)


class Agent[Source]:
    """The backup agent for one cluster.

    * `open_source` returns a context manager that reads the cluster once. It stays open until the backup has finished
      at all destinations.
    * `find_triggers` detects changes that call for a new backup at the given destinations.
    * `before_work` is called if a backup is due.
    * `recheck` lists the destinations to verify after their backup, even if verification is not due.
    * `defers_checks` normally postpones verification until the next scheduled run, so that the user waits only for the
      backups.
    """

    def __init__(
        self,
        promised: Promised,
        copies: Sequence[Copy[Source]],
        open_source: Callable[[], AbstractContextManager[Source]],
        *,
        clock: Clock,
        workers: Workers,
        find_triggers: Callable[[Collection[str]], Triggers] = lambda _: Triggers(),
        before_work: Callable[[], None] = lambda: None,
        recheck: Collection[str] = (),
        turns: Turns | None = None,
        defers_checks: bool = False,
    ) -> None:
        self._defers_checks = defers_checks
        self._turns = turns or Turns(promised, (), workers)
        self._before_work = before_work
        self._recheck = recheck
        self._find_triggers = find_triggers
        self._promised = promised
        self._copies = {copy.name: copy for copy in copies}
        self._open_source = open_source
        self._clock = clock
        self._workers = workers

    def plan(self, memory: RunMemory, *, at_once: bool = False) -> AgentPlan:
        """Determine which destinations are due for a backup, without changing anything. If the saved run history
        (`memory`) has no runs for a destination, the destination is queried for its newest backup.
        """
        now = self._clock.now()
        memory, unreachable = self._ask_unknown_copies(memory, now)
        triggers = Triggers(is_requested=at_once)
        if not at_once and (working := working_copies(self._memory_of_copies(memory))):
            triggers = self._find_triggers(working)
        return self._decide(memory, triggers, now, unreachable)

    def run(self, memory: RunMemory, *, at_once: bool = False) -> AgentReport:
        """Take every backup that is due.

        If `at_once` is true, back up to every destination immediately. The new backups are then also verified, unless
        the scheduler was created with `defers_checks`.
        """
        began = self._clock.monotonic()
        plan = self.plan(memory, at_once=at_once)
        outcomes: dict[str, CopyOutcome] = {}
        if plan.due:
            self._before_work()
        if at_once and not self._defers_checks:
            unverified = {name: replace(plan.memory.of(name), checked=None) for name in self._copies}
            plan = replace(plan, memory=replace(plan.memory, copies={**plan.memory.copies, **unverified}))
        elif plan.due and OWN_REASONS.isdisjoint(plan.due.values()):
            plan, outcomes = self._ask_due_copies(plan)
        for name, why in plan.due.items():
            _log.info("a backup is due in %s: %s", name, why.description)
        if not plan.due:
            _log.info("the next backup of %s is not due until %s", self._promised.cluster, plan.next_start)
        memory = plan.memory
        for name in self._copies:
            memory = memory.with_copy(name, memory.of(name).until(plan.now))
        source_failure = None
        ready = [name for name in plan.due if name not in outcomes]
        taken = self._clock.now()
        read_from = self._clock.monotonic()
        if ready:
            source_failure = self._back_up(plan, ready, outcomes, taken=taken, began=began, read_from=read_from)
            memory = replace(memory, source_problem=source_failure.kind.code if source_failure is not None else "")
        seconds = self._clock.monotonic() - read_from
        for name in plan.due:
            remembered = _updated_memory(
                memory.of(name), outcomes.get(name), source_failure, taken, seconds, was_read=name in ready
            )
            memory = memory.with_copy(name, remembered)
        following = plans_of(self._promised, self._memory_of_copies(memory), self._clock.now())
        return AgentReport(
            cluster=self._promised.cluster,
            started=plan.now,
            seconds=self._clock.monotonic() - began,
            due=plan.due,
            source_failure=source_failure,
            outcomes=tuple(outcomes[name] for name in plan.due if name in outcomes),
            next_start=min(planned.start for planned in following.values()),
            memory=memory,
            copies=tuple(self._copies),
            turn_of=plan.turn_of,
        )

    def _back_up(
        self,
        plan: AgentPlan,
        names: Sequence[str],
        outcomes: dict[str, CopyOutcome],
        *,
        taken: datetime,
        began: float,
        read_from: float,
    ) -> errors.BackstayError | None:
        """Read the cluster once, write the backup to the named destinations and add the results to `outcomes`. Returns
        the error if the cluster could not be read.
        """
        try:
            with self._open_source() as source:
                saved: dict[str, CopyOutcome] = {}
                jobs = {
                    name: self._backup_job(name, source, taken, read_from, plan.memory.of(name), saved)
                    for name in names
                }
                seconds_left = plan.timeout.total_seconds() - (self._clock.monotonic() - began)
                results = self._workers.work(jobs, max(seconds_left, MIN_WAIT.total_seconds()))
                for name, result in results.items():
                    outcomes[name] = _outcome(name, result, saved.get(name))
        except Exception as defect:
            _log.info("etcd could not be read: %s", describe_failure(defect))
            return defect if isinstance(defect, errors.BackstayError) else unexpected(defect)
        return None

    def _decide(
        self, memory: RunMemory, triggers: Triggers, now: datetime, unreachable: Mapping[str, errors.BackstayError]
    ) -> AgentPlan:
        copies = self._memory_of_copies(memory)
        plans = plans_of(self._promised, copies, now)
        due = due_backups(self._promised, copies, triggers, now)
        timeout = timeout_of(self._promised, plans, due, now)
        return AgentPlan(
            now=now, plans=plans, due=due, unreachable=unreachable, memory=memory, timeout=timeout, triggers=triggers
        )

    def _memory_of_copies(self, memory: RunMemory) -> dict[str, CopyMemory]:
        return {name: memory.of(name) for name in self._copies}

    def _ask_due_copies(self, plan: AgentPlan) -> tuple[AgentPlan, dict[str, CopyOutcome]]:
        """Query each due destination for its newest backup, to find out whether another host has already taken it.

        Return the plan without the backups that this host no longer needs to take, and a failed outcome for each
        remaining destination that did not respond.
        """
        answers = self._workers.work(
            {name: self._newest_job(name, plan.now) for name in plan.due}, self._promised.reach.total_seconds()
        )
        failed = {
            name: _failed(name, result) for name, result in answers.items() if isinstance(result, errors.BackstayError)
        }
        memory = plan.memory
        working = (name for name in self._copies if name in answers or not memory.of(name).failures)
        self._turns.read(name for name in working if name not in failed)
        newest = {name: answer for name, answer in answers.items() if isinstance(answer, datetime)}
        for name, answer in newest.items():
            if self._is_from_other_host(memory.of(name), name, answer, plan.now):
                _log.info("another host stored a backup in %s at %s", name, answer)
                memory = memory.with_copy(name, memory.of(name).with_point_of_other_host(answer))
        if memory is not plan.memory:
            following = self._decide(memory, plan.triggers, plan.now, plan.unreachable)
            plan = replace(following, due={name: why for name, why in following.due.items() if name in plan.due})
        plan = self._take_turn(plan, newest, failed)
        return plan, {name: outcome for name, outcome in failed.items() if name in plan.due}

    def _take_turn(self, plan: AgentPlan, newest: Mapping[str, datetime], failed: Collection[str]) -> AgentPlan:
        """Decide which host takes the backups that are due for destinations shared with other hosts. If it is this
        host's turn, claim the backups. Otherwise, remove them from the plan.
        """
        shared = {
            name: DueBackup(
                copy=name,
                after=newest[name],
                since=plan.plans[name].start,
                allowance=allowance(plan.memory.of(name).runs, self._promised.rpo, self._promised.timing),
            )
            for name in plan.due
            if name in newest and self._turns.is_shared(name)
        }
        if not shared:
            return plan
        may_wait = all(self._may_skip(plan.memory.of(name), name, plan.now) for name in shared)
        if may_wait and any(plan.now < due.after < plan.now + due.allowance for due in shared.values()):
            host = "another host"  # Another host has just taken the backup, or its clock is ahead.
        else:
            host = self._turns.take([*shared.values()], plan.now, may_wait=may_wait)
        if not host:
            return plan
        _log.info("leaving this backup to %s", host)
        # Leave the destinations that this host could not query to the other host as well, so that a failing destination
        # causes only one alert.
        own = {name: why for name, why in plan.due.items() if name not in shared and name not in failed}
        return replace(plan, due=own, turn_of=host)

    def _may_skip(self, memory: CopyMemory, name: str, now: datetime) -> bool:
        # Every host must take its own backup periodically, even if other hosts' backups are up to date. Those backups
        # could have come from an attacker with a stolen key or from another cluster with the same name. A host may skip
        # backups for up to a day, or longer if the hosts take turns and a full rotation takes more than a day.
        longest = _ROUNDS_WITHOUT_OWN * self._promised.check_every
        if (hosts := self._turns.hosts(name)) > 1:
            longest = max(longest, hosts * self._promised.interval_of(name))
        return memory.own is not None and timedelta(0) <= now - memory.own < longest and self._turns.may_skip(name)

    def _is_from_other_host(self, memory: CopyMemory, name: str, newest: datetime, now: datetime) -> bool:
        if not self._may_skip(memory, name, now):
            return False
        # Timestamps in file names are rounded to seconds, so this host's own backup may appear slightly newer.
        tolerance = self._promised.interval_of(name) / _SAME_POINT
        return newest <= now and (memory.seen is None or newest - memory.seen > tolerance)

    def _ask_unknown_copies(
        self, memory: RunMemory, now: datetime
    ) -> tuple[RunMemory, Mapping[str, errors.BackstayError]]:
        """Look up the newest backup at each destination for which this host's journal (`memory`) has no recorded runs.

        Return the updated journal state, and the error for each destination that did not respond.
        """
        unknown = [name for name in self._copies if not memory.of(name).runs]
        asked = self._workers.work(
            {name: self._newest_job(name, now) for name in unknown}, self._promised.reach.total_seconds()
        )
        unreachable: dict[str, errors.BackstayError] = {}
        for name, answer in asked.items():
            if isinstance(answer, errors.BackstayError):
                unreachable[name] = answer
            elif answer is not None:
                memory = memory.with_copy(name, memory.of(name).with_point_of_other_host(answer))
        return memory, unreachable

    def _newest_job(self, name: str, now: datetime) -> Callable[[], datetime | None]:
        def ask() -> datetime | None:
            with self._copies[name].open() as opened:
                return opened.newest(now)

        return ask

    def _backup_job(
        self,
        name: str,
        source: Source,
        taken: datetime,
        read_from: float,
        memory: CopyMemory,
        saved: dict[str, CopyOutcome],
    ) -> Callable[[], CopyOutcome]:
        """Return the job that backs up to one destination and then verifies that destination if needed.

        The job records the backup in `saved` as soon as it is stored. The caller therefore sees the backup even if it
        times out during the later steps.
        """

        def back_up() -> CopyOutcome:
            with self._copies[name].open() as opened:
                stored = opened.store(source, taken)
                _log.info("stored %s in %s: %s", stored.point, name, stored.note or f"{stored.bytes} bytes")
                saved[name] = outcome = CopyOutcome(name, stored, seconds=self._clock.monotonic() - read_from)
                if not (self._is_check_due(memory, taken) or stored.needs_check or name in self._recheck):
                    return outcome
                try:
                    check = opened.check_and_mark(self._clock.now(), memory.checked)
                except errors.BackstayError as problem:
                    _log.info("verification of %s failed: %s", name, describe_failure(problem))
                    return replace(outcome, check_failure=problem)
                return replace(outcome, check=with_vanished_finding(check, memory.points))

        return back_up

    def _is_check_due(self, memory: CopyMemory, now: datetime) -> bool:
        # When verification is deferred, the next scheduled backup normally performs it. If a script takes backups so
        # often that a scheduled one is never due, verification eventually becomes overdue and must run now.
        if self._defers_checks:
            max_wait = 2 * max(self._promised.rpo, self._promised.check_every)
            return memory.checked is not None and now - memory.checked > max_wait
        # If `checked` is in the future, the clock was wrong when it was recorded.
        early = timedelta(0) if self._promised.schedule is None else self._promised.check_every / _CHECKS_EARLY
        return (
            memory.checked is None or memory.checked > now or now - memory.checked >= self._promised.check_every - early
        )


def _failed(name: str, problem: errors.BackstayError) -> CopyOutcome:
    return CopyOutcome(name, failure=problem)


def _outcome(name: str, result: CopyOutcome | errors.BackstayError, saved: CopyOutcome | None) -> CopyOutcome:
    if not isinstance(result, errors.BackstayError):
        return result
    return _failed(name, result) if saved is None else replace(saved, check_failure=result)


def _updated_memory(
    memory: CopyMemory,
    outcome: CopyOutcome | None,
    source_failure: errors.BackstayError | None,
    taken: datetime,
    seconds: float,
    *,
    was_read: bool,
) -> CopyMemory:
    problem = source_failure if outcome is None else outcome.failure
    # Use the duration from the monotonic clock, because the system clock may have been adjusted in the meantime.
    ended = taken + timedelta(seconds=outcome.seconds if outcome is not None and problem is None else seconds)
    code = "" if problem is None else problem.kind.code
    if outcome is not None and any(finding.code == STALE for finding in outcome.findings):
        # A stale backup may be missing acknowledged writes and does not count towards the RPO, so it is retried like a
        # failed one.
        code = STALE
    # Do not back off if etcd was unreachable: the attempt put no load on it, and it needs a backup as soon as it
    # recovers.
    is_wasted = was_read and problem is not None and problem.kind.exit_status is not ExitStatus.SOURCE_UNREACHABLE
    memory = memory.after(Run(taken, ended, good=not code), code, is_wasted=is_wasted)
    if not code:
        memory = replace(memory, own=taken)
    if outcome is None or outcome.check is None:
        return memory
    check = outcome.check
    return replace(
        memory,
        checked=taken,
        levels={**memory.levels, **check.levels},
        waiting_since=check.waiting_since,
        points=check.points,
        disputed=check.disputed,
        rebuilt_seconds=check.rebuilt_seconds if check.rebuilt_seconds is not None else memory.rebuilt_seconds,
    )
