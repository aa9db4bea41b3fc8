"""The IDs included in every response header."""

from typing import NamedTuple

from backstay.text.values import ClusterId, MemberId


class MemberIdentity(NamedTuple):
    """The cluster ID, member ID and Raft term for response headers. They do not change while the server is running."""

    cluster: ClusterId
    member: MemberId
    term: int
