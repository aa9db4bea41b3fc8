"""Implements `doctor --fix` for multiple hosts or pods. A single plan is created, and the hosts apply their parts one
at a time.

A repair may contain private keys, so only its description leaves the host. Each host plans its repair again just before
applying it.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from backstay.doctor.checks import ALL
from backstay.doctor.repairs.executor import Executor, Plan, RepairResult
from backstay.jobs.recovery.doctor_search import search_for
from backstay.jobs.recovery.repair import DoctorJob
from backstay.remote.hosts import Hosts
from backstay.remote.lock import lock_host
from backstay.remote.login import Login
from backstay.remote.session import Session


@dataclass(frozen=True, slots=True, kw_only=True)
class RepairRequest:
    """The options of `doctor --fix`. `is_unattended` corresponds to --yes."""

    checks: tuple[str, ...]
    login: Login
    skipped: tuple[str, ...] = ()
    data_dir: Path | None = None
    cause: str = ""
    is_unattended: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class HostRepair:
    """The repair planned for one host. Afterwards, `state` holds the outcome, or None if nothing was done, and `proof`
    holds a description of that outcome.
    """

    host: str
    cause: str
    title: str
    steps: tuple[str, ...]
    diff: str = ""
    prevention: str = ""
    is_for_cluster: bool = False
    state: RepairResult | None = None
    proof: str = ""


def lock_hosts(hosts: Hosts, administrator: str) -> None:
    """Lock the hosts against recoveries and other repairs until the connections close. Raises `RecoveryUnfinished` if a
    host is already locked.
    """
    for name in sorted(hosts.connected):
        hosts[name].call(lock_host, administrator)


def plan_repairs(hosts: Hosts, names: Sequence[str], request: RepairRequest) -> list[HostRepair]:
    """Plan the repairs for the hosts in `names`. A cluster-wide repair is included only once."""
    planned: list[HostRepair] = []
    for repair in filter(None, hosts.run(lambda host: host.call(plan_repair, host.name, request), names).values()):
        if not repair.is_for_cluster or all(other.title != repair.title for other in planned):
            planned.append(repair)
    return planned


def repair_hosts(hosts: Hosts, planned: Sequence[HostRepair], request: RepairRequest) -> list[HostRepair]:
    """Apply the repairs one host at a time, because a repair may restart etcd. If one has to be rolled back, the later
    hosts are skipped.
    """
    done: list[HostRepair] = []
    for repair in planned:
        if failed := next((other.host for other in done if other.state and other.state.is_undo), ""):
            done.append(replace(repair, proof=f"the repair of {failed} failed"))
        else:
            done.append(hosts[repair.host].call(make_repair, repair, request))
    return done


def plan_repair(session: Session, name: str, request: RepairRequest) -> HostRepair | None:
    """Plan this host's repair without changing anything. Runs on the remote host."""
    _, plan, cause = _plan(session, request)
    return _describe(plan, name, cause) if plan is not None else None


def make_repair(session: Session, confirmed: HostRepair, request: RepairRequest) -> HostRepair:
    """Apply the repair that the operator confirmed. Runs on the remote host.

    The repair is planned again first, and is skipped if the new plan differs from the confirmed one. Repairs marked as
    safe are not compared, because their steps mention etcd's current revision, which may have changed in the meantime.
    """
    session.keep_log("repair")
    executor, plan, cause = _plan(session, request)
    if plan is None or not (plan.repair.is_safe or _describe(plan, confirmed.host, cause) == confirmed):
        return replace(confirmed, proof="the host no longer needs this repair")
    outcome = plan.carry_out(executor)
    return replace(confirmed, state=outcome.state, proof=outcome.proof)


def _plan(session: Session, request: RepairRequest) -> tuple[Executor, Plan | None, str]:
    host, environment = session.host, session.environment
    login = request.login.settings(environment)
    job = DoctorJob(
        host=host,
        disk=session.disk,
        clock=session.clock,
        environment=environment,
        reporter=session,
        search=lambda _: search_for(
            login, request.data_dir, None, (), host, environment, selects=True, identities=request.login.held_identities
        ),
        checks=[check for check in ALL if check.name in request.checks],
        skipped=request.skipped,
        has_driver=True,
    )
    facts, diagnosis = job.examine(session.watch())
    executor = job.executor(facts, session.watch())
    plan = executor.plan(facts, diagnosis, cause=request.cause, is_unattended=request.is_unattended)
    return executor, plan, diagnosis.cause


def _describe(plan: Plan, name: str, cause: str) -> HostRepair:
    repair = plan.repair
    return HostRepair(
        host=name,
        cause=cause,
        title=repair.title,
        steps=tuple(f"{step}{'' if step.can_be_undone else ' (cannot be undone)'}" for step in repair.steps),
        diff=repair.diff,
        prevention=repair.prevention,
        is_for_cluster=repair.is_for_cluster,
    )
