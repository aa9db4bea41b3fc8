"""Reports the health and process status of a local cluster's members."""

import contextlib
from dataclasses import dataclass

from backstay.cluster.hash_check import REFUSED_AND_ALIVE
from backstay.cluster.local.cluster_json import LocalCluster, LocalMember
from backstay.cluster.local.next_command import next_command
from backstay.cluster.local.processes import find_member
from backstay.etcd.client import Client
from backstay.etcd.health import EndpointHealth, health_of
from backstay.etcd.messages.results import MemberStatus
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.text.values import hex_id


@dataclass(frozen=True, slots=True)
class MemberReport:
    """The status of a member. `lag` is the number of Raft entries by which it trails the leader. Sizes are in bytes,
    and unknown numbers are None.
    """

    name: str
    endpoint: str
    role: str
    healthy: bool
    pid: int | None
    id: str
    version: str
    revision: int | None
    raft_term: int | None
    raft_index: int | None
    lag: int | None
    database_size: int | None
    data_directory: str
    problem: str
    is_emptied: bool = False


@dataclass(frozen=True, slots=True)
class ClusterStatus:
    """The status of a local cluster. `serves` is True if a quorum responds. `wants_user` is True if etcd requires
    authentication, in which case `serves` is not meaningful.
    """

    name: str
    directory: str
    serves: bool
    wants_user: bool
    leader: str
    members: tuple[MemberReport, ...]
    alarms: tuple[str, ...]
    environment: dict[str, str]
    next_step: str = ""
    """The suggested next command, or an empty string if all members are running and none has lost its data."""

    @property
    def is_whole(self) -> bool:
        """Whether every member is healthy."""
        return all(member.healthy for member in self.members)


def cluster_status(cluster: LocalCluster, clock: Clock, *, user: str = "", password: str = "") -> ClusterStatus:
    """Query the status of every member. Only client configuration errors, such as unreadable certificates, are raised."""
    with contextlib.ExitStack() as opened:
        options = [cluster.options(member, user=user, password=password) for member in cluster.members]
        clients = [opened.enter_context(Client(option, clock=clock)) for option in options]
        healths = health_of(clients)
    statuses = [health.status for health in healths if health.status is not None]
    leader = next((status for status in statuses if status.is_leader), None)
    reports = tuple(
        _report(cluster, member, health, leader) for member, health in zip(cluster.members, healths, strict=True)
    )
    alarms = dict.fromkeys(str(alarm) for health in healths for alarm in health.alarms)
    return ClusterStatus(
        cluster.name,
        str(cluster.directory),
        any(health.problem is None for health in healths),
        any(health.problem is not None and isinstance(health.problem, REFUSED_AND_ALIVE) for health in healths),
        next((report.name for report in reports if report.role == "leader"), ""),
        reports,
        tuple(alarms),
        cluster.environment(),
        "" if all(report.pid is not None and not report.is_emptied for report in reports) else next_command(cluster),
    )


def _report(
    cluster: LocalCluster, member: LocalMember, health: EndpointHealth, leader: MemberStatus | None
) -> MemberReport:
    process, status = find_member(cluster, member), health.status
    problem = "" if health.problem is None else health.problem.why or health.problem.what
    is_emptied = file_status.exists(cluster.emptied_file(member))
    return MemberReport(
        member.name,
        member.client_url,
        _role(status, is_running=process is not None),
        health.is_healthy and status is not None and not status.is_learner,
        process.pid if process is not None else None,
        hex_id(status.header.member_id) if status is not None else "",
        status.version if status is not None else "",
        status.header.revision if status is not None else None,
        status.raft_term if status is not None else None,
        status.raft_applied_index if status is not None else None,
        max(0, leader.raft_index - status.raft_applied_index) if status is not None and leader is not None else None,
        status.database_size_bytes if status is not None else None,
        str(member.data_directory),
        _problem(problem, is_running=process is not None, is_emptied=is_emptied),
        is_emptied,
    )


def _problem(statuses: str, *, is_running: bool, is_emptied: bool) -> str:
    if is_emptied:
        return "its data was removed, so it must rejoin the cluster"
    return statuses if is_running else "it is not running"


def _role(status: MemberStatus | None, *, is_running: bool) -> str:
    if status is None:
        return "silent" if is_running else "stopped"
    if status.is_learner:
        return "learner"
    if status.is_leader:
        return "leader"
    return "follower" if status.leader else "candidate"
