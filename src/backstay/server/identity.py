"""The ids in the header of every response."""

from typing import NamedTuple

from backstay.text.values import ClusterId, MemberId


class MemberIdentity(NamedTuple):
    """Three fields of the header. They do not change while the server runs."""

    cluster: ClusterId
    member: MemberId
    term: int
