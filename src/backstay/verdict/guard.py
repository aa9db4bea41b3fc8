"""Safety checks that determine when the operator must confirm by typing a member's name, and the order in which members
are stopped. `recover` uses them before it replaces data.

The checks are independent of the diagnosis. They operate on the members that a plan replaces, regardless of how the
plan was produced.
"""

from collections.abc import Iterable

from backstay.verdict.state import NO_ENTRY, ClusterState, MemberState
from backstay.verdict.verdicts import Members
from backstay.verdict.writes import has_open_break, lacks_writes


def members_to_confirm(state: ClusterState, replaced: Iterable[MemberState], kept: Members = ()) -> Members:
    """Return the members whose data may be replaced only after the operator confirms by typing a member's name.

    A member in `replaced` requires confirmation in either of these cases:
    * It is serving requests and is not known to have lost all of its keys.
    * It has acknowledged writes that are missing from the members whose data is kept (`kept`).
    """
    return tuple(
        member
        for member in replaced
        if (member.serves and not _has_lost_everything(state, member)) or (kept and lacks_writes(state, kept, member))
    )


def stop_order(members: Iterable[MemberState]) -> list[Members]:
    """Group the members in the order in which they can be stopped: members without data first, then the rest.

    A wiped member fails to start ("already been bootstrapped") only while a member with data is reachable. If the
    member with data were stopped first, two wiped members would bootstrap and serve an empty cluster under the old
    cluster ID.
    """
    groups: dict[bool, Members] = {True: (), False: ()}
    for member in members:
        groups[lacks_data(member)] += (member,)
    return [group for group in groups.values() if group]


def lacks_data(member: MemberState) -> bool:
    """Check whether an examined member has no WAL, or only a new WAL without any writes."""
    return member.log.last == NO_ENTRY or member.is_unwritten


def _has_lost_everything(state: ClusterState, member: MemberState) -> bool:
    """Check whether a member that is serving requests has lost all of its user keys. The member must be empty, and a
    backup or another member must show that it used to have keys. Being empty is not enough, because a cluster used as a
    queue can legitimately be empty.

    This is the only case in which such a member can be replaced without the operator's confirmation, because it has no
    data to lose.
    """
    alone = (member,)
    is_proven = has_open_break(state, alone) or any(lacks_writes(state, alone, other) for other in state.members)
    return state.is_empty(member) and is_proven
