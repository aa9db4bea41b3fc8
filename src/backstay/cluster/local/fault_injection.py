"""Breaks a member of a cluster on this machine on purpose, so that every failure can be rehearsed before it happens.

    kill   ends its process at once, as in a power failure. `cluster up` starts it again
    empty  also removes its data, as after the loss of a disk. `cluster up` lets it join again: as a learner, with a new id

This module changes only files that `cluster up` has created. It deletes nothing: the data of an emptied member stays beside its
old place until the cluster is purged. `DIR/2.emptied` means that member 2 must not start under its old id, because it has lost the
votes and entries that it acknowledged.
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
    """What will happen to `member`. `process` is None if `member` does not run; `aside` is None if its data is not moved."""

    cluster: LocalCluster
    member: LocalMember
    process: ProcessIdentity | None
    aside: Path | None


@dataclass(frozen=True, slots=True)
class BreakReport:
    """What has happened, and the command that brings the member back.

    `serves`: the other running members are a majority. `has_quorum`: the members with data are a majority, so starting them is
    enough.
    """

    member: str
    pid: int | None
    data_directory: str
    moved_to: str | None
    serves: bool
    has_quorum: bool
    next_step: str


def plan_kill(cluster: LocalCluster, name: str) -> BreakPlan:
    """Plan to end the process of the member `name`. Raises `Usage` if the member does not exist or does not run."""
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
    """Plan to end the member `name` and move its data away. Raises `Usage`, also if the data existed before the cluster."""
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
    """Carry out `plan`. Raises `ClusterBusy`, `HostRefused`, and `ClusterNotReady` if a process does not end."""
    cluster, member = plan.cluster, plan.member
    with exclusive(cluster):
        if plan.process is not None:
            send(plan.process, signal.SIGKILL)
            await_end(plan.process, member.name, clock)
        if plan.aside is not None:
            # The marker comes first: without it, an interrupted command would leave a member that starts under its old id.
            if not file_status.exists(cluster.emptied_file(member)):
                write_durable(disk, cluster.emptied_file(member), b"")
            with translated(plan.aside):
                member.data_directory.rename(plan.aside)
                disk.sync_directory(plan.aside.parent)
    return report_of(plan)


def report_of(plan: BreakPlan) -> BreakReport:
    """The result of `plan`, whether it was carried out or not."""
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
