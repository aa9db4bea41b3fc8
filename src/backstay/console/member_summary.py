"""The members of a running etcd in words, for their page and for the first page."""

from collections.abc import Sequence
from typing import NamedTuple

from backstay.console.text_format import counted
from backstay.etcd.messages.results import MemberStatus
from backstay.sources.live_members import MemberHealth
from backstay.text.plural import plural
from backstay.text.values import hex_id


class Row(NamedTuple):
    """A member. `status` is None if it did not answer, and `trouble` is empty if it is healthy."""

    name: str
    id: str
    addresses: str
    role: str
    status: MemberStatus | None
    problem: str


def member_row(found: MemberHealth) -> Row:
    """The role and the trouble of one member."""
    member, health = found
    status = None if health is None else health.status
    if health is None:
        problem = "none of its addresses can be used from this host" if member.client_urls else "it has not started yet"
    elif health.problem is not None and not (member.is_learner and status is not None):  # a learner refuses reads
        problem = str(health.problem)
    else:
        problem = ", ".join(f"alarm {alarm}" for alarm in health.alarms if alarm.member_id == member.member_id)
    role = "learner" if member.is_learner else "" if status is None else "leader" if status.is_leader else "follower"
    return Row(member.name, hex_id(member.member_id), ", ".join(member.client_urls), role, status, problem)


def members_heading(rows: Sequence[Row]) -> str:
    """One sentence about all members."""
    silent, failing = sum(row.status is None for row in rows), sum(bool(row.problem) for row in rows)
    members = counted(len(rows), "member")
    if silent:
        return f"{silent} of {members} {plural(silent, 'is', 'are')} not responding"
    if failing:
        return f"{failing} of {members} {plural(failing, 'is', 'are')} unhealthy"
    return "The only member is healthy" if len(rows) == 1 else f"All {members} are healthy"
