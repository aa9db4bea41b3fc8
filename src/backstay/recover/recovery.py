"""Runs, resumes and rolls back recovery plans on this host. Each step is recorded in a journal, and `states` defines
the state transitions.

Only one plan runs at a time: a lock excludes other processes, and a new recovery is rejected while another is
unfinished.

A host on standby has stopped its control plane by moving the static pod manifests aside. The next plan on that host is
responsible for moving them back.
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
    """The dependencies and options of a recovery. The `after_line` callback runs after each journal entry has been
    written to disk, and receives the entry's type and step name.
    """

    host: Host
    disk: Disk
    clock: Clock
    progress: Progress
    deadlines: Deadlines = field(default_factory=Deadlines)
    after_line: Callable[[str, str], None] = lambda kind, step: None
    unpacking: Unpacking | None = None
    """The settings for opening a compressed or encrypted snapshot."""
    credentials: Credentials = NO_CREDENTIALS
    """The credentials that the user specified. For anything that the user omitted, the certificates in the recovery
    plan are used.
    """
    skip_preflight: bool = False
    """Whether to skip the check that a component can be restarted before stopping it during a resume or a rollback."""
    has_driver: bool = False
    """Whether this recovery is controlled by a multi-host command."""
    data_dir: Path | None = None
    """The data directory selected by the user, if any. Recoveries of other data directories are ignored."""


class Recovery:
    """Runs, resumes and rolls back recoveries on one host."""

    def __init__(self, tools: RecoveryTools) -> None:
        self._tools = tools

    def with_unpacking(self, unpacking: Unpacking | None) -> Recovery:
        """Return a copy of this object that uses different keys to decrypt the snapshot."""
        return Recovery(replace(self._tools, unpacking=unpacking))

    def refuse_unfinished(self) -> None:
        """Raise `RecoveryUnfinished` if an earlier recovery must be resumed or rolled back first. This check is read-only."""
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
        """Prevent planning while another recovery is unfinished.

        `RecoveryUnfinished` is raised on entry if there is such a recovery. If planning fails, the check is repeated,
        because the real cause may be another recovery that has started moving files in the meantime.

        Multi-host commands set `ignores_join` so that an unfinished join does not block them. That join can never
        finish if the cluster that it was joining has been lost.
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
        """Return the start time for a new plan.

        A plan's ID is its start time in whole seconds, so this method waits if another plan started in the same second.

        If the most recent plan is dated in the future because the clock was wrong, return one second after that time so
        that the IDs stay in order.
        """
        clock = self._tools.clock
        for _ in poll(clock, timeout=2 * _ONE_SECOND.total_seconds()):
            # Read the clock before the journals. Any recovery that starts afterwards is then detected as conflicting
            # with this plan.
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
        """Return the plan that is keeping this host's control plane stopped, or None if there is none. This is either a
        standby plan or the plan of an unfinished recovery.
        """
        journal = self._newest()
        if journal is not None and journal.has_stopped_control_plane:
            return journal.plan
        return None

    def data_directory(self) -> Path | None:
        """Return the data directory selected by the user, falling back to the data directory of the most recent plan."""
        if self._tools.data_dir is not None:
            return self._tools.data_dir.resolve()
        return journal.plan.data_directory if (journal := self._newest()) is not None else None

    def unreadable(self) -> tuple[str, ...]:
        """Return descriptions of the encrypted values for which the most recent plan found no decryption key."""
        journal = self._newest()
        return journal.plan.unreadable if journal is not None and isinstance(journal.plan, InstallingPlan) else ()

    def was_new_host(self) -> bool:
        """Check whether the most recent plan installed the control plane on a new machine."""
        journal = self._newest()
        return journal is not None and journal.plan.is_for_new_host

    def voter(self, name: str) -> Voter:
        """Return this host's voting state. During a recovery, the hosts vote on which of them creates the new cluster.
        `name` is the name of this host's etcd member.
        """
        return voter_of(self._tools.host, name, self.data_directory())

    def with_vote(self, survivor: Survivor) -> Survivor:
        """Add this host's vote to the summary of its member (`survivor`). The hosts vote to agree on which of them
        creates the recovered cluster.

        If this host is neither voting for another host nor creating the cluster, the summary may instead tell the other
        hosts that it will not use the votes they cast for it.
        """
        journal = self._newest()
        if journal is not None and journal.state is State.STANDING_BY:
            assert isinstance(journal.plan, StandByPlan)
            if journal.plan.founder != journal.plan.cluster_name:
                return line_with_vote(survivor, journal.plan)
        if self.is_founding():
            return survivor
        return line_with_answer(survivor, self.voter(survivor.name))

    def refuse_founding(self) -> None:
        """Reject `--stand-by --for`, which lets another host create the new cluster, if this host has already started
        to create it. Raises `RecoveryUnfinished`.
        """
        if self.is_founding():
            raise errors.RecoveryUnfinished(
                "cannot use `--stand-by --for NAME` because this host has already started creating the new cluster",
                where=str(self._tools.host.path(journals.DIRECTORY)),
                next_step=advice(
                    "finish the recovery with `backstay recover --resume`, or roll it back with `backstay recover --rollback`"
                ),
            )

    def is_founding(self) -> bool:
        """Check whether this host has an unfinished recovery that creates a new multi-member cluster."""
        journal = self._newest_recovery()
        if journal is None or journal.task is not Task.BOOTSTRAP:
            return False
        return journal.state in UNFINISHED and is_of_several(journal.plan)

    def has_failed_for_good(self) -> bool:
        """Check whether this host has an unfinished join that cannot be resumed."""
        journal = self._newest()
        return journal is not None and journal.state is State.RUNNING and bool(journal.final_failure)

    def stands_by(self) -> bool:
        """Check whether this host is on standby."""
        journal = self._newest()
        return journal is not None and journal.state in ON_STANDBY

    def aside(self) -> Path | None:
        """Return the directory to which the most recent recovery moved the manifests, or None if there is no recovery
        or it was rolled back.
        """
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
        """Create a new cluster according to `plan`. To avoid repeating work, pass an already examined snapshot as
        `source`, or already restored data as `built`.

        --resume must work without the repository or a private key. The temporary directory `fetched` is therefore kept
        as the plan's staging directory, and the files in `saved_pki` are stored next to the recovery journal.

        Raises `RecoveryUnfinished`, `RecoveryOvertaken` or the error of a failed step. These errors normally include
        the next step.
        """
        report: RecoverReport = self._begin(plan, Task.BOOTSTRAP, source, fetched, built, saved_pki)
        return report

    def join(self, plan: JoinPlan, new_files: FilesOfNewHost | None = None) -> JoinReport:
        """Join a cluster according to `plan`. Raises the same errors as `begin`."""
        report: JoinReport = self._begin(plan, Task.JOIN, fetched=new_files.staged.root.parent if new_files else None)
        return report

    def stand_by(self, plan: StandByPlan, answers: Answers = NO_ANSWERS) -> StandByReport:
        """Stop the control plane on this host, even if a recovery is unfinished. Raises the same errors as `begin`.

        The plan may include a vote for the host that is to restore the data and create the new cluster. If it does not,
        this host keeps its earlier vote. Changing that vote raises `HostBound`, unless the information from the
        operator (`answers`) cancels the earlier vote.
        """
        founder = voter_of(self._tools.host, plan.cluster_name, plan.data_directory).founder
        if founder and not plan.founder:
            plan = replace(plan, founder=founder)
        elif plan.founder != founder:
            self._refuse_bound(plan, answers)
        report: StandByReport = self._begin(plan, Task.STAND_BY)
        return report

    def resume(self, answers: Answers = NO_ANSWERS) -> Any:
        """Complete the unfinished recovery and return its report. If this host is on standby and is a member of a
        recovered cluster, start its etcd again.

        Raises `RecoveryAbsent`, `RecoveryUnfinished` or the same errors as `begin`. Raises `HostBound` if this host is
        on standby and has voted for another host to bootstrap the cluster, unless `answers` cancels that vote.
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
                refuse_later_writes(work)  # etcd may be healthy again, so check for new writes before a step stops it.
            if journal.state is State.RUNNING and not journal.has_begun("stop"):
                self.require_restartable(journal.plan)
            return self._run_steps(work)

    def rollback(
        self, before: str = "", answers: Answers = NO_ANSWERS, cluster_name: str = "", keys: KeyPlan | None = None
    ) -> RollbackReport:
        """Roll back a recovery from any stage by restoring the old data and manifests. `before` is the ID of the
        recovery to undo, which is needed if the host was later put on standby (see `rollback_loss`).

        Raises:

        * `RecoveryAbsent` if there is no recovery to roll back
        * `HostBound` if this host has voted for another host to bootstrap the cluster, and `answers` does not release
          it from that vote
        * `RollbackRefused` if another host is serving the new cluster, or if the data loss must be confirmed with
          `cluster_name`
        * `StartPrevented` if a component might not restart
        * any error from stopping components, moving files or starting components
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
        """Stop the etcd that this recovery may have started. This must be done on every host before `rollback_all` is
        called on any of them.
        """
        with self._locked():
            if journal.state in (State.RUNNING, State.FINISHED, State.ROLLING_BACK) and journal.has_begun("exchange"):
                control_plane.stop_and_hold(self._work(journal))

    def require_restartable(self, plan: HostPlan) -> None:
        """Raise `StartPrevented` if a running component of `plan` might not restart after being stopped. The check is
        skipped if `skip_preflight` is set.
        """
        tools = self._tools
        if not tools.skip_preflight:
            members = Members(tools.host, disk=tools.disk, clock=tools.clock, aside=plan.aside)
            control_plane.require_restartable(map(members.of_component, plan.components))

    def require_stopped_by_hand(self, plan: HostPlan) -> None:
        """Raise `DirectoryInUse` if the plan's etcd is still running and has to be stopped manually."""
        if not plan.start_command:
            return
        (etcd,) = plan.components
        try:
            Members(self._tools.host, clock=self._tools.clock).of_component(etcd).stop()
        except errors.DirectoryInUse as problem:
            problem.next_step += "; then rerun the command"
            raise

    def require_undoable(self, journal: RecoveryJournal) -> None:
        """Check that a recovery can be rolled back. Raises `SourceNotFound` if the old data has been deleted, or
        `StartPrevented` if a component might not restart.
        """
        if journal.state in (State.RUNNING, State.FINISHED):
            _refuse_without_old_data(journal)
        if journal.state is State.FINISHED:
            self.require_restartable(journal.plan)

    def rollback_all(self, plans: Sequence[RecoveryJournal]) -> None:
        """Roll back `plans`, newest first. The caller must ensure that no member of the new cluster is running."""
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
        """Return the recovery that a rollback would undo and the writes that would be lost. Raises `RecoveryAbsent` if
        there is no such recovery.

        On a host that was recovered and later put on standby, a rollback may be ambiguous: it could end the standby or
        undo the recovery. The caller must then pass the recovery's ID as `before`. A missing ID raises
        `RollbackRefused`, and a wrong ID raises `RecoveryAbsent`.

        The rollback is also refused if there is no old data to restore (see `refuse_emptying`), unless other hosts may
        still have that data.
        """
        journal, _ = self._rollback_target(before)
        loss = loss_of(journal, self._tools.credentials, self._tools.clock)
        if loss.old_data is not OldData.PRESENT and isinstance(journal.plan, RecoverPlan) and not journal.expected:
            _refuse_without_old_data(journal)
            refuse_emptying([loss], cluster_name)
        return loss

    def has_restored_pki(self, before: str = "") -> bool:
        """Check whether the recovery installed certificates and keys from a backup. If so, a rollback would remove them
        too. `before` is the ID of the recovery, which is needed in the same cases as for `rollback_loss`.
        """
        journal, _ = self._rollback_target(before)
        return self._work(journal).pki.has_begun

    def finished_recovery(self, before: str = "") -> RecoveryJournal | None:
        """Return the journal of the recovery that a rollback would undo. Return None if that recovery has not finished
        or was performed on a new host.

        `before` selects the recovery in the same way as in `rollback_loss`.
        """
        journal, _ = self._rollback_target(before)
        return (
            journal
            if journal.state is State.FINISHED and journal.plan.exchanges and not journal.plan.is_for_new_host
            else None
        )

    def recovered(self) -> str:
        """Return the ID of the finished recovery in which this host became a member of its multi-member cluster, or ""
        if there is none.

        If the host is later put on standby, the operator can restart it with either its current data or the data from
        before that recovery.
        """
        journal = self._newest_recovery()
        if journal is not None and journal.state is State.FINISHED and is_of_several(journal.plan):
            return journal.plan.id
        return ""

    def expected(self) -> tuple[str, ...]:
        """Return the names of the hosts that the most recent recovery expects to join."""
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
        """Run the remaining steps and return the report."""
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
        """Take this host out of standby and complete its earlier recovery if necessary. Raises `RecoveryAbsent` if
        there is no such recovery.
        """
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
        """Return the journal of the plan that a rollback would undo, and the journal of this host's standby, if any.

        A host on standby keeps its etcd stopped. A cluster is rolled back by first putting all of its hosts on standby,
        so the rollback must undo the earlier recovery as well as end the standby. If the host is on standby for another
        reason, the rollback only restarts it.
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
        """Return the journal of the most recent plan that creates or joins a cluster."""
        journal = self._newest()
        if journal is not None and journal.task is Task.STAND_BY:
            return journals.before(journal, self._tools.disk, self._tools.clock)
        return journal

    def _recovery_under(self, standby: RecoveryJournal) -> RecoveryJournal | None:
        """Return the last recovery before this host went on standby, so that --resume and --rollback can act on it.
        Return None if there was none, or if it involved only this host and has ended.
        """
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
    """Return the advice to show when a rollback is refused because another host is already serving a recovered cluster.

    This host may have started to create a cluster itself without having replaced its data directory yet. In that case
    it is not part of the recovered cluster, and the advice is to join that cluster.
    """
    if journal.state is State.FINISHED:
        return ""
    if journal.task is Task.BOOTSTRAP and journal.result("exchange") is None:
        return advice(JOIN_IT)
    return resume_advice(journal) if journal.final_failure else advice(TO_ITS_END)


def _refuse_unresumable(journal: RecoveryJournal) -> None:
    """Raise `RecoveryUnfinished` if a join has failed permanently or a rollback has started to restore the old data."""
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
    """Raise `RecoveryOvertaken` if another recovery has started since `plan` was created, which can happen if two
    operators plan at the same time.
    """
    if newest is not None and (newest.visible_since >= datetime.fromisoformat(plan.began) or newest.plan.id >= plan.id):
        raise errors.RecoveryOvertaken(
            f"another recovery has since been started on this host: {newest.plan.id}", where=str(newest.path)
        )


def _refuse_without_old_data(journal: RecoveryJournal) -> None:
    """Raise `SourceNotFound` if the old data has been deleted."""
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
