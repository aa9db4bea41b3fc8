"""Safety checks that `recover` runs before it replaces a member's data. They determine whether the operator must
confirm by typing a member's name, and in which order the members are stopped.

The checks do not depend on the diagnosis. They look only at which members a plan replaces, not at how the plan was
produced.
"""

from collections.abc import Iterable

from backstay.verdict.state import NO_ENTRY, ClusterState, MemberState
from backstay.verdict.verdicts import Members
from backstay.verdict.writes import has_open_break, lacks_writes


def members_to_confirm(state: ClusterState, replaced: Iterable[MemberState], kept: Members = ()) -> Members:
    """Return the members whose data must not be replaced until the operator confirms by typing a member's name.

    `replaced` lists the members whose data the plan replaces, and `kept` lists the members that keep their data. A
    member normally requires confirmation in these cases:

    * It is serving requests, unless it is known to have lost all of its keys.
    * Some members are kept, and it has acknowledged writes that they are missing.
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
    """Check whether a serving member has lost all of its user keys. If so, it can be replaced without the operator's
    confirmation, because it has no data left to lose.

    An empty member has not necessarily lost anything: a cluster that is used as a queue can legitimately be empty. A
    backup or another member must therefore show that the member used to have keys.
    """
    alone = (member,)
    is_proven = has_open_break(state, alone) or any(lacks_writes(state, alone, other) for other in state.members)
    return state.is_empty(member) and is_proven
