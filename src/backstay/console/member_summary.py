"""Text summaries of the members of a running etcd cluster, for the Members page and the overview page."""

from collections.abc import Sequence
from typing import NamedTuple

from backstay.console.text_format import counted
from backstay.etcd.messages.results import MemberStatus
from backstay.sources.live_members import MemberHealth
from backstay.text.plural import plural
from backstay.text.values import hex_id


class Row(NamedTuple):
    """A table row for one etcd member. `status` is None if the member did not respond, and `problem` is empty if the
    member is healthy.
    """

    name: str
    id: str
    addresses: str
    role: str
    status: MemberStatus | None
    problem: str


def member_row(found: MemberHealth) -> Row:
    """Build the table row for one etcd member, including its role and any health problem."""
    member, health = found
    status = None if health is None else health.status
    if health is None:
        problem = "none of its addresses can be used from this host" if member.client_urls else "it has not started yet"
    elif health.problem is not None and not (member.is_learner and status is not None):
        # A learner rejects reads even when it is healthy.
        problem = str(health.problem)
    else:
        problem = ", ".join(f"alarm {alarm}" for alarm in health.alarms if alarm.member_id == member.member_id)
    role = "learner" if member.is_learner else "" if status is None else "leader" if status.is_leader else "follower"
    return Row(member.name, hex_id(member.member_id), ", ".join(member.client_urls), role, status, problem)


def members_heading(rows: Sequence[Row]) -> str:
    """Summarise the health of all members in one sentence."""
    silent, failing = sum(row.status is None for row in rows), sum(bool(row.problem) for row in rows)
    members = counted(len(rows), "member")
    if silent:
        return f"{silent} of {members} {plural(silent, 'is', 'are')} not responding"
    if failing:
        return f"{failing} of {members} {plural(failing, 'is', 'are')} unhealthy"
    return "The only member is healthy" if len(rows) == 1 else f"All {members} are healthy"
