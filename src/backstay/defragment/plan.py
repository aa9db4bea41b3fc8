"""Plan the order in which a cluster's members are defragmented: followers first, then the leader.

All members must be healthy. A member is unavailable while its database is being rewritten, so a three-member cluster
with one member already down would lose quorum.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from backstay import errors
from backstay.etcd.connection_options import Endpoint
from backstay.etcd.health import LAG_LIMIT, EndpointHealth
from backstay.etcd.messages.results import AlarmType, Member


@dataclass(frozen=True, slots=True)
class Turn:
    """One member in a defragmentation round. `size` is its database size in bytes, and `in_use` is the expected size
    after defragmentation.
    """

    endpoint: Endpoint
    name: str
    is_leader: bool
    size: int
    in_use: int
    member_id: int | None = None


@dataclass(frozen=True, slots=True)
class Round:
    """A defragmentation plan that lists the members in order. Every member has reached `revision`. `has_no_space` means
    that the cluster is rejecting writes because of a NOSPACE alarm.
    """

    turns: tuple[Turn, ...]
    revision: int
    has_no_space: bool
    has_alarm: bool = False


def round_of(members: Sequence[Member], healths: Sequence[EndpointHealth]) -> Round:
    """Plan a defragmentation round. `healths` must be in the same order as `members`. Raise `DefragmentRefused` if any
    member is unhealthy.
    """
    for member, health in zip(members, healths, strict=True):
        if health.status is None:
            raise _refused(member, f"it is not responding: {health.problem}")
        if health.status.is_learner:
            raise _refused(member, "it is still a learner; promote or remove it first")
        if health.problem is not None:
            raise _refused(member, f"the member is not serving reads: {health.problem}")
        if health.is_corrupt:
            raise _refused(
                member, "the member has a CORRUPT alarm, which means that its data differs from the other members"
            )
    statuses = [health.status for health in healths if health.status is not None]
    newest = max(status.raft_applied_index for status in statuses)
    turns: list[Turn] = []
    for member, health, status in zip(members, healths, statuses, strict=True):
        if newest - status.raft_applied_index > LAG_LIMIT:
            raise _refused(
                member,
                f"the member is {newest - status.raft_applied_index} Raft entries behind; wait until it has caught up",
            )
        sizes = status.database_size_bytes, status.database_in_use_bytes
        turns.append(Turn(health.endpoint, member.name, status.is_leader, *sizes, member.member_id))
    raised = {alarm.alarm for health in healths for alarm in health.alarms}
    turns.sort(key=lambda turn: turn.is_leader)
    revision = min(status.header.revision for status in statuses)
    return Round(tuple(turns), revision, AlarmType.NOSPACE in raised, has_alarm=bool(raised))


def _refused(member: Member, why: str) -> errors.BackstayError:
    name = member.name or "a member that never started"
    return errors.DefragmentRefused("cannot defragment the cluster because a member is unhealthy", where=name, why=why)
