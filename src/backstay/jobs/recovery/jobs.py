"""Checks and actions that `recover` performs on one host. The `cli` package displays the plans and asks for confirmation."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.durable import scratch_directory
from backstay.jobs.recovery.host import PlannedBootstrap, RecoveryHost
from backstay.jobs.recovery.own_backups import own_backups, remembered_members
from backstay.recover import (
    HostFacts,
    LeavePlan,
    RecoverReport,
    RollbackReport,
    StandByPlan,
    plan_leave,
    plan_stand_by,
    refresh_facts,
    refuse_unasked,
)
from backstay.recover.bootstrap import new_data
from backstay.recover.host.eligibility import refuse_manual_member
from backstay.recover.host.encryption_keys import KeyPlan
from backstay.recover.host.lockout import undecided_error
from backstay.recover.host.plan import PkiAction
from backstay.recover.rollback import may_serve_alone
from backstay.recover.sources.reader import caught
from backstay.recover.standby import later_than, refuse_unable_to_join, refuse_unknown_founder, stop_order_warning
from backstay.recover.votes import Answers
from backstay.telemetry.background_task import BackgroundTask


class BackupUnreadable(Exception):
    """The data of the backup selected by the plan could not be read. The host has not been modified."""


@dataclass(frozen=True, slots=True)
class BootstrapJob:
    """A job that bootstraps a cluster from a plan. `build` writes the new data directory in the background."""

    here: RecoveryHost
    planned: PlannedBootstrap
    build: BackgroundTask[Path] | None

    def refuse_unasked(self, typed: str) -> None:
        """Raise an error if the recovery must not go ahead: if the safety check or another host does not allow it, or
        if the operator has yet to choose which PKI keys to use. `typed` is the name that the operator entered to
        confirm the recovery.
        """
        refuse_unasked(self.planned.facts, typed, self.planned.options.gone)
        if self.planned.plan.pki is PkiAction.ASK:
            raise undecided_error(self.planned.plan.pki_doubt)

    def run(self, typed: str, *, has_asked: bool) -> RecoverReport:
        """Run the recovery. Raises `BackupUnreadable` or any error from `Recovery.begin`.

        If the operator was prompted for confirmation (`has_asked`), the safety checks are repeated, because the
        situation may have changed in the meantime.
        """
        plan, facts, options = self.planned
        tools = self.here.tools
        choice = facts.choice
        built = caught(partial(self.build.wait, tools.progress)) if self.build is not None else None
        if isinstance(built, errors.BackstayError):
            if plan.is_built:
                raise BackupUnreadable(f"{choice.name} cannot be restored: {built}")
            raise built
        if plan.is_built or has_asked:
            refuse_unasked(refresh_facts(facts, tools.clock), typed, options.gone)
        saved_pki = options.lockout.saved if plan.pki.stores_keys else None
        recovery = self.here.recovery.with_unpacking(options.unpacking)
        return recovery.begin(plan, facts.source, choice.local.fetched, built, saved_pki)


@contextmanager
def bootstrap_job(here: RecoveryHost, planned: PlannedBootstrap, *, will_ask: bool) -> Iterator[BootstrapJob]:
    """Yield a job that bootstraps a cluster from the plan. Where possible, the new data directory is written in the
    background while the operator reviews the plan.

    If the recovery has not used that data by the end of the `with` block, the data is deleted.
    """
    plan = planned.plan
    choice = planned.facts.choice
    tools = here.tools
    here.recovery.require_stopped_by_hand(plan)
    if not plan.is_built and not (will_ask and new_data.can_be_built(plan, choice)):
        yield BootstrapJob(here, planned, None)
        return
    with ExitStack() as stack:
        directory = choice.local.path
        if not plan.is_built:
            directory = stack.enter_context(scratch_directory(plan.data_target.parent, in_clear=True)) / "data"
        build = partial(new_data.build, plan, choice, directory, disk=tools.disk, clock=tools.clock)
        yield BootstrapJob(here, planned, stack.enter_context(BackgroundTask(build)))


class RollbackJob:
    """A job that rolls back the last recovery, or the recovery with the ID `before`. Raises the same errors as
    `Recovery.rollback_loss`.
    """

    def __init__(self, here: RecoveryHost, before: str, cluster_name: str) -> None:
        self._here = here
        self._before = before
        self.loss = here.recovery.rollback_loss(before, cluster_name)
        self.has_restored_pki = here.recovery.has_restored_pki(before)
        self._finished = here.recovery.finished_recovery(before)
        self.keys = KeyPlan() if self._finished is None else here.keys_to_roll_back(self._finished)

    def require_stopped_by_hand(self) -> None:
        """Raise `DirectoryInUse` if etcd is running and must be stopped manually."""
        if self._finished is not None:
            self._here.recovery.require_stopped_by_hand(self._finished.plan)

    def run(self, answers: Answers, typed: str) -> RollbackReport:
        """Restore the pre-recovery data and wait for etcd to respond, if it can serve requests without other members."""
        finished = self._finished
        awaited = finished.plan if finished and not self.keys.unreadable and may_serve_alone(finished.plan) else None
        report = self._here.recovery.rollback(self._before, answers, typed, self.keys)
        return replace(report, answers=awaited is not None and self._here.wait_for_old_state(awaited))


def plan_stop(
    here: RecoveryHost, leaving: str, founder: str, answers: Answers
) -> tuple[StandByPlan | LeavePlan, HostFacts]:
    """Return a plan that keeps etcd stopped on this host until the cluster has been recovered. `founder` is the host
    that will be the recovered cluster's first member.

    `leaving` optionally specifies a member to remove from the cluster first. If that member is on another host, the
    plan only removes the member and leaves etcd running on this host.
    """
    recovery = here.recovery
    host = here.tools.host
    clock = here.tools.clock
    began = later_than(answers.seen, recovery.moment())
    facts = here.facts()
    refuse_manual_member(facts.etcd)
    leave_plan = plan_leave(facts, leaving, clock, recovery.expected()) if leaving else None
    if leave_plan is not None and not leave_plan.is_here:
        return leave_plan, facts
    if founder:
        refuse_unknown_founder(founder, facts, remembered_members(own_backups(facts.etcd, here.sources.access, host)))
        recovery.refuse_founding()
        if founder != facts.cluster_name and not here.tools.skip_preflight:
            refuse_unable_to_join(founder, facts, host, clock)
    bound = recovery.voter(facts.cluster_name).founder
    plan = plan_stand_by(
        facts, began, host.root, recovery.aside(), leave_plan, recovery.recovered(), founder or bound,
        is_founding=recovery.is_founding(),
    )  # fmt: skip
    if not leaving:
        recovery.require_restartable(plan)
        if warning := stop_order_warning(facts, clock):
            here.reporter.warn(warning)
    return plan, facts
