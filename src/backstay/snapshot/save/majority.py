"""Which members' data a backup takes if the members differ: that of the largest group that agrees, of at least two.

A member that differs is reported. It must stop neither the backups nor the archive, because then one fault would cause another.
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
    """The member that has sent the snapshot differs from a larger group. `endpoint` leads to a member of that group."""

    def __init__(self, refusal: errors.BackstayError, endpoint: str) -> None:
        super().__init__(refusal.what, where=refusal.where, why=refusal.why, next_step=refusal.next_step)
        self.endpoint = endpoint


def agreeing_with_snapshot(sender: MemberId, comparisons: Sequence[Comparison]) -> frozenset[MemberId]:
    """The members that have the data of the snapshot, including its `sender`."""
    return frozenset({sender, *(one.member_id for one in comparisons if one.verdict is Verdict.SAME)})


def largest_other_group(comparisons: Sequence[Comparison]) -> list[Comparison]:
    """The most members that differ from the snapshot, and agree with each other."""
    different = [one for one in comparisons if one.verdict is Verdict.DIFFERENT]
    groups = Counter((one.compact_revision, one.hash) for one in different)
    largest = max(groups, key=groups.__getitem__, default=None)
    return [one for one in different if (one.compact_revision, one.hash) == largest]


def difference_findings(comparisons: Sequence[Comparison]) -> list[Finding]:
    """A warning for each member that differs from a snapshot that was kept."""
    return [
        MEMBER_OUTVOTED.at(one.endpoint, f"the data on member {hex_id(one.member_id)} differs from the other members")
        for one in comparisons
        if one.verdict is Verdict.DIFFERENT
    ]


def from_majority[Result](
    save: Callable[[Endpoint | None], Result], options: ConnectionOptions, *, is_named: bool
) -> Result:
    """Call `save` without a sender. If that one is outvoted, call it again with a member of the majority.

    If the endpoints of `options` are named by the user, no other member may send the snapshot.
    """
    try:
        return save(None)
    except SenderOutvoted as outvoted:
        sender = Endpoint.parse(outvoted.endpoint)
        if is_named and sender not in options.endpoints:
            raise
    _log.info("the snapshot differs from the majority; saving a snapshot from %s instead", sender)
    return save(sender)
