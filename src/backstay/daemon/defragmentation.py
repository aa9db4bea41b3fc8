"""Scheduled defragmentation within a run: claim the round in etcd, wait for a verified backup, defragment the members
and report the result.
"""

from collections.abc import Callable
from contextlib import suppress
from datetime import datetime, timedelta
from pathlib import Path

from backstay import errors
from backstay.backups.agent.alerts import DEFRAGMENTATION, open_problems
from backstay.backups.agent.last_defragmentation import (
    WINDOW,
    LastDefragmentation,
    due_start,
    read_last_defragmentation,
    store_last_defragmentation,
)
from backstay.backups.agent.problems import Problem, ProblemSet
from backstay.backups.agent.scheduler import AgentReport
from backstay.config.model import Cluster
from backstay.daemon.alerts import Alerts
from backstay.etcd.connection_options import ConnectionOptions
from backstay.repository.record.entries import OK, Entry, Kind
from backstay.runtime.clock import Clock
from backstay.text.plural import counted
from backstay.text.values import size_text
lazy from backstay.defragment.claim import Claim, claim_round, mark_done
lazy from backstay.defragment.online import Defragmented, plan_round, run_round
lazy from backstay.defragment.plan import Round, Turn
lazy from backstay.defragment.room import disk_space
lazy from backstay.defragment.rules import DiskSpace, Rules, Skip, is_worthwhile, require_safe, waits_for_leader
lazy from backstay.etcd.client import Client
lazy from backstay.findings.backups import DEFRAGMENTATION_FAILED, DEFRAGMENTATION_SKIPPED


class ScheduledDefragmentation:
    """The scheduled defragmentation during one `backstay run`. While holding the run lock, call `prepare` before taking
    the backups and `carry_out` afterwards. Neither method raises errors.
    """

    def __init__(
        self,
        cluster: Cluster,
        connect: Callable[[], ConnectionOptions],
        state: Path,
        root: Path,
        alerts: Alerts,
        clock: Clock,
    ) -> None:
        self._cluster = cluster
        self._connect = connect
        self._state = state
        self._root = root
        self._alerts = alerts
        self._clock = clock
        self._has_claim = False
        self._waiting: datetime | None = None
        """The scheduled start time of the defragmentation round that is waiting for its backup."""
        self._problem_set: ProblemSet | None = None
        self.entries: list[Entry] = []
        """The entries to add to the operations record."""

    def prepare(self, *, may_wait: bool) -> bool:
        """Claim the scheduled defragmentation for this host if it is due, and return whether a backup must be taken
        first.

        Set `may_wait` if another run is scheduled soon. This host can then wait to give the etcd leader's host the
        first chance to claim the defragmentation.
        """
        last = read_last_defragmentation(self._state, self._cluster.name)
        if last.is_unfinished and last.start is not None:
            self._has_claim = True
            self._fail(last.start, errors.Interrupted("the run was killed before it finished"))
            return False
        assert self._cluster.defragment is not None
        start = due_start(self._cluster.defragment, last.start, self._clock.now())
        # Do not defragment while alerts are silenced for planned maintenance. An operator might stop one member while
        # another is blocked by defragmentation.
        if start is None or self._alerts.is_silenced():
            return False
        try:
            return self._claim(start, may_wait=may_wait)
        except errors.BackstayError as problem:
            self._fail(start, problem)
            return False

    def carry_out(self, report: AgentReport) -> None:
        """Run the defragmentation round that this host has claimed, and send any resulting alert. The round runs only
        if `report` shows that a verified backup was taken.
        """
        if self._waiting is not None:
            self._run(self._waiting, report)
        if self._problem_set is None and not open_problems(self._state, self._cluster.name, (DEFRAGMENTATION,)):
            self._problem_set = ProblemSet()  # A manual `backstay defragment` may have resolved the problem.
        self._alerts.send(DEFRAGMENTATION, self._problem_set)

    @property
    def _rules(self) -> Rules:
        return Rules(self._cluster.defragment_threshold, self._cluster.defragment_accept_pause)

    def _claim(self, start: datetime, *, may_wait: bool) -> bool:
        if may_wait and self._waits_for_leader(start):
            return False
        with Client(self._connect(), clock=self._clock) as client:
            claim = claim_round(client, start, WINDOW + timedelta(minutes=10))
        if claim is Claim.DONE:
            self._store(start, "completed by another host")
            self._problem_set = ProblemSet()
        if claim is not Claim.OWN:
            return False
        self._has_claim = True
        self._store(start, "not finished", is_unfinished=True)
        planned = plan_round(self._connect(), self._clock)
        require_safe(planned, self._rules)
        if any(is_worthwhile(turn, self._rules) for turn in planned.turns):
            self._waiting = start
            return True
        self._succeed(start, "skipped because no member had enough reclaimable space")
        return False

    def _waits_for_leader(self, start: datetime) -> bool:
        try:
            planned = plan_round(self._connect(), self._clock)
        except errors.DefragmentRefused:  # Only the host that claims the round reports this error.
            return False
        spaces = [disk_space(turn, self._root) for turn in planned.turns]
        has_local_member = any(space is not DiskSpace.UNKNOWN for space in spaces)
        return waits_for_leader(self._clock.now() - start, leader=spaces[-1], has_local_member=has_local_member)

    def _run(self, start: datetime, report: AgentReport) -> None:
        done: list[Defragmented] = []
        skipped: list[Problem] = []

        def skip(turn: Turn, why: Skip) -> None:
            if why is not Skip.LITTLE_TO_RECLAIM:
                evidence = f"member {turn.name} was not defragmented because {why.value}"
                code = DEFRAGMENTATION_SKIPPED.code
                skipped.append(Problem(code=code, evidence=evidence, remedy=DEFRAGMENTATION_SKIPPED.remedy))

        begun = self._clock.now()
        try:
            options = self._connect()
            planned = self._plan_after(report, options)
            run_round(options, planned, self._clock, report=done.append, root=self._root, rules=self._rules, skip=skip)
        except errors.BackstayError as problem:
            self._fail(start, problem, members=len(done))
            return
        freed = size_text(sum(max(member.before - member.after, 0) for member in done))
        self._succeed(start, f"reclaimed {freed} on {counted(len(done), 'member')}")
        self._problem_set = ProblemSet.of(skipped)
        if done:
            took = round((self._clock.now() - begun) / timedelta(milliseconds=1))
            self.entries.append(
                Entry(kind=Kind.DEFRAGMENTATION, time=begun, result=OK, count=len(done), milliseconds=took)
            )

    def _plan_after(self, report: AgentReport, options: ConnectionOptions) -> Round:
        if not report.has_verified_backup:
            raise errors.DefragmentRefused("a verified backup could not be taken beforehand")
        return plan_round(options, self._clock)

    def _succeed(self, start: datetime, summary: str) -> None:
        self._store(start, summary)
        self._problem_set = ProblemSet()
        with suppress(errors.BackstayError), Client(self._connect(), clock=self._clock) as client:
            mark_done(client, start)

    def _fail(self, start: datetime, problem: errors.BackstayError, members: int = 0) -> None:
        evidence = f"the defragmentation scheduled for {start:%Y-%m-%d %H:%M} UTC failed: {problem}"
        remedy = problem.next_step if isinstance(problem, errors.DefragmentRefused) else DEFRAGMENTATION_FAILED.remedy
        self._problem_set = ProblemSet.of([Problem(code=DEFRAGMENTATION_FAILED.code, evidence=evidence, remedy=remedy)])
        # Send the alert first, because this run may also be killed.
        self._alerts.send(DEFRAGMENTATION, self._problem_set)
        # Record the failure only if this host has claimed the defragmentation. Otherwise, leave it pending so that the
        # next run retries it unless another host has completed it.
        if self._has_claim:
            self._store(start, "failed")
            now = self._clock.now()
            self.entries.append(Entry(kind=Kind.DEFRAGMENTATION, time=now, result=problem.kind.code, count=members))

    def _store(self, start: datetime, summary: str, *, is_unfinished: bool = False) -> None:
        store_last_defragmentation(self._state, self._cluster.name, LastDefragmentation(start, is_unfinished, summary))
