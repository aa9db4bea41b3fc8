"""Determines how to recover the local member if it cannot rejoin the cluster as it is. These rules are based on the
state of the members, and apply when the backups have not been compared.
"""

from collections.abc import Collection
from enum import Enum, auto

from backstay.verdict.membership import is_majority, serving_without
from backstay.verdict.state import ClusterState, MemberState
from backstay.verdict.writes import have_data, serving_rival


class MemberRecovery(Enum):
    """The next step in recovering a member. `RESTORE_ONLY_MEMBER` and later values normally apply only when no other
    member is serving requests.
    """

    CHOOSE_SIDE = auto()
    REVERT_CLUSTER = auto()
    REPLACE_EMPTIED_MEMBERS = auto()
    RESTORE_ONLY_MEMBER = auto()
    FIND_OTHERS = auto()
    CONTINUE_ON_OTHER = auto()
    JOIN_AFTER_ELECTION = auto()


def choose_member_recovery(state: ClusterState, peers: Collection[str]) -> tuple[MemberRecovery, MemberState]:
    """Decide how to recover the local member, which is the first member in `state`. Return the action and the member
    that the action refers to.

    `peers` contains the names of the other members that the local member knows about.
    """
    own = state.members[0]
    if (rival := serving_rival(state, own)) is not None:
        return MemberRecovery.CHOOSE_SIDE, rival
    if own.serves_with_others:
        return MemberRecovery.REVERT_CLUSTER, own
    if serving_without(own, state.members):
        return MemberRecovery.REPLACE_EMPTIED_MEMBERS, own
    if not peers:
        return MemberRecovery.RESTORE_ONLY_MEMBER, own
    others = tuple(member for member in state.members[1:] if member.name in peers)
    if others and have_data(others) and not own.serves:
        if is_majority(others):
            return MemberRecovery.JOIN_AFTER_ELECTION, others[0]
        if len(others) == 1:
            return MemberRecovery.CONTINUE_ON_OTHER, others[0]
    return MemberRecovery.FIND_OTHERS, own
