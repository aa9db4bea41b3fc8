"""Runs, resumes and rolls back a multi-host recovery plan. The driver does not store any state locally.

    recover:    store the plan -> stop all -> bootstrap one -> join the others in turn -> start API servers
    then, as on a single host: record the event -> take backups -> assess the cluster
    roll back:  record the decision on all hosts -> stop every new member -> restore the old data

Each stage completes on all hosts before the next begins, so the old and new clusters never run at the same time, even
if the driver is interrupted.
"""

import contextlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial

from backstay import errors
from backstay.cluster.start_timeouts import ELECTION_SECONDS
from backstay.errors.suggest import OWN, Command, advice, options, suggest
from backstay.jobs.recovery.executor import RecoverySummary, carry_out, outcome_of, pki_reminders, snapshot_reminder
from backstay.recover import JoinReport, RecoverReport
from backstay.recover.bootstrap.survivors import Survivor
from backstay.recover.host.client_access import NOT_CHECKED
from backstay.recover.host.encryption_keys import KeyPlan, unreadable_problem
from backstay.recover.host.plan import ID_FORMAT, PkiAction
from backstay.recover.host.reachability import refuse_unreachable
from backstay.recover.host.saved_pki import SavedControlPlane
from backstay.recover.rollback import RollbackLoss, refuse_emptying
from backstay.recover.states import Event, State
from backstay.recover.votes import seconds_of
from backstay.remote.hosts import Hosts
from backstay.remote.lock import announce, lock_host
from backstay.remote.recovery import steps
from backstay.remote.recovery.cluster_keys import keys_of_hosts, keys_to_roll_back
from backstay.remote.recovery.connections import blocked_connections
from backstay.remote.recovery.encryption_keys import install_keys, store_keys, store_rollback_keys
from backstay.remote.recovery.inspection import is_serving, read_files_of_member, wait_for_kubectl
from backstay.remote.recovery.journal import (
    HostProgress,
    last_progress,
    read_progress,
    record_event,
    state_of_all,
    store_plan,
)
from backstay.remote.recovery.new_backups import back_up_hosts, start_new_backups
from backstay.remote.recovery.observer import observe_members
from backstay.remote.recovery.pki import check_hosts, store_pki
from backstay.remote.recovery.plan import BEST_SOURCE, Action, ClusterPlan, PlannedHost
from backstay.remote.recovery.preview import read_files
from backstay.remote.recovery.request import Request
from backstay.remote.recovery.tunnels import link_hosts
from backstay.remote.tunnel import needs_tunnel
from backstay.repository.record.entries import ROLLED_BACK, Entry
from backstay.runtime.clock import SystemClock
from backstay.verdict.description import describe
from backstay.verdict.guard import stop_order
from backstay.verdict.source_options import SourceOptions
from backstay.verdict.state import Status
from backstay.verdict.table import decide
from backstay.verdict.verdicts import Conflict, Healthy, Members

_HAD_ENDED = "this recovery had already finished, so nothing was changed"


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterReport:
    """The result of a multi-host recovery.

    `recovered` is the report of the host that created the new cluster, or None if the existing cluster kept running.
    """

    id: str
    hosts: tuple[PlannedHost, ...]
    recovered: RecoverReport | None
    joined: tuple[JoinReport, ...]
    removed: tuple[str, ...]
    backups: tuple[str, ...]
    notes: tuple[str, ...]
    problem: str
    """A description of any problem that remains after the recovery, or "" if the cluster is healthy."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterRollback:
    """The result of a multi-host rollback. `kept` maps each host to the directories that still contain the recovered data."""

    id: str
    kept: Mapping[str, tuple[str, ...]]


class Driver:
    """Runs the steps of a recovery plan on `hosts` in order.

    `gone` contains the values of --gone. `administrator` identifies who is running the command, and is shown to anyone
    blocked by its locks.
    """

    def __init__(self, hosts: Hosts, request: Request, gone: tuple[str, ...], administrator: str) -> None:
        self._hosts, self._request, self._gone, self._administrator = hosts, request, gone, administrator
        self._last_id = ""
        self._progress: dict[str, HostProgress] = {}
        self._parts: dict[str, PlannedHost] = {}
        self._plan: ClusterPlan | None = None
        self._had_ended = False

    def take_over(self) -> None:
        """Lock all hosts, unless this is a dry run, and read the progress of the most recent plan. Every command calls
        this first.

        Raises `HostUnreachable`, `HostsDiffer` or `RecoveryUnfinished`.
        """
        self._check_hosts()
        for name in () if self._request.is_dry_run else sorted(self._hosts.connected):
            self._hosts[name].call(lock_host, self._administrator)
        self._progress = last_progress(self._hosts)
        self._last_id = max((progress.plan.id for progress in self._progress.values()), default="")

    def new_plan_id(self, now: datetime) -> str:
        """Return the ID for a new plan. Raises `RecoveryUnfinished` if the previous plan must be resumed or rolled back first."""
        if self._must_end_first():
            raise errors.RecoveryUnfinished(
                f"recovery {self._last_id} has not finished", next_step=self._resume_advice()
            )
        if self._last_id:
            now = max(now, datetime.fromtimestamp(seconds_of(self._last_id) + 1, UTC))
        return now.strftime(ID_FORMAT)

    def provide(self, source: SourceOptions) -> SourceOptions:
        """Return the --from source in a form that the hosts can open. Subclasses may override this; by default the
        source is unchanged.
        """
        return source

    def checked(self, plan: ClusterPlan) -> ClusterPlan:
        """Return a new plan after running cluster-wide checks on it. Subclasses may override this; by default there are
        no such checks.
        """
        return plan

    def plan_to_resume(self) -> ClusterPlan:
        """Return the most recent plan so that it can be resumed. If it has already finished, `recover` only prints its
        report again.

        Raises `RecoveryAbsent`, `RecoveryUnfinished` or `StartPrevented`.
        """
        if self._state is State.ROLLING_BACK:
            raise errors.RecoveryUnfinished(
                f"the rollback of {self._last_id} has not finished", next_step=self._resume_advice()
            )
        plan = self._last_plan
        self._assign_parts(plan)
        waiting = [name for name in self._doing(Action.BOOTSTRAP, Action.JOIN) if not self._has_begun(name)]
        if waiting and self._state is State.FINISHED:
            raise errors.RecoveryAbsent(
                f"recovery {plan.id} cannot be resumed because it has already finished, although {waiting[0]} no "
                "longer has the recovered data",
                next_step=f"start a new recovery: `{self._command(Command(''))}`",
            )
        to_replace = [name for name in waiting if not self._parts[name].is_new]
        self._refuse_blocked_connections(to_replace)
        serving = self._serving(to_replace, seconds=0.0)
        # Members that are still serving may have accepted new writes since the plan was confirmed.
        return replace(plan, replaces_serving=tuple(self._parts[name].member for name in serving))

    def plan_to_roll_back(self, cluster_name: str) -> tuple[ClusterPlan, list[RollbackLoss]]:
        """Return the most recent plan and the writes that rolling it back would lose. Raises `RecoveryAbsent` if there
        is no plan to roll back, or `RollbackRefused` if the hosts cannot be rolled back.
        """
        plan = self._last_plan
        self._assign_parts(plan)
        absent = tuple(part for part in plan.hosts if part not in self._parts.values())
        losses = self._hosts.run(
            lambda host: host.call(steps.check_rollback, self._request.public, self._gone, absent), self._progress
        )
        of_all = [loss for of_host in losses.values() for loss in of_host]
        if self._state is State.FINISHED:
            refuse_emptying(of_all, cluster_name)
        return plan, of_all

    def keys_to_roll_back(self) -> dict[str, KeyPlan]:
        """Determine the encryption keys that the API servers will need after the rollback. This is skipped for an
        interrupted recovery, because rolling one back must always be possible.
        """
        names = [name for name, progress in self._progress.items() if not progress.own.is_new]
        return keys_to_roll_back(self._hosts, self._request, names) if self._state is State.FINISHED else {}

    def send_rollback_keys(self, keys: Mapping[str, KeyPlan]) -> None:
        """Send the hosts the encryption keys that their API servers will need after a rollback, as planned by
        `keys_to_roll_back`.
        """
        changed = [name for name, planned in keys.items() if planned.text]
        self._hosts.run(lambda host: host.call(store_rollback_keys, keys[host.name]), changed)

    def has_restored_pki(self) -> bool:
        """Check whether the recovery installed certificates and keys from a backup, which the rollback would also remove."""
        return any(self._hosts.run(lambda host: host.call(steps.has_restored_pki), self._progress).values())

    def send_keys(self, plan: ClusterPlan, keys: Mapping[str, KeyPlan], saved_pki: SavedControlPlane | None) -> None:
        """Send the hosts the EncryptionConfigurations and backed-up CAs that `plan` requires."""
        self._hosts.run(lambda host: host.call(store_keys, plan.id, keys[host.name]), keys)
        if saved_pki is not None:
            installed = [part.host for part in plan.hosts if not part.is_new]
            self._hosts.run(lambda host: host.call(store_pki, plan.id, saved_pki), installed)

    def recover(self, plan: ClusterPlan) -> ClusterReport:
        """Run the remaining steps of `plan` and finalise it. Errors include instructions for resuming."""
        is_last = plan.id == self._last_id
        self._had_ended = is_last and all(one.state is State.FINISHED for one in self._progress.values())
        if not is_last:
            self._progress = {}
        self._assign_parts(plan)
        return carry_out(partial(self._run_steps, plan, self._first_host(plan)), self, SystemClock())

    def roll_back(self) -> ClusterRollback:
        """Roll back the plan returned by `plan_to_roll_back`. Hosts without a journal for that plan are skipped because
        they were not modified.
        """
        return carry_out(self._undo_steps, self, SystemClock())

    # Implementation of the `Ending` protocol.

    def outcome_of(self, report: ClusterReport | ClusterRollback) -> RecoverySummary | None:
        """Return the outcome of a recovery or rollback for the audit log, or None if the recovery had finished before
        this command started.

        The outcome of a recovery comes from the host that created the cluster or, if no cluster was created, from the
        last host that joined.
        """
        if isinstance(report, ClusterRollback):
            return RecoverySummary(ROLLED_BACK)
        if self._had_ended:
            return None
        return outcome_of(report.recovered or next(reversed(report.joined), None))

    def record(self, entry: Entry) -> None:
        """Write the audit log entry on every recovered host, because each may have its own repositories. Hosts that are
        still running an interrupted step are skipped.

        All hosts write the same entry with the same host name, so that it appears only once in a shared repository.
        """
        names = [name for name in self._doing(Action.BOOTSTRAP, Action.JOIN) if not self._hosts[name].is_busy]
        named = replace(entry, host=next((self._parts[name].member for name in names), ""))
        self._hosts.attempt(lambda host: host.call(steps.record, self._request.public, named), names)

    def finish[Report](self, report: Report) -> Report:
        """Take backups, close the journals and check the health of the cluster."""
        if not isinstance(report, ClusterReport):
            return report
        plan = self._plan
        assert plan is not None
        with self._interruptible():
            backups, notes = ([], [_HAD_ENDED]) if self._had_ended else self._close(plan)
            has_saved_files = plan.pki is PkiAction.RESTORE or any(part.is_new for part in plan.doing(Action.BOOTSTRAP))
            access = check_hosts(self._hosts, self._request, self._parts) if has_saved_files else NOT_CHECKED
            problem = access.problem or self._next_problem(plan, access.unrouted) or unreadable_problem(plan.unreadable)
        recovered = report.recovered
        if recovered is not None:
            recovered = replace(recovered, omissions=(*recovered.omissions, *access.redirects))
        return replace(report, recovered=recovered, backups=tuple(backups), notes=tuple(notes), problem=problem)

    def _run_steps(self, plan: ClusterPlan, first: str) -> ClusterReport:
        with self._interruptible():
            self._hosts.run(lambda host: host.call(store_plan, plan, self._parts[host.name]), self._parts)
            founded = self._bootstrap(plan, first) if plan.source is not None else None
            if plan.removed and not self._had_ended:
                self._hosts[first].call(steps.remove_members, self._request.public)
            url, member = (founded.url, founded.founder) if founded else (plan.join_url, plan.join_id)
            joined = tuple(self._join(name, first, url, member) for name in self._doing(Action.JOIN))
            if not self._had_ended:
                self._announce("finishing")
                self._run_step(self._require_serving)
                self._end_outage()
        return ClusterReport(
            id=plan.id,
            hosts=tuple(self._parts.values()),
            recovered=founded.report if founded else None,
            joined=joined,
            removed=tuple(member.name for member in plan.removed if member.name in plan.gone),
            backups=(),
            notes=(),
            problem="",
        )

    def _undo_steps(self) -> ClusterRollback:
        request, names = self._request.public, list(self._progress)
        self._progress = {name: replace(one, state=State.ROLLING_BACK) for name, one in self._progress.items()}
        with self._interruptible():
            self._announce("rolling back")
            self._hosts.run(lambda host: host.call(record_event, Event.BEGIN_ROLLBACK), names)
            self._hosts.run(lambda host: host.call(steps.stop_new_member, request), names)
            kept = self._hosts.run(lambda host: host.call(steps.restore_old_state, request), names)
            self._end_rollback()
            self._hosts.run(lambda host: host.call(record_event, Event.END_ROLLBACK), names)
        return ClusterRollback(id=self._last_id, kept=kept)

    def _check_hosts(self) -> None:
        for name, problem in self._hosts.unreachable.items():
            if name not in self._gone and name.rpartition("@")[2] not in self._gone:
                problem.next_step += (
                    f". If you are sure that the host and its data are permanently lost, add{options('--gone', [name])}"
                )
                raise problem
        if not self._request.skip_preflight and (skew := self._hosts.clock_problem()) is not None:
            raise skew

    def _refuse_blocked_connections(self, to_replace: Sequence[str]) -> None:
        """Retest the connections if a member still has to be stopped, because the network may have changed since the
        plan was created.
        """
        members = self._read_members(to_replace)
        if any(member.is_running for member in members):
            urls = {member.host: member.url for member in members}
            obstacles = blocked_connections(self._hosts, self._parts, urls, self._request.data_dir)
            refuse_unreachable(obstacles, skip=self._request.skip_preflight)

    def _read_members(self, names: Sequence[str]) -> Members:
        found = self._hosts.run(lambda host: host.call(read_files_of_member, self._request.public, host.name), names)
        return tuple(found.values())

    def _must_end_first(self) -> bool:
        """Check whether the previous plan must be resumed or rolled back before a new plan can start."""
        if self._state not in (State.RUNNING, State.ROLLING_BACK):
            return False
        if self._last_plan.source is None or any(map(self._is_gone, self._last_plan.hosts)):
            return False
        # If the new cluster has served requests and then fails, allow a new plan. Requiring a rollback first would
        # discard the new cluster's writes.
        has_served = any(one.has_begun and one.own.action is Action.JOIN for one in self._progress.values())
        return self._state is State.ROLLING_BACK or not has_served

    def _next_problem(self, plan: ClusterPlan, unrouted: str) -> str:
        """Return a description of any problem that remains after the recovery, or "" if the cluster is healthy."""
        self._announce("checking the cluster")
        machines = () if self._hosts.statefulset else self._parts
        of_kubectl = self._hosts.run(lambda host: host.call(wait_for_kubectl, self._request.public, unrouted), machines)
        state = observe_members(self._hosts, self._request.public).state
        # A member that is running but not serving requests may only have been busy with the new backup, so check again.
        if any(member.status is Status.RUNS for member in state.members):
            state = observe_members(self._hosts, self._request.public).state
        verdict = decide(state)
        if isinstance(verdict, Healthy):
            return Conflict.BREAK.value if plan.has_open_break else next(filter(None, of_kubectl.values()), "")
        return describe(verdict)

    def _bootstrap(self, plan: ClusterPlan, founder: str) -> steps.Founded:
        assert plan.source is not None
        votes = {}
        if not self._has_begun(founder):
            self._refuse_second_bootstrap()
            self._announce("stopping all hosts")
            votes = self._stop_members()
            if plan.pki is PkiAction.RESTORE:
                self._hosts.run(lambda host: host.call(steps.install_pki), self._parts)
            self._hosts.run(lambda host: host.call(install_keys), self._parts)
        self._announce(f"creating the new cluster on {founder}")
        seen = tuple(vote for name, vote in votes.items() if name != founder)
        request = self._request if plan.source.needs_secrets else self._request.public
        return self._run_step(lambda: self._hosts[founder].call(steps.bootstrap, request, seen))

    def _stop_members(self) -> dict[str, Survivor]:
        """Stop all members, starting with those that have no data. Return each host's vote for the member that will
        bootstrap the new cluster.
        """
        request, votes = self._request.public, dict[str, Survivor]()
        names = [name for name in self._doing(Action.BOOTSTRAP, Action.JOIN) if not self._parts[name].is_new]
        *earlier, last = stop_order(self._read_members(names)) or [()]

        def stop(group: Members) -> None:
            votes.update(self._hosts.run(lambda host: host.call(steps.stand_by, request), [one.host for one in group]))

        for group in earlier:
            stop(group)
        self._begin_outage()  # For a StatefulSet, this stops all remaining pods at once.
        stop(last)
        return votes

    def _refuse_second_bootstrap(self) -> None:
        """Raise `RecoveryOvertaken` if the hosts have started recovering out of order.

        The host that creates the new cluster must start first. If another host has already started, either the first
        host has lost its journal or an operator has continued manually. Bootstrapping again would then create two
        clusters.
        """
        if begun := [name for name, progress in self._progress.items() if progress.has_begun]:
            raise errors.RecoveryOvertaken(
                f"{begun[0]} already belongs to a recovered cluster",
                next_step="roll back, or continue on each host individually",
            )

    def _join(self, name: str, first: str, url: str, member: str) -> JoinReport:
        request = self._request.public
        self._announce(f"{name} joins")
        files = self._hosts[first].call(read_files, request, BEST_SOURCE) if self._parts[name].is_new else ()
        joining = self._doing(Action.JOIN)
        members = [*self._doing(Action.BOOTSTRAP, Action.KEEP), *joining[: joining.index(name)]]
        linked: tuple[str, ...] = ()
        if needs_tunnel(url, self._parts[name].peer_urls):
            linked = tuple(other for other in members if self._parts[other].member)
            link_hosts(self._hosts, name, linked, request)
        serving = keys_of_hosts(self._hosts, request, members)
        report = self._run_step(
            lambda: self._hosts[name].call(steps.join, request, url, member, files, linked, serving)
        )
        # The next host also needs tunnels to join, but the tunnels close when this command exits. Suggest a multi-host
        # command, which opens them again.
        return replace(report, url=url, next_command=self._command(Command(" --resume"))) if linked else report

    def _close(self, plan: ClusterPlan) -> tuple[list[str], list[str]]:
        """Take backups and close the journals. Returns the backups and notes about the remaining manual tasks."""
        backups, notes = self._back_up()
        self._hosts.run(lambda host: host.call(record_event, Event.FINISH), self._parts)
        if new := [name for name, part in self._parts.items() if part.is_new]:
            secrets = self._request
            notes.append(
                start_new_backups(self._hosts, new, secrets.identities, secrets.variables, SystemClock().now())
            )
        if plan.source is not None and not backups and not notes:
            notes.append(self._snapshot_reminder())
        return backups, [*pki_reminders(plan.pki, self._hosts.option), *notes]

    def _snapshot_reminder(self) -> str:
        return advice("on {}, {}", self._doing(Action.BOOTSTRAP)[0], snapshot_reminder())

    def _require_serving(self) -> None:
        members = [name for name, part in self._parts.items() if part.member]
        if down := set(members).difference(self._serving(members, seconds=ELECTION_SECONDS)):
            doctor = suggest(OWN, "backstay doctor {}", self._hosts.option)
            raise errors.ClusterUnavailable(
                f"all steps are complete, but etcd on {', '.join(sorted(down))} is not serving requests",
                next_step=f"run `{doctor}`",
            )

    def _run_step[T](self, step: Callable[[], T]) -> T:
        """Run a step that needs the etcd members to respond. The step must be idempotent, because the StatefulSet
        subclass retries it if etcd restarts.
        """
        return step()

    def _begin_outage(self) -> None:
        self._hosts.run(lambda host: host.call(steps.stop_api_server), self._doing(Action.RESTART_API_SERVER))

    def _end_outage(self) -> None:
        self._hosts.run(lambda host: host.call(steps.start_api_server), self._doing(Action.RESTART_API_SERVER))

    def _end_rollback(self) -> None:
        """Roll back any changes that are not specific to one host. Subclasses may override this."""

    def _back_up(self) -> tuple[list[str], list[str]]:
        installed = [name for name in self._doing(Action.BOOTSTRAP, Action.JOIN) if not self._parts[name].is_new]
        return back_up_hosts(self._hosts, installed, self._request)

    @property
    def _state(self) -> State:
        return state_of_all({progress.state for progress in self._progress.values()})

    @property
    def _last_plan(self) -> ClusterPlan:
        if self._state is State.ROLLED_BACK:
            raise errors.RecoveryAbsent(
                f"there is no {self._hosts.option} recovery to resume or roll back",
                next_step=f"to start one, run `{self._command(Command(''))}`",
            )
        return next(iter(self._progress.values())).plan

    def _assign_parts(self, plan: ClusterPlan) -> None:
        """Match each host in the plan to a connected host.

        The plan may have been created on a machine that uses different names for the hosts. The name recorded in a
        host's own journal therefore takes precedence over the name used to connect to it.
        """
        self._plan = plan
        self._request = replace(
            self._request, data_dir=plan.data_dir, skip_hash_check=plan.skip_hash_check, keeps_leases=plan.keeps_leases
        )
        names = {name: name for name in self._hosts.connected if name not in self._progress}
        names |= {progress.own.host: name for name, progress in self._progress.items()}
        if missing := [part.host for part in plan.hosts if part.host not in names and not self._is_gone(part)]:
            raise errors.MembersUnaccounted(
                f"recovery {plan.id} also involves {', '.join(missing)}",
                next_step=f"add these hosts to --hosts. If they are permanently lost, add{options('--gone', missing)}",
            )
        self._parts = {names[part.host]: part for part in plan.hosts if part.host in names}

    def _first_host(self, plan: ClusterPlan) -> str:
        hosts = self._doing(Action.BOOTSTRAP if plan.source is not None else Action.KEEP)
        if first := next((name for name in hosts if self._parts[name].member), ""):
            return first
        raise errors.SourceNotFound(
            "the host that holds the source data for this recovery is no longer available",
            next_step=f"start a new recovery: `{self._command(Command(''))}`",
        )

    def _has_begun(self, name: str) -> bool:
        return name in self._progress and self._progress[name].has_begun

    def _serving(self, names: Sequence[str], *, seconds: float) -> list[str]:
        answers = self._hosts.run(lambda host: host.call(is_serving, self._request.public, seconds), names)
        return [name for name, serves in answers.items() if serves]

    def _doing(self, *actions: Action) -> list[str]:
        return [name for name, part in self._parts.items() if part.action in actions]

    def _is_gone(self, part: PlannedHost) -> bool:
        return not {part.host, part.member}.isdisjoint(self._gone) and part.host not in self._hosts.connected

    def _announce(self, stage: str) -> None:
        self._hosts.attempt(lambda host: host.call(announce, f"{self._administrator}; now: {stage}"))

    @contextlib.contextmanager
    def _interruptible(self) -> Iterator[None]:
        try:
            yield
        except errors.BackstayError as problem:
            new_plan = f"start a new recovery with `{self._command(Command(''))}`"
            # Resuming would fail again because the source data has changed.
            if isinstance(problem, errors.SourceChanged):
                self._hosts.attempt(lambda host: host.call(record_event, Event.BEGIN_ROLLBACK), self._parts)
                problem.next_step = f"roll back with `{self._command(Command(' --rollback'))}`; then {new_plan}"
            elif self._has_failed_for_good():
                problem.next_step += f"\nthat join cannot be resumed; {new_plan}"
            else:
                problem.next_step += f"\n{self._resume_advice()}"
            raise
        except KeyboardInterrupt as problem:
            raise errors.Interrupted(
                "the recovery was interrupted",
                why="each host will finish its current step",
                next_step=self._resume_advice(),
            ) from problem

    def _resume_advice(self) -> str:
        rollback = self._command(Command(" --rollback"))
        if self._state is State.ROLLING_BACK:
            return f"finish the rollback with `{rollback}`"
        resume = self._command(Command(" --resume"))
        if self._parts and not self._doing(Action.BOOTSTRAP):  # A join cannot be rolled back.
            return f"continue with `{resume}`"
        return f"continue with `{resume}`, or roll back with `{rollback}`"

    def _has_failed_for_good(self) -> bool:
        answers = self._hosts.attempt(lambda host: host.call(read_progress), self._doing(Action.JOIN)).values()
        return any(isinstance(answer, HostProgress) and answer.has_failed_for_good for answer in answers)

    def _command(self, option: Command) -> Command:
        return suggest(OWN, "backstay recover {}{}{}", self._hosts.option, options("--gone", self._gone), option)
