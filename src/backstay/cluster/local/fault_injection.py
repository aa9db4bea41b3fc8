"""Deliberately breaks a member of a local cluster so that failures can be rehearsed.

* `kill` terminates the process immediately, as in a power failure. `cluster up` restarts it.
* `empty` also removes the member's data, as in a disk failure. `cluster up` rejoins it as a learner with a new ID.

Only files created by `cluster up` are changed, and an emptied member's data is moved aside rather than deleted until
the cluster is purged. The marker `DIR/2.emptied` means that member 2 must not start with its old ID, because it has
lost the votes and log entries that it acknowledged.
"""

import signal
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.cluster.local.cluster_json import LocalCluster, LocalMember, Origin
from backstay.cluster.local.down import await_end
from backstay.cluster.local.next_command import has_quorum, next_command
from backstay.cluster.local.processes import ProcessIdentity, find_member, send
from backstay.cluster.local.up import exclusive
from backstay.durable import Disk, translated, write_durable
from backstay.errors.suggest import OWN, suggest
from backstay.runtime import file_status
from backstay.runtime.clock import Clock


@dataclass(frozen=True, slots=True)
class BreakPlan:
    """The plan for injecting a fault into a member. `process` is None if the member is not running. `aside` is the path
    to which the member's data will be moved, or None if the data stays in place.
    """

    cluster: LocalCluster
    member: LocalMember
    process: ProcessIdentity | None
    aside: Path | None


@dataclass(frozen=True, slots=True)
class BreakReport:
    """The result of injecting a fault, including the command that recovers the member.

    `serves` is True if a majority of the members are still running. `has_quorum` is True if a majority still have their
    data, so that starting those members is enough to recover the cluster.
    """

    member: str
    pid: int | None
    data_directory: str
    moved_to: str | None
    serves: bool
    has_quorum: bool
    next_step: str


def plan_kill(cluster: LocalCluster, name: str) -> BreakPlan:
    """Plan to kill the process of the member `name`. Raise `Usage` if the member does not exist or is not running."""
    member = _member(cluster, name)
    process = find_member(cluster, member)
    if process is None:
        raise errors.Usage(
            f"member {member.name} is not running",
            where=str(cluster.directory),
            next_step="list the running members with "
            f"`{suggest(OWN, 'backstay cluster status --directory {}', cluster.directory)}`",
        )
    return BreakPlan(cluster, member, process, None)


def plan_empty(cluster: LocalCluster, name: str) -> BreakPlan:
    """Plan to kill the member `name` and move its data aside.

    Raise `Usage` if the member does not exist, if it has no data, or if its data directory existed before the cluster
    was created.
    """
    member = _member(cluster, name)
    if cluster.origin is Origin.DIRECTORY and member.number == 1:
        raise errors.Usage(
            f"refusing to empty `{member.data_directory}` because the directory existed before the cluster was created",
            where=member.name,
            next_step="choose another member, or create a cluster from a snapshot: "
            "`backstay cluster up --from FILE --directory NEW`",
        )
    if not member.has_data:
        raise errors.Usage(
            f"member {member.name} has no data to remove",
            where=str(member.data_directory),
            next_step="to rejoin the member to the cluster, run "
            f"`{suggest(OWN, 'backstay cluster up --directory {}', cluster.directory)}`",
        )
    taken = (member.data_directory.with_name(f"{member.name}.emptied-{number}") for number in range(1, 1000))
    return BreakPlan(
        cluster, member, find_member(cluster, member), next(path for path in taken if not file_status.exists(path))
    )


def break_member(plan: BreakPlan, clock: Clock, disk: Disk) -> BreakReport:
    """Break a member as described by `plan`.

    Raises `ClusterNotReady` if the member's process does not exit after it is killed. May also raise `ClusterBusy` or
    `HostRefused`.
    """
    cluster, member = plan.cluster, plan.member
    with exclusive(cluster):
        if plan.process is not None:
            send(plan.process, signal.SIGKILL)
            await_end(plan.process, member.name, clock)
        if plan.aside is not None:
            # Write the marker file first so that the member cannot start with its old ID if this command is
            # interrupted.
            if not file_status.exists(cluster.emptied_file(member)):
                write_durable(disk, cluster.emptied_file(member), b"")
            with translated(plan.aside):
                member.data_directory.rename(plan.aside)
                disk.sync_directory(plan.aside.parent)
    return report_of(plan)


def report_of(plan: BreakPlan) -> BreakReport:
    """Build the report for `plan`, whether or not the plan has been applied."""
    cluster, member = plan.cluster, plan.member
    others = [local_member for local_member in cluster.members if local_member != member]
    return BreakReport(
        member.name,
        plan.process.pid if plan.process is not None else None,
        str(member.data_directory),
        str(plan.aside) if plan.aside is not None else None,
        2 * sum(find_member(cluster, local_member) is not None for local_member in others) > len(cluster.members),
        has_quorum(cluster, without=member if plan.aside is not None else None),
        next_command(cluster, without=member if plan.aside is not None else None),
    )


def _member(cluster: LocalCluster, name: str) -> LocalMember:
    for member in cluster.members:
        if name in (member.name, str(member.number)):
            return member
    names = ", ".join(member.name for member in cluster.members)
    raise errors.Usage(
        f"this cluster has no member named {name!r}", where=str(cluster.directory), next_step=f"choose one of {names}"
    )
