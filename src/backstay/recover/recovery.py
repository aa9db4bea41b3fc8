"""Carries out, resumes and rolls back the plans of this host. The journal records each step; `states` has the transitions.

Called by the command line. Only one plan runs at a time: a lock keeps other processes out, and a new plan is refused while the
journal of an earlier plan is unfinished. A host that stands by is waiting for its next plan, which takes over the manifests that
were moved aside.
"""

import contextlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, dataclass, field, replace
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

from backstay import errors
from backstay.durable import Disk
from backstay.durable.rename import move
from backstay.errors import BackstayError
from backstay.errors.suggest import OWN, advice, suggest
from backstay.etcd.connection_options import NO_CREDENTIALS, Credentials
from backstay.host import Host
from backstay.host.control_plane import CONTROLLERS
from backstay.host.discovery import HostFiles
from backstay.host.member.find import Members
from backstay.recover import journal as journals
from backstay.recover.bootstrap.later_writes import refuse_later_writes
from backstay.recover.bootstrap.plan import RecoverPlan
from backstay.recover.bootstrap.report import RecoverReport, RollbackReport
from backstay.recover.bootstrap.survivors import Survivor
from backstay.recover.first_member import Voter
from backstay.recover.host import control_plane
from backstay.recover.host.encryption_keys import KeyPlan
from backstay.recover.host.new_host import FilesOfNewHost, InstallingPlan
from backstay.recover.host.plan import ID_FORMAT, HostPlan
from backstay.recover.host.saved_pki import SavedControlPlane, SavedPki
from backstay.recover.join.plan import JoinPlan
from backstay.recover.join.report import JoinReport
from backstay.recover.journal import RecoveryJournal
from backstay.recover.lock import exclusive
from backstay.recover.rollback import (
    AS_IT_IS,
    JOIN_IT,
    TO_ITS_END,
    OldData,
    RollbackLoss,
    ambiguous_rollback,
    is_of_several,
    loss_of,
    refuse_emptying,
    refuse_going_back_alone,
    refuse_unnamed,
    what_remains,
)
from backstay.recover.rollback_keys import RollbackKeyFile
from backstay.recover.standby import StandByPlan, StandByReport, line_with_vote
from backstay.recover.states import (
    IN_ROLLBACK,
    ON_STANDBY,
    UNFINISHED,
    Event,
    State,
    Task,
)
from backstay.recover.step_context import Deadlines, Work
from backstay.recover.step_errors import record_failure, resume_advice
from backstay.recover.tasks import PROCEDURES, leave_standby
from backstay.recover.votes import NO_ANSWERS, Answers, line_with_answer, refuse_waiting, voter_of
from backstay.recover.watch import describe_progress, running_recovery
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.restore import SourceFacts
from backstay.telemetry import Progress

_ONE_SECOND = timedelta(seconds=1)


@dataclass(frozen=True, slots=True)
class RecoveryTools:
    """The tools of a recovery. `after_line` is called with kind and step when a line of the journal is on disk."""

    host: Host
    disk: Disk
    clock: Clock
    progress: Progress
    deadlines: Deadlines = field(default_factory=Deadlines)
    after_line: Callable[[str, str], None] = lambda kind, step: None
    unpacking: Unpacking | None = None
    """How to open a packed or encrypted snapshot."""
    credentials: Credentials = NO_CREDENTIALS
    """What the user has given. The certificates in the plan complete it."""
    skip_preflight: bool = False
    """Whether a resume or a rollback may stop a component that might not start again."""
    has_driver: bool = False
    """Whether a command for all hosts drives this recovery."""
    data_dir: Path | None = None
    """The etcd whose recoveries count, if the user has selected one."""


class Recovery:
    """The recoveries of one host."""

    def __init__(self, tools: RecoveryTools) -> None:
        self._tools = tools

    def with_unpacking(self, unpacking: Unpacking | None) -> Recovery:
        """The same recoveries, with other keys for an encrypted snapshot."""
        return Recovery(replace(self._tools, unpacking=unpacking))

    def refuse_unfinished(self) -> None:
        """Raise `RecoveryUnfinished` if a recovery must be resumed or rolled back first. Changes nothing."""
        journal = self._newest()
        if journal is None or journal.state not in UNFINISHED:
            return
        _refuse_unresumable(journal)
        if running_recovery(self._tools.host, self._tools.disk, self._tools.clock) is not None:
            raise errors.RecoveryUnfinished(
                f"recovery {journal.plan.id} is still running",
                where=str(journal.path),
                why=describe_progress(journal),
                next_step=advice("run `sudo backstay recover --resume` to see its progress and report"),
            )
        source = f" from {journal.plan.source}" if isinstance(journal.plan, RecoverPlan) else ""
        raise errors.RecoveryUnfinished(
            f"recovery {journal.plan.id}{source} has not finished",
            where=str(journal.path),
            next_step=resume_advice(journal),
        )

    @contextlib.contextmanager
    def planning(self, *, ignores_join: bool = False) -> Iterator[None]:
        """If the block fails because another recovery has begun to move files, raise `RecoveryUnfinished` instead.

        A command for all hosts `ignores_join`: a join cannot be finished once its cluster is lost.
        """
        if ignores_join and isinstance(self.stopped(), JoinPlan):
            yield
            return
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
        clock = self._tools.clock
        for _ in poll(clock, timeout=2 * _ONE_SECOND.total_seconds()):
            # Read the clock before the journals: a recovery that begins after this moment overtakes the plan.
            now = clock.now()
            newest = journals.newest(self._tools.host.path(journals.DIRECTORY), self._tools.disk, clock)
            if newest is None:
                break
            newest_began = max(newest.visible_since, datetime.fromisoformat(newest.plan.began))
            if newest_began > now:
                return newest_began + _ONE_SECOND
            if newest.plan.id != now.strftime(ID_FORMAT):
                break
        return now

    def stopped(self) -> HostPlan | None:
        """The plan that has stopped the control plane, to stand by or in an unfinished recovery; None if the control plane runs."""
        journal = self._newest()
        if journal is not None and journal.has_stopped_control_plane:
            return journal.plan
        return None

    def data_directory(self) -> Path | None:
        """The data directory that the user has selected, else that of the newest plan."""
        if self._tools.data_dir is not None:
            return self._tools.data_dir.resolve()
        return journal.plan.data_directory if (journal := self._newest()) is not None else None

    def unreadable(self) -> tuple[str, ...]:
        """The values for which the newest plan has found no key."""
        journal = self._newest()
        return journal.plan.unreadable if journal is not None and isinstance(journal.plan, InstallingPlan) else ()

    def was_new_host(self) -> bool:
        """Whether the newest plan has installed the control plane on a new machine."""
        journal = self._newest()
        return journal is not None and journal.plan.is_for_new_host

    def voter(self, name: str) -> Voter:
        """This host as a voter for the founder. `name` is the name of its member."""
        return voter_of(self._tools.host, name, self.data_directory())

    def with_vote(self, survivor: Survivor) -> Survivor:
        """Add the vote of this host to its line. If it has not voted, add its answer to the hosts that have voted for it."""
        journal = self._newest()
        if journal is not None and journal.state is State.STANDING_BY:
            assert isinstance(journal.plan, StandByPlan)
            if journal.plan.founder != journal.plan.cluster_name:
                return line_with_vote(survivor, journal.plan)
        if self.is_founding():
            return survivor
        return line_with_answer(survivor, self.voter(survivor.name))

    def refuse_founding(self) -> None:
        """Raise `RecoveryUnfinished` if this host has begun to found a cluster: then it cannot vote for another host."""
        if self.is_founding():
            raise errors.RecoveryUnfinished(
                "cannot use `--stand-by --for NAME` because this host has already started creating the new cluster",
                where=str(self._tools.host.path(journals.DIRECTORY)),
                next_step=advice(
                    "finish the recovery with `backstay recover --resume`, or roll it back with `backstay recover --rollback`"
                ),
            )

    def is_founding(self) -> bool:
        """Whether this host has an unfinished recovery that founds a cluster of several hosts."""
        journal = self._newest_recovery()
        if journal is None or journal.task is not Task.BOOTSTRAP:
            return False
        return journal.state in UNFINISHED and is_of_several(journal.plan)

    def has_failed_for_good(self) -> bool:
        """Whether this host has an unfinished join that cannot be resumed."""
        journal = self._newest()
        return journal is not None and journal.state is State.RUNNING and bool(journal.final_failure)

    def stands_by(self) -> bool:
        """Whether this host waits for its cluster to be recovered elsewhere."""
        journal = self._newest()
        return journal is not None and journal.state in ON_STANDBY

    def aside(self) -> Path | None:
        """The directory into which the newest recovery has moved manifests; None without a recovery, or if it was rolled back."""
        journal = self._newest()
        if journal is None or journal.state is State.ROLLED_BACK:
            return None
        return journal.plan.aside

    def begin(
        self,
        plan: RecoverPlan,
        source: SourceFacts | None = None,
        fetched: Path | None = None,
        built: Path | None = None,
        saved_pki: SavedControlPlane | None = None,
    ) -> RecoverReport:
        """Found a cluster by `plan`. With `source`, the snapshot is not examined again; with `built`, it is not restored again.

        The temporary directory `fetched` becomes the plan's `staging`, so that --resume needs neither the repository nor a key.
        For the same reason, the files of `saved_pki` are stored beside the journal.

        Raises `RecoveryUnfinished`, `RecoveryOvertaken`, and the errors of the steps. These errors name the next command.
        """
        report: RecoverReport = self._begin(plan, Task.BOOTSTRAP, source, fetched, built, saved_pki)
        return report

    def join(self, plan: JoinPlan, new_files: FilesOfNewHost | None = None) -> JoinReport:
        """Join a cluster by `plan`. Raises as `begin` does."""
        report: JoinReport = self._begin(plan, Task.JOIN, fetched=new_files.staged.root.parent if new_files else None)
        return report

    def stand_by(self, plan: StandByPlan, answers: Answers = NO_ANSWERS) -> StandByReport:
        """Stop the control plane of this host, even if a recovery is unfinished. Raises `HostBound`, and as `begin` does.

        If this host is bound to another host, it stays bound, unless `answers` release it and the plan names a founder.
        """
        founder = voter_of(self._tools.host, plan.cluster_name, plan.data_directory).founder
        if founder and not plan.founder:
            plan = replace(plan, founder=founder)
        elif plan.founder != founder:
            self._refuse_bound(plan, answers)
        report: StandByReport = self._begin(plan, Task.STAND_BY)
        return report

    def resume(self, answers: Answers = NO_ANSWERS) -> Any:
        """Finish the open recovery and return its report. If a member of a recovered cluster stands by, start it again.

        Raises `RecoveryAbsent`, `RecoveryUnfinished`, `HostBound` unless `answers` release the host, and the errors of `begin`.
        """
        with self._locked() as directory:
            journal = self._newest()
            if journal is None or journal.state in (State.FINISHED, State.ROLLED_BACK):
                raise errors.RecoveryAbsent(
                    "there is no interrupted recovery to resume on this host",
                    where=str(directory),
                    why=f"recovery {journal.plan.id} has already finished" if journal is not None else "",
                )
            _refuse_unresumable(journal)
            if journal.state is State.STANDING_BY:
                return self._start_again(journal, answers)
            work = self._work(journal)
            if journal.task is Task.BOOTSTRAP:
                refuse_later_writes(work)  # before a step stops an etcd that works again
            if journal.state is State.RUNNING and not journal.has_begun("stop"):
                self.require_restartable(journal.plan)
            return self._run_steps(work)

    def rollback(
        self, before: str = "", answers: Answers = NO_ANSWERS, cluster_name: str = "", keys: KeyPlan | None = None
    ) -> RollbackReport:
        """Put the old data and the manifests back, from any state. `before` means the same as in `rollback_loss`.

        Raises `RecoveryAbsent`, `HostBound` unless `answers` release the host, `RollbackRefused` while another host serves the
        new cluster or if the loss needs the `cluster_name`, `StartPrevented`, and the errors of stopping, moving and starting.
        """
        with self._locked():
            journal, standby = self._rollback_target(before)
            plan = journal.plan
            work = self._work(journal)
            self._refuse_bound(plan, answers)
            if journal.state not in IN_ROLLBACK:
                _refuse_without_old_data(journal)
                if journal.has_begun("exchange"):
                    self.require_stopped_by_hand(plan)
                instead = advice(AS_IT_IS) if standby is not None else _instead_of_rollback(journal)
                refuse_going_back_alone(plan, work.credentials, work.clock, instead)
                refuse_unnamed([self.rollback_loss(before, cluster_name)], cluster_name)
                if journal.state is State.FINISHED:
                    self.require_restartable(journal.plan)
                if keys is not None:
                    RollbackKeyFile(HostFiles(work.host.root), [journal.path.parent]).write(keys, work.disk)
                journal.advance(Event.BEGIN_ROLLBACK)
            with self._recording(journal, "rollback"):
                started = PROCEDURES[journal.task].undo(work)
                if standby is not None and standby is not journal:
                    if not started:
                        started = leave_standby(self._work(standby))
                    standby.advance(Event.START_AGAIN)
            journal.advance(Event.END_ROLLBACK)
            return RollbackReport(
                id=plan.id,
                restored=tuple(str(exchange.live) for exchange in plan.exchanges if exchange.is_occupied),
                kept=tuple(
                    str(exchange.rejected) for exchange in plan.exchanges if file_status.exists(exchange.rejected)
                ),
                started=started,
                journal=str(journal.path),
                notes=what_remains(plan),
                start_command=plan.start_command,
            )

    def stop_new_member(self, journal: RecoveryJournal) -> None:
        """Stop the etcd that this recovery may have started. All hosts do that before any of them calls `rollback_all`."""
        with self._locked():
            if journal.state in (State.RUNNING, State.FINISHED, State.ROLLING_BACK) and journal.has_begun("exchange"):
                control_plane.stop_and_hold(self._work(journal))

    def require_restartable(self, plan: HostPlan) -> None:
        """Raise `StartPrevented` if a component of `plan` runs, and might not start again now."""
        tools = self._tools
        if not tools.skip_preflight:
            members = Members(tools.host, disk=tools.disk, clock=tools.clock, aside=plan.aside)
            control_plane.require_restartable(map(members.of_component, plan.components))

    def require_stopped_by_hand(self, plan: HostPlan) -> None:
        """Raise `DirectoryInUse` if the etcd of `plan` runs, and only a person can stop it."""
        if not plan.start_command:
            return
        (etcd,) = plan.components
        try:
            Members(self._tools.host, clock=self._tools.clock).of_component(etcd).stop()
        except errors.DirectoryInUse as problem:
            problem.next_step += "; then rerun the command"
            raise

    def require_undoable(self, journal: RecoveryJournal) -> None:
        """Raise `SourceNotFound` if the old data is gone, and `StartPrevented`."""
        if journal.state in (State.RUNNING, State.FINISHED):
            _refuse_without_old_data(journal)
        if journal.state is State.FINISHED:
            self.require_restartable(journal.plan)

    def rollback_all(self, plans: Sequence[RecoveryJournal]) -> None:
        """Undo these plans, the newest first. The caller has made sure that no member of the new cluster runs."""
        with self._locked():
            for journal in reversed(plans):
                if journal.state in ON_STANDBY:
                    leave_standby(self._work(journal))
                    journal.advance(Event.START_AGAIN)
                elif journal.task is not Task.STAND_BY and journal.state is not State.ROLLED_BACK:
                    if journal.state not in IN_ROLLBACK:
                        journal.advance(Event.BEGIN_ROLLBACK)
                    with self._recording(journal, "rollback"):
                        PROCEDURES[journal.task].undo(self._work(journal))
                    journal.advance(Event.END_ROLLBACK)

    def rollback_loss(self, before: str = "", cluster_name: str = "") -> RollbackLoss:
        """The recovery that a rollback would take back, and the writes since. Raises `RecoveryAbsent` if there is none.

        If a host stands by and was recovered earlier, it has two states to go back to. Then `before` must be the id of the earlier
        recovery: an empty `before` raises `RollbackRefused`, and any other id raises `RecoveryAbsent`.
        Raises as `refuse_emptying` does, unless other hosts may have the old data.
        """
        journal, _ = self._rollback_target(before)
        loss = loss_of(journal, self._tools.credentials, self._tools.clock)
        if loss.old_data is not OldData.PRESENT and isinstance(journal.plan, RecoverPlan) and not journal.expected:
            _refuse_without_old_data(journal)
            refuse_emptying([loss], cluster_name)
        return loss

    def has_restored_pki(self, before: str = "") -> bool:
        """Whether a rollback also takes the saved keys away. Raises as `rollback_loss` does."""
        journal, _ = self._rollback_target(before)
        return self._work(journal).pki.has_begun

    def finished_recovery(self, before: str = "") -> RecoveryJournal | None:
        """The recovery that a rollback takes back, if it is finished and has replaced data. Raises as `rollback_loss` does."""
        journal, _ = self._rollback_target(before)
        return (
            journal
            if journal.state is State.FINISHED and journal.plan.exchanges and not journal.plan.is_for_new_host
            else None
        )

    def recovered(self) -> str:
        """The id of the recovery that made this host a member of its cluster; "" if there is none.

        If such a host stands by, it can go back to its present data, or to the data from before that recovery.
        """
        journal = self._newest_recovery()
        if journal is not None and journal.state is State.FINISHED and is_of_several(journal.plan):
            return journal.plan.id
        return ""

    def expected(self) -> tuple[str, ...]:
        """The names of the hosts that the last recovery has told to join."""
        journal = self._newest_recovery()
        return tuple(host.name for host in journal.expected) if journal is not None else ()

    def give_up(self, name: str) -> None:
        """Record that the host `name` is no longer expected to join."""
        if name in self.expected():
            with self._locked():
                journal = self._newest_recovery()
                assert journal is not None
                journal.add("gone", name=name)

    def _begin(
        self,
        plan: HostPlan,
        task: Task,
        source: SourceFacts | None = None,
        fetched: Path | None = None,
        built: Path | None = None,
        saved_pki: SavedControlPlane | None = None,
    ) -> Any:
        tools = self._tools
        with self._locked() as directory:
            if task is not Task.STAND_BY:
                self.refuse_unfinished()
                Recovery(replace(tools, data_dir=plan.data_directory)).refuse_unfinished()
            _refuse_overtaken(plan, self._newest())
            self.require_stopped_by_hand(plan)
            if fetched is not None and isinstance(plan, InstallingPlan) and plan.staging is not None:
                move(fetched, plan.staging, tools.disk)
            if saved_pki is not None:
                SavedPki(tools.host, directory / plan.id, tools.disk).store(saved_pki)
            journal = journals.create(directory, plan, tools.disk, tools.clock, task)
            journal.after_line = tools.after_line
            tools.after_line("plan", "")
            return self._run_steps(replace(self._work(journal), source=source, built=built))

    def _run_steps(self, work: Work[Any]) -> Any:
        """Run the steps that are not done, and return the report."""
        journal = work.journal
        procedure = PROCEDURES[journal.task]
        for step in journal.plan.steps:
            if journal.result(step.name) is not None:
                continue
            journal.add("began", step=step.name)
            start = work.clock.monotonic()
            with self._recording(journal, step.name):
                result = procedure.acts[step.name](work)
            journal.add("done", step=step.name, seconds=round(work.clock.monotonic() - start, 3), result=result)
        control_plane.remove_empty(journal.plan.aside)
        report = procedure.report(work)
        journal.advance(Event.FINISH, report=asdict(report))
        procedure.tidy(work)
        return report

    def _start_again(self, standby: RecoveryJournal, answers: Answers) -> Any:
        """Start a host that stands by, and finish the recovery that it had begun before."""
        work = self._work(standby)
        self._refuse_bound(standby.plan, answers)
        refuse_going_back_alone(standby.plan, work.credentials, work.clock)
        earlier = self._recovery_under(standby)
        if earlier is None:
            raise errors.RecoveryAbsent(
                "there is no interrupted recovery to resume",
                where=str(standby.path),
                why="etcd on this host was stopped by `backstay recover --stand-by`, not by an interrupted recovery",
                next_step=advice(
                    "to join this host to the recovered cluster, run `sudo backstay recover --join URL --founder ID` "
                    "here; the exact command is at the end of the report on the first recovered host. To restart "
                    "this host with its old data instead, run `sudo backstay recover --rollback`"
                ),
            )
        _refuse_unresumable(earlier)
        if earlier.state is State.FINISHED:
            with self._recording(standby, "start"):
                started = leave_standby(work)
            standby.advance(Event.START_AGAIN)
            return RollbackReport(id=standby.plan.id, restored=(), kept=(), started=started, journal=str(standby.path))
        for component in reversed(standby.plan.components):
            step = "controllers" if component.name in CONTROLLERS else component.name
            if earlier.result(step) is not None:
                control_plane.start(work, component)
        standby.advance(Event.START_AGAIN)
        return self._run_steps(self._work(earlier))

    def _rollback_target(self, before: str) -> tuple[RecoveryJournal, RecoveryJournal | None]:
        """The plan that a rollback takes back, and the stand-by plan of this host, which ends at the same time.

        All hosts of a cluster stand by before they go back. A host that stands by for another reason only starts again.
        """
        target = self._newest()
        standby = None
        if target is not None and target.state in ON_STANDBY:
            standby = target
            target = self._recovery_under(standby) or standby
            if target is not standby and not before and target.state not in IN_ROLLBACK:
                raise ambiguous_rollback(target.plan, has_ended=target.state is State.FINISHED)
        where = str(self._tools.host.path(journals.DIRECTORY))
        if target is None or target.state is State.ROLLED_BACK:
            raise errors.RecoveryAbsent("there is no recovery to roll back on this host", where=where)
        if before and target.plan.id != before:
            command = suggest(OWN, "backstay recover --rollback --before {}", target.plan.id)
            raise errors.RecoveryAbsent(
                f"cannot roll back recovery {before}",
                where=where,
                why=f"only recovery {target.plan.id} can be rolled back",
                next_step=f"to roll back that recovery, run `{command}`",
            )
        return target, standby

    def _locked(self) -> contextlib.AbstractContextManager[Path]:
        return exclusive(self._tools.host, self._tools.disk, has_driver=self._tools.has_driver)

    def _recording(self, journal: RecoveryJournal, step: str) -> contextlib.AbstractContextManager[None]:
        tools = self._tools
        return record_failure(journal, step, tools.host, tools.clock, has_driver=tools.has_driver)

    def _refuse_bound(self, plan: HostPlan, answers: Answers) -> None:
        refuse_waiting(self._tools.host, plan.cluster_name, plan.data_directory, answers, self._tools.clock)

    def _newest(self) -> RecoveryJournal | None:
        tools = self._tools
        journal = journals.newest(tools.host.path(journals.DIRECTORY), tools.disk, tools.clock, tools.data_dir)
        if journal is not None:
            journal.after_line = tools.after_line
        return journal

    def _newest_recovery(self) -> RecoveryJournal | None:
        """The newest plan that bootstraps or joins a cluster."""
        journal = self._newest()
        if journal is not None and journal.task is Task.STAND_BY:
            return journals.before(journal, self._tools.disk, self._tools.clock)
        return journal

    def _recovery_under(self, standby: RecoveryJournal) -> RecoveryJournal | None:
        """The earlier recovery that --resume and --rollback refer to: one that is unfinished, or that concerned several hosts."""
        earlier = journals.before(standby, self._tools.disk, self._tools.clock)
        if earlier is not None and (earlier.state in UNFINISHED or is_of_several(earlier.plan)):
            return earlier
        return None

    def _work(self, journal: RecoveryJournal) -> Work[Any]:
        tools = self._tools
        return Work(
            plan=journal.plan,
            journal=journal,
            host=tools.host,
            disk=tools.disk,
            clock=tools.clock,
            progress=tools.progress,
            deadlines=tools.deadlines,
            unpacking=tools.unpacking,
            credentials=tools.credentials.with_defaults(journal.plan.credentials),
        )


def _instead_of_rollback(journal: RecoveryJournal) -> str:
    """The next step if another host serves a recovered cluster. Until its data is exchanged, a founder has no part in that one."""
    if journal.state is State.FINISHED:
        return ""
    if journal.task is Task.BOOTSTRAP and journal.result("exchange") is None:
        return advice(JOIN_IT)
    return resume_advice(journal) if journal.final_failure else advice(TO_ITS_END)


def _refuse_unresumable(journal: RecoveryJournal) -> None:
    """Raise `RecoveryUnfinished` if a join has failed for good, or if a rollback has begun to put the old data back."""
    if journal.final_failure and journal.state is State.RUNNING:
        raise errors.RecoveryUnfinished(
            f"join {journal.plan.id} failed and cannot be resumed",
            where=str(journal.path),
            why=journal.final_failure,
            next_step=resume_advice(journal),
        )
    if journal.state in IN_ROLLBACK:
        raise errors.RecoveryUnfinished(
            f"the rollback of recovery {journal.plan.id} was started but has not finished",
            where=str(journal.path),
            next_step=resume_advice(journal),
        )


def _refuse_overtaken(plan: HostPlan, newest: RecoveryJournal | None) -> None:
    """Raise `RecoveryOvertaken` if another recovery has begun since the plan was made: two people may plan at once."""
    if newest is not None and (newest.visible_since >= datetime.fromisoformat(plan.began) or newest.plan.id >= plan.id):
        raise errors.RecoveryOvertaken(
            f"another recovery has since been started on this host: {newest.plan.id}", where=str(newest.path)
        )


def _refuse_without_old_data(journal: RecoveryJournal) -> None:
    """Raise `SourceNotFound` if somebody has removed the old data."""
    exchanged = journal.result("exchange")
    if exchanged is None:
        return
    missing = [path for path in exchanged["kept"] if not file_status.exists(Path(path))]
    if missing:
        raise errors.SourceNotFound(
            f"cannot roll back recovery {journal.plan.id} because the old data has been deleted",
            where=", ".join(missing),
            next_step=advice("to restore older data, recover from a backup: `sudo backstay recover --from FILE`"),
        )
