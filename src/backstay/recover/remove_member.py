"""Permanently removes a member from its cluster. The CLI can do this from any host with a healthy member.

The removed member's etcd exits on its own and cannot serve its old data again; `--join` adds the host back as a new
member. If the member runs on this host, its removal is the first step of a standby plan.
"""

from collections.abc import Collection
from dataclasses import dataclass

from backstay import errors
from backstay.cluster.membership import Membership
from backstay.cluster.start_timeouts import WITHOUT_LEADER, after_election
from backstay.errors.suggest import OWN, ROUTINE, Command, advice, suggest
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions, Credentials
from backstay.etcd.member_addresses import locate_members
from backstay.etcd.messages.results import Member
from backstay.recover.host.facts import HostFacts
from backstay.recover.peers import with_short_deadline
from backstay.runtime.clock import Clock
from backstay.text.values import MemberId, hex_id


@dataclass(frozen=True, slots=True)
class LeavePlan:
    """The member to remove and the members that remain. `endpoints` contains the URLs of the remaining healthy members."""

    member: str
    name: str
    is_here: bool
    endpoints: tuple[str, ...]
    remaining: tuple[str, ...]
    notices: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class LeaveReport:
    """The member that was removed and the members that remain. The fields are part of the stable JSON output."""

    member: str
    name: str
    remaining: tuple[str, ...]


def plan_leave(facts: HostFacts, name: str, clock: Clock, expected: Collection[str] = ()) -> LeavePlan:
    """Plan the removal of the member `name` from the cluster.

    `name` may also be a host that has not yet joined since the last recovery (one of `expected`). There is then no
    member to remove, and the plan's `member` is empty.

    Raises `Usage` if the name is unknown, or `LeaveRefused` if the cluster has no quorum or would lose it.
    """
    credentials = facts.etcd.credentials
    try:
        with Client(with_short_deadline([facts.etcd.endpoint], credentials), clock=clock) as client:
            members = after_election(client.cluster.members, clock).members
    except WITHOUT_LEADER as problem:
        raise errors.LeaveRefused(
            "the cluster has no quorum, so it cannot remove a member",
            where=facts.etcd.endpoint,
            why=problem.what,
            next_step="start the stopped members. If they are permanently lost, create a new cluster from this "
            "host's data. First stop the control plane here: "
            f"`{suggest(OWN, 'sudo backstay recover --stand-by --for {}', facts.cluster_name)}`. Then run the "
            "recovery here, with one --gone for each lost member: "
            f"`{suggest(OWN, 'sudo backstay recover --from {} --gone {}', facts.data_directory, name)}`",
        ) from problem
    leaving = next((member for member in members if name in (member.name, hex_id(member.member_id))), None)
    if leaving is None and name in expected:
        notice = f"{name} has not joined since the recovery; backstay will no longer wait for it"
        remaining = tuple(member.name for member in members)
        return LeavePlan(member="", name=name, is_here=False, endpoints=(), remaining=remaining, notices=(notice,))
    if leaving is None:
        known = ", ".join(member.name or hex_id(member.member_id) for member in members)
        raise errors.Usage(f"the cluster has no member named `{name}`", where="--leave", why=f"its members are {known}")
    others = [member for member in members if member is not leaving]
    located = locate_members(others, with_short_deadline([facts.etcd.endpoint], credentials), clock)
    serving = {member: str(health.endpoint) for member, health in located.items() if health.problem is None}
    voters = [member for member in others if not member.is_learner]
    if not voters:
        raise errors.LeaveRefused(
            f"cannot remove {name} because it is the last member",
            where=facts.etcd.endpoint,
            why="a cluster needs at least one member",
            next_step=advice(
                "first add another host to the cluster by running `sudo backstay recover --join URL` on that host"
            ),
        )
    silent = [voter.name or hex_id(voter.member_id) for voter in voters if voter.member_id not in serving]
    if 2 * len(silent) >= len(voters):
        raise errors.LeaveRefused(
            f"cannot remove {name}: the remaining healthy members would not have quorum",
            where=facts.etcd.endpoint,
            why=f"{', '.join(silent)} {'is' if len(silent) == 1 else 'are'} not responding",
        )
    return LeavePlan(
        member=hex_id(leaving.member_id),
        name=leaving.name or hex_id(leaving.member_id),
        is_here=leaving.name == facts.cluster_name,
        endpoints=tuple(serving.values()),
        remaining=tuple(member.name for member in others),
        notices=tuple(_notices(leaving, len(voters))),
    )


def leave(plan: LeavePlan, credentials: Credentials, clock: Clock) -> LeaveReport:
    """Remove the member specified in `plan` and return a report."""
    if plan.member:
        remove(plan.member, plan.name, plan.endpoints, credentials, clock)
    return LeaveReport(member=plan.member, name=plan.name, remaining=plan.remaining)


def remove(member: str, name: str, endpoints: tuple[str, ...], credentials: Credentials, clock: Clock) -> None:
    """Remove a member by ID, unless it has already been removed. Raises `MembershipStuck` if the removal times out."""
    with Client(ConnectionOptions.of(endpoints, credentials), clock=clock) as client:
        membership = Membership(client=client, clock=clock, where=endpoints[0], refusal=errors.MembershipStuck)
        membership.remove(MemberId(int(member, 16)), name)
        membership.settle()


def _notices(leaving: Member, voters: int) -> list[str]:
    delete = suggest(ROUTINE, "kubectl delete node {}", leaving.name or Command("NAME"))
    notices = [f"after the member has been removed, also delete its Kubernetes Node: {delete}"]
    if voters == 1:
        notices.append("only one member remains, so a disk failure would lose all data: add another member soon")
    elif voters % 2 == 0 and not leaving.is_learner:
        fewer = "no" if voters == 2 else str((voters - 1) // 2)
        notices.append(f"{voters} members remain, so the cluster tolerates {fewer} failure: add another member soon")
    return notices
