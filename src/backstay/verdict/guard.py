"""When a person must type a member's name, and in which order members stop. Every command that replaces data asks here first.

The guard does not trust the verdict: it gets the members that a plan replaces, however that plan came about.
"""

from collections.abc import Iterable

from backstay.verdict.state import NO_ENTRY, ClusterState, MemberState
from backstay.verdict.verdicts import Members
from backstay.verdict.writes import has_open_break, lacks_writes


def members_to_confirm(state: ClusterState, replaced: Iterable[MemberState], kept: Members = ()) -> Members:
    """The members whose data must not be replaced unless a person types a name.

    These are the `replaced` members that serve, or that have acknowledged writes which the `kept` members lack.
    """
    return tuple(
        member
        for member in replaced
        if (member.serves and not _has_lost_everything(state, member)) or (kept and lacks_writes(state, kept, member))
    )


def stop_order(members: Iterable[MemberState]) -> list[Members]:
    """The members in the groups in which they may be stopped: first those without data, then the others.

    An emptied member fails at each start only as long as a member with data answers it ("already been bootstrapped"). If that one
    stopped first, two emptied members would create an empty cluster under the old id, and serve it.
    """
    groups: dict[bool, Members] = {True: (), False: ()}
    for member in members:
        groups[lacks_data(member)] += (member,)
    return [group for group in groups.values() if group]


def lacks_data(member: MemberState) -> bool:
    """Whether an examined member has no log, or a new one without any write."""
    return member.log.last == NO_ENTRY or member.is_unwritten


def _has_lost_everything(state: ClusterState, member: MemberState) -> bool:
    """Whether a serving member has no keys of users, and a backup or another member proves that it had some.

    This is the guard's one exception: replacing such a member gives up nothing. Being empty is not enough: a queue may be so.
    """
    alone = (member,)
    is_proven = has_open_break(state, alone) or any(lacks_writes(state, alone, other) for other in state.members)
    return state.is_empty(member) and is_proven
