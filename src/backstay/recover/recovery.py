"""Carries out, resumes and rolls back the plans of this host. Each step is recorded in the journal.

Called by the command line. Only one plan runs at a time: a lock keeps other processes out, and a new plan is refused while the
journal of an earlier plan is unfinished. A host that stands by is waiting for its next plan, which takes over the manifests that
were moved aside.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from dataclasses import asdict, dataclass, field, replace
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

from backstay import errors
from backstay.durable import Disk, target_error
from backstay.durable.rename import move
from backstay.errors import BackstayError
from backstay.errors.suggest import OWN, suggest
from backstay.host import Host
from backstay.host.control_plane import CONTROLLERS
from backstay.recover import journal as journals
from backstay.recover.bootstrap.plan import RecoverPlan
from backstay.recover.bootstrap.report import RecoverReport, RollbackReport
from backstay.recover.bootstrap.survivors import Survivor
from backstay.recover.first_member import Voter
from backstay.recover.host import control_plane
from backstay.recover.host.plan import ID_FORMAT, HostPlan
from backstay.recover.join.plan import JoinPlan
from backstay.recover.join.report import JoinReport
from backstay.recover.journal import RecoveryJournal
from backstay.recover.rollback import (
    AS_IT_IS,
    JOIN_IT,
    TO_ITS_END,
    ambiguous_rollback,
    is_of_several,
    refuse_going_back_alone,
    what_remains,
)
from backstay.recover.standby import StandByPlan, StandByReport, voted
from backstay.recover.step_context import Deadlines, Work
from backstay.recover.tasks import TASKS
from backstay.recover.votes import NO_ANSWERS, Answers, answering, refuse_waiting, voter_of
from backstay.runtime.clock import Clock
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.restore import SourceFacts
from backstay.telemetry import Progress

_POLL_SECONDS = 0.05
_ONE_SECOND = timedelta(seconds=1)


def _nothing(kind: str, step: str) -> None:
    return None


@dataclass(frozen=True, slots=True)
class RecoveryTools:
    """The tools of a recovery. `after_line` is called with kind and step when a line of the journal is on disk."""

    host: Host
    disk: Disk
    clock: Clock
    progress: Progress
    deadlines: Deadlines = field(default_factory=Deadlines)
    after_line: Callable[[str, str], None] = _nothing
    unpacking: Unpacking | None = None
    """How to open a packed or encrypted snapshot."""


class Recovery:
    """The recoveries of one host."""

    def __init__(self, tools: RecoveryTools) -> None:
        self._tools = tools

    def with_unpacking(self, unpacking: Unpacking | None) -> Recovery:
        """The same recoveries, with other keys for an encrypted snapshot."""
        return Recovery(replace(self._tools, unpacking=unpacking))

    def refuse_unfinished(self) -> None:
        """Raise `RECOVERY_UNFINISHED` if a recovery must be resumed or rolled back first. Changes nothing."""
        found = self._newest(self._tools.host.path(journals.DIRECTORY))
        if found is not None and not (found.is_finished or found.is_rolled_back or found.is_on_standby):
            source = f" from {found.plan.source}" if isinstance(found.plan, RecoverPlan) else ""
            raise errors.RECOVERY_UNFINISHED.error(
                f"the recovery {found.plan.id}{source} is not finished", where=str(found.path)
            )

    @contextlib.contextmanager
    def planning(self) -> Iterator[None]:
        """If the block fails because another recovery has begun to move files, raise `RECOVERY_UNFINISHED` instead."""
        self.refuse_unfinished()
        try:
            yield
        except BackstayError:
            self.refuse_unfinished()
            raise

    def moment(self) -> datetime:
        """The time at which a new plan begins.

        The id of a plan is this time in whole seconds. So this method waits if another plan has begun in the same second.

        If the newest plan has a time in the future, because the clock was wrong, the result is one second after that time. This
        keeps the ids in the right order.
        """
        while True:
            # Read the clock before the journals: a recovery that begins after this moment overtakes the plan.
            began = self._tools.clock.now()
            newest = self._newest(self._tools.host.path(journals.DIRECTORY))
            if newest is None:
                return began
            following = max(newest.began, datetime.fromisoformat(newest.plan.began)) + _ONE_SECOND
            if following > began + _ONE_SECOND:
                return following
            if newest.plan.id != began.strftime(ID_FORMAT):
                return began
            self._tools.clock.sleep(_POLL_SECONDS)

    def stopped(self) -> HostPlan | None:
        """The plan that has stopped the control plane, to stand by or in an unfinished recovery; None if the control plane runs."""
        found = self._newest(self._tools.host.path(journals.DIRECTORY))
        if found is None or found.is_rolled_back or (found.is_finished and not found.is_on_standby):
            return None
        return found.plan

    def voter(self, name: str) -> Voter:
        """This host as a voter for the founder. `name` is the name of its member."""
        return voter_of(self._tools.host, name)

    def with_vote(self, survivor: Survivor) -> Survivor:
        """Add the vote of this host to its line. If it has not voted, add its answer to the hosts that have voted for it."""
        found = self._newest(self._tools.host.path(journals.DIRECTORY))
        is_waiting = found is not None and found.is_on_standby and found.is_finished
        if found is not None and is_waiting and found.plan.cluster_name != getattr(found.plan, "founder", ""):
            assert isinstance(found.plan, StandByPlan)
            return voted(survivor, found.plan)
        return survivor if self.is_founding() else answering(survivor, self.voter(survivor.name))

    def refuse_founding(self) -> None:
        """Raise `RECOVERY_UNFINISHED` if this host has begun to found a cluster: then it cannot vote for another host."""
        if self.is_founding():
            raise errors.RECOVERY_UNFINISHED.error(
                "you cannot use `--stand-by --for NAME` here, because this host has already begun to create the new cluster",
                where=str(self._tools.host.path(journals.DIRECTORY)),
                next_step="finish the recovery with `backstay recover --resume`, or undo it with `backstay recover --rollback`",
            )

    def is_founding(self) -> bool:
        """Whether this host has an unfinished recovery that founds a cluster of several hosts."""
        found = self._newest(self._tools.host.path(journals.DIRECTORY))
        if found is not None and found.task == "stand-by":
            found = journals.before(found, self._tools.disk, self._tools.clock)
        is_open = found is not None and not found.is_finished and not found.is_rolled_back
        return found is not None and is_open and isinstance(found.plan, RecoverPlan) and is_of_several(found.plan)

    def _refuse_bound(self, plan: HostPlan, answers: Answers) -> None:
        refuse_waiting(self._tools.host, plan.cluster_name, plan.data_directory, answers, self._tools.clock)

    def stands_by(self) -> bool:
        """Whether this host waits for its cluster to be recovered elsewhere."""
        found = self._newest(self._tools.host.path(journals.DIRECTORY))
        return found is not None and found.is_on_standby

    def aside(self) -> Path | None:
        """The directory into which the newest recovery has moved manifests; None without a recovery, or if it was rolled back."""
        found = self._newest(self._tools.host.path(journals.DIRECTORY))
        return found.plan.aside if found is not None and not found.is_rolled_back else None

    def begin(self, plan: RecoverPlan, source: SourceFacts | None = None, fetched: Path | None = None) -> RecoverReport:
        """Found a cluster by `plan`. With `source`, the snapshot is not examined again.

        The temporary directory `fetched` becomes the plan's `staging`, so that --resume needs neither the repository nor a key.

        Raises `RECOVERY_UNFINISHED`, `RECOVERY_OVERTAKEN`, and the errors of the steps. These errors name the next command.
        """
        report: RecoverReport = self._begin(plan, "recover", source, fetched)
        return report

    def join(self, plan: JoinPlan) -> JoinReport:
        """Join a cluster by `plan`. Raises as `begin` does."""
        report: JoinReport = self._begin(plan, "join")
        return report

    def stand_by(self, plan: StandByPlan, answers: Answers = NO_ANSWERS) -> StandByReport:
        """Stop the control plane of this host, even if a recovery is unfinished. Raises `HOST_BOUND`, and as `begin` does.

        If this host is bound to another host, it stays bound, unless `answers` release it and the plan names a founder.
        """
        founder = self.voter(plan.cluster_name).founder
        if founder and not plan.founder:
            plan = replace(plan, founder=founder)
        elif plan.founder != founder:
            self._refuse_bound(plan, answers)
        report: StandByReport = self._begin(plan, "stand-by")
        return report

    def _begin(self, plan: HostPlan, task: str, source: SourceFacts | None = None, fetched: Path | None = None) -> Any:
        with journals.exclusive(self._tools.host, self._tools.disk) as directory:
            if task != "stand-by":
                self.refuse_unfinished()
            _refuse_overtaken(plan, self._newest(directory))
            if fetched is not None and isinstance(plan, RecoverPlan) and plan.staging is not None:
                move(fetched, plan.staging, self._tools.disk)
            journal = journals.create(directory, plan, self._tools.disk, self._tools.clock, task)
            journal.after_line = self._tools.after_line
            self._tools.after_line("plan", "")
            return self._carry_out(self._work(journal, source))

    def resume(self, answers: Answers = NO_ANSWERS) -> Any:
        """Finish the open recovery and return its report. If a member of a recovered cluster stands by, start it again.

        Raises `RECOVERY_ABSENT`, `RECOVERY_UNFINISHED`, `HOST_BOUND` unless `answers` release the host, and the errors of `begin`.
        """
        with journals.exclusive(self._tools.host, self._tools.disk) as directory:
            journal = self._newest(directory)
            if journal is not None and journal.is_on_standby and journal.is_finished:
                return self._start_again(journal, answers)
            if journal is None or journal.is_finished or journal.is_rolled_back:
                raise errors.RECOVERY_ABSENT.error(
                    "this host has no interrupted recovery that could be resumed",
                    where=str(directory),
                    why=f"the recovery {journal.plan.id} is finished" if journal is not None else "",
                )
            _refuse_rolling_back(journal)
            return self._carry_out(self._work(journal, None))

    def rollback(self, before: str = "", answers: Answers = NO_ANSWERS) -> RollbackReport:
        """Put the old data and the manifests back, from any state. `before` means the same as in `taken_back`.

        Raises `RECOVERY_ABSENT`, `HOST_BOUND` unless `answers` release the host, `ROLLBACK_REFUSED` while another host serves the
        new cluster, and the errors of stopping, moving and starting.
        """
        with journals.exclusive(self._tools.host, self._tools.disk) as directory:
            journal, standing_by = self._taken_back(directory, before)
            if journal is None or journal.is_rolled_back:
                raise errors.RECOVERY_ABSENT.error(
                    "this host has no recovery that could be undone", where=str(directory)
                )
            self._refuse_bound(journal.plan, answers)
            _refuse_without_old_data(journal)
            if not journal.is_rolling_back:
                instead = AS_IT_IS if standing_by is not None else _instead_of_rollback(journal)
                refuse_going_back_alone(journal.plan, self._tools.clock, instead)
                journal.add("rolling-back")
            plan = journal.plan
            started = attempt(ROLLBACK, lambda: TASKS[journal.task].undo(self._work(journal, None)), journal)
            if standing_by is not None and standing_by is not journal:
                work = self._work(standing_by, None)
                started = started or attempt(
                    ROLLBACK, lambda: control_plane.start_all_again(work, work.plan.left), journal
                )
                standing_by.add("started-again")
            journal.add("rolled-back")
            return RollbackReport(
                id=plan.id,
                restored=tuple(str(exchange.live) for exchange in plan.exchanges if exchange.live.exists()),
                kept=tuple(str(exchange.rejected) for exchange in plan.exchanges if exchange.rejected.exists()),
                started=started,
                journal=str(journal.path),
                notes=what_remains(plan),
            )

    def taken_back(self, before: str = "") -> str:
        """The id of the recovery that a rollback would take back; "" if there is none.

        If a host stands by and was recovered earlier, it has two states to go back to. Then `before` must be the id of the earlier
        recovery: an empty `before` raises `ROLLBACK_REFUSED`, and any other id raises `RECOVERY_ABSENT`.
        """
        journal, _ = self._taken_back(self._tools.host.path(journals.DIRECTORY), before)
        return journal.plan.id if journal is not None and not journal.is_rolled_back else ""

    def recovered(self) -> str:
        """The id of the recovery that made this host a member of its cluster; "" if there is none.

        If such a host stands by, it can go back to its present data, or to the data from before that recovery.
        """
        found = self._newest(self._tools.host.path(journals.DIRECTORY))
        if found is not None and found.task == "stand-by":
            found = journals.before(found, self._tools.disk, self._tools.clock)
        return found.plan.id if found is not None and found.is_finished and is_of_several(found.plan) else ""

    def _taken_back(self, directory: Path, before: str) -> tuple[RecoveryJournal | None, RecoveryJournal | None]:
        """The recovery that a rollback takes back, and the stand-by plan of this host, which ends at the same time.

        All hosts of a cluster stand by before they go back. A host that stands by for another reason only starts again.
        """
        newest = found = self._newest(directory)
        standing_by = newest if newest is not None and newest.task == "stand-by" else None
        if standing_by is not None:
            below = journals.before(standing_by, self._tools.disk, self._tools.clock)
            found = below if below is not None and _has_part_in_it(below) else standing_by
        if before and (found is None or found.plan.id != before):
            raise errors.RECOVERY_ABSENT.error(
                f"cannot undo the recovery {before}",
                where=str(directory),
                why=f"only the recovery {found.plan.id} can be undone"
                if found is not None
                else "this host has no recovery",
                next_step="to undo that recovery, run "
                f"`{suggest(OWN, 'backstay recover --rollback --before {}', found.plan.id)}`"
                if found is not None
                else "",
            )
        if found is not None and found is not newest and not before and not found.is_rolling_back:
            raise ambiguous_rollback(found.plan, has_ended=found.is_finished)
        return found, standing_by

    def _start_again(self, journal: RecoveryJournal, answers: Answers) -> Any:
        """Start a host that stands by, and finish the recovery that it had begun before."""
        self._refuse_bound(journal.plan, answers)
        refuse_going_back_alone(journal.plan, self._tools.clock)
        before = journals.before(journal, self._tools.disk, self._tools.clock)
        if before is None or (before.is_finished and not is_of_several(before.plan)):
            raise errors.RECOVERY_ABSENT.error(
                "there is no interrupted recovery to resume",
                where=str(journal.path),
                why="this host is stopped only because somebody ran `backstay recover --stand-by` here",
                next_step="to let this host join the recovered cluster, run `sudo backstay recover --join URL --founder ID` here; "
                "the report of the first recovered host ends with this command. To start this host with its old data "
                "instead, run `sudo backstay recover --rollback`",
            )
        _refuse_rolling_back(before)
        work = self._work(journal, None)
        if before.is_finished:
            started = attempt("start", lambda: control_plane.start_all_again(work, work.plan.left), journal)
            journal.add("started-again")
            return RollbackReport(journal.plan.id, (), (), started, str(journal.path))
        for component in reversed(journal.plan.components):
            step = "controllers" if component.name in CONTROLLERS else component.name
            if before.result(step) is not None:
                control_plane.start(work, component)
        journal.add("started-again")
        return self._carry_out(self._work(before, None))

    def _newest(self, directory: Path) -> RecoveryJournal | None:
        journal = journals.newest(directory, self._tools.disk, self._tools.clock)
        if journal is not None:
            journal.after_line = self._tools.after_line
        return journal

    def _carry_out(self, work: Work[Any]) -> Any:
        journal, clock, task = work.journal, self._tools.clock, TASKS[work.journal.task]
        for step in journal.plan.steps:
            if journal.result(step.name) is not None:
                continue
            journal.add("began", step=step.name)
            begun = clock.monotonic()
            result = attempt(step.name, partial(task.acts[step.name], work), journal)
            journal.add("done", step=step.name, seconds=round(clock.monotonic() - begun, 3), result=result)
        control_plane.remove_empty(journal.plan.aside)
        report = task.report(work)
        journal.add("finished", report=asdict(report))
        task.tidy(work)
        return report

    def _work(self, journal: RecoveryJournal, source: SourceFacts | None) -> Work[Any]:
        tools = self._tools
        return Work(
            journal.plan, journal, tools.host, tools.disk, tools.clock, tools.progress, tools.deadlines, source,
            tools.unpacking,
        )  # fmt: skip


def _has_part_in_it(journal: RecoveryJournal) -> bool:
    """Whether a rollback of a host that stands by also takes back this earlier recovery."""
    return is_of_several(journal.plan) or not journal.is_finished or journal.is_rolling_back


def _instead_of_rollback(journal: RecoveryJournal) -> str:
    """The next step if another host serves a recovered cluster. Until its data is exchanged, a founder has no part in that one."""
    if journal.is_finished:
        return ""
    return JOIN_IT if isinstance(journal.plan, RecoverPlan) and journal.result("exchange") is None else TO_ITS_END


def _refuse_rolling_back(journal: RecoveryJournal) -> None:
    """Raise `RECOVERY_UNFINISHED` if a rollback has begun: some of the old data is back in its place."""
    if journal.is_rolling_back:
        raise errors.RECOVERY_UNFINISHED.error(
            f"the rollback of the recovery {journal.plan.id} has begun, but is not finished",
            where=str(journal.path),
            next_step="finish the rollback with `backstay recover --rollback`",
        )


def _refuse_overtaken(plan: HostPlan, newest: RecoveryJournal | None) -> None:
    """Raise `RECOVERY_OVERTAKEN` if another recovery has begun since the plan was made: two people may plan at once."""
    if newest is not None and (newest.began >= datetime.fromisoformat(plan.began) or newest.plan.id >= plan.id):
        raise errors.RECOVERY_OVERTAKEN.error(
            f"another recovery of this host has begun in the meantime: {newest.plan.id}", where=str(newest.path)
        )


def _refuse_without_old_data(journal: RecoveryJournal) -> None:
    """Raise `SOURCE_NOT_FOUND` if somebody has removed the old data."""
    exchanged = journal.result("exchange")
    if exchanged is None or journal.is_rolling_back:
        return
    missing = [path for path in exchanged["kept"] if not Path(path).exists()]
    if missing:
        raise errors.SOURCE_NOT_FOUND.error(
            f"cannot undo the recovery {journal.plan.id}, because somebody has deleted the old data",
            where=", ".join(missing),
            next_step="to return to older data, recover from a backup: `sudo backstay recover --from FILE`",
        )


# --- one step ---
#
# One step of a recovery: a failure is journalled, and the error names the next command.


T = TypeVar("T")

_RESUME = "continue with `backstay recover --resume`"
_WAYS_ON = f"{_RESUME}, or restore the old state with `backstay recover --rollback`"
_FINISH_ROLLBACK = "finish the rollback with `backstay recover --rollback`"
ROLLBACK = "rollback"
"""The name under which `attempt` journals a failed rollback."""


def attempt(step: str, act: Callable[[], T], journal: RecoveryJournal) -> T:
    """Do one step. A failure is journalled, and its error names the next command."""
    ways_on = _FINISH_ROLLBACK if step == ROLLBACK else _WAYS_ON
    try:
        return act()
    except BackstayError as problem:
        journal.add("failed", step=step, why=str(problem))
        next_step = problem.next_step
        if step == ROLLBACK and _RESUME in next_step:  # --resume refuses as soon as a rollback has begun
            next_step = next_step.partition(_RESUME)[0] + ways_on
        elif "--resume" not in next_step and "--rollback" not in next_step:
            next_step = f"{next_step}; then {ways_on}"
        elif "--rollback" not in next_step:
            next_step = f"{next_step}; `backstay recover --rollback` restores the old state"
        raise problem.kind.error(problem.what, where=problem.where, why=problem.why, next_step=next_step) from problem
    except OSError as problem:
        journal.add("failed", step=step, why=str(problem))
        told = target_error(problem, journal.plan.data_directory)
        raise told.kind.error(
            f"{told.what} in the step `{step}` of the recovery", where=told.where, why=told.why, next_step=ways_on
        ) from problem
    except KeyboardInterrupt as problem:
        raise errors.INTERRUPTED.error(
            f"the recovery was interrupted in the step `{step}`", next_step=ways_on
        ) from problem
