"""Decide which data to back up when members have diverged. The largest group of at least two matching members is used.

A diverged member is reported, but it must not stop backups or continuous archiving, because one fault would then cause
a second.
"""

import logging
from collections import Counter
from collections.abc import Callable, Sequence

from backstay import errors
from backstay.errors.findings import Finding
from backstay.etcd.connection_options import ConnectionOptions, Endpoint
from backstay.findings.snapshots import MEMBER_OUTVOTED
from backstay.snapshot.save.hash_check import Comparison, Verdict
from backstay.text.values import MemberId, hex_id

_log = logging.getLogger(__name__)


class SenderOutvoted(errors.MembersDisagree):
    """Raised if the member that sent the snapshot differs from a larger group of members. `endpoint` is the address of
    a member of that group.
    """

    def __init__(self, refusal: errors.BackstayError, endpoint: str) -> None:
        super().__init__(refusal.what, where=refusal.where, why=refusal.why, next_step=refusal.next_step)
        self.endpoint = endpoint


def agreeing_with_snapshot(sender: MemberId, comparisons: Sequence[Comparison]) -> frozenset[MemberId]:
    """Return the members whose data matches the snapshot, including its `sender`."""
    return frozenset({sender, *(one.member_id for one in comparisons if one.verdict is Verdict.SAME)})


def largest_other_group(comparisons: Sequence[Comparison]) -> list[Comparison]:
    """Return the largest group of members that have the same hash as each other, but a different one from the snapshot."""
    different = [one for one in comparisons if one.verdict is Verdict.DIFFERENT]
    groups = Counter((one.compact_revision, one.hash) for one in different)
    largest = max(groups, key=groups.__getitem__, default=None)
    return [one for one in different if (one.compact_revision, one.hash) == largest]


def difference_findings(comparisons: Sequence[Comparison]) -> list[Finding]:
    """Return a warning for each member whose data differs from a snapshot that was accepted."""
    return [
        MEMBER_OUTVOTED.at(one.endpoint, f"the data on member {hex_id(one.member_id)} differs from the other members")
        for one in comparisons
        if one.verdict is Verdict.DIFFERENT
    ]


def from_majority[Result](
    save: Callable[[Endpoint | None], Result], options: ConnectionOptions, *, is_named: bool
) -> Result:
    """Save a snapshot by calling `save` with the default member. If that member's data differs from the majority's,
    retry with a member of the majority.

    If the user specified the endpoints explicitly (`is_named`), the retry must use one of those endpoints.
    """
    try:
        return save(None)
    except SenderOutvoted as outvoted:
        sender = Endpoint.parse(outvoted.endpoint)
        if is_named and sender not in options.endpoints:
            raise
    _log.info("the snapshot differs from the majority; saving a snapshot from %s instead", sender)
    return save(sender)
