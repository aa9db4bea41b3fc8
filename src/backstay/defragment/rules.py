"""Pure functions that decide when a scheduled defragmentation starts, which members it skips, and whether leadership is
transferred first.
"""

from datetime import timedelta
from enum import Enum
from typing import NamedTuple

from backstay import errors
from backstay.defragment.plan import Round, Turn
from backstay.errors.suggest import advice

HEAD_START = timedelta(minutes=5)
"""How long the other hosts wait so that the etcd leader's host can claim a defragmentation round first. That host has
priority because no other host can check the leader's disk space.
"""
LEAST_RECLAIMED_BYTES = 10_000_000
BUSY_WRITES_PER_SECOND = 30
_QUORUM_WITHOUT_ONE = 3


class Rules(NamedTuple):
    """The settings for scheduled defragmentation. `threshold` is the minimum fraction of a database that must be unused."""

    threshold: float
    accepts_pause: bool


class DiskSpace(Enum):
    """Whether a member's disk has enough space for a temporary copy of its database."""

    ENOUGH = "enough"
    LACKING = "lacking"
    UNKNOWN = "unknown"


class Skip(Enum):
    """The reason why a scheduled defragmentation skips a member."""

    LITTLE_TO_RECLAIM = "it has little reclaimable space"
    NO_SPACE = "its disk does not have enough space for a copy of its database"
    UNKNOWN_DISK = (
        "the member's free disk space cannot be checked from this host, and the cluster has no other member that "
        "could take over"
    )


def require_safe(planned: Round, rules: Rules) -> None:
    """Raise `DefragmentRefused` if an alarm is active or the round risks a loss of quorum that `rules` do not accept.
    Member health has already been checked by `round_of`.
    """
    if planned.has_alarm:
        raise errors.DefragmentRefused(
            "scheduled defragmentation cannot run while etcd has an active alarm",
            next_step=advice("run `sudo backstay doctor` to diagnose the alarm"),
        )
    if len(planned.turns) < _QUORUM_WITHOUT_ONE and not rules.accepts_pause:
        raise errors.DefragmentRefused(
            "scheduled defragmentation cannot run because the cluster has fewer than three voting members",
            why="etcd would be unavailable while a member is being defragmented",
            next_step="to accept this downtime, add `defragment_accept_pause = true` to the cluster in backstay.toml",
        )


def is_worthwhile(turn: Turn, rules: Rules) -> bool:
    """Check whether a member has enough reclaimable space to justify the downtime."""
    return turn.size - turn.in_use >= max(LEAST_RECLAIMED_BYTES, rules.threshold * turn.size)


def reason_to_skip(turn: Turn, space: DiskSpace, rules: Rules, *, members: int) -> Skip | None:
    """Return the reason to skip a member in a scheduled defragmentation, or None if it should be defragmented.
    `members` is the cluster size.
    """
    if not is_worthwhile(turn, rules):
        return Skip.LITTLE_TO_RECLAIM
    if space is DiskSpace.LACKING:
        return Skip.NO_SPACE
    if space is DiskSpace.UNKNOWN and members == 1:
        return Skip.UNKNOWN_DISK
    return None


def transfers_leadership(writes_per_second: float, *, must_follow: bool) -> bool:
    """Decide whether the leader should transfer leadership before it is defragmented.

    During a transfer, Raft drops writes forwarded by followers, and their clients time out. This is likely to happen in
    a busy cluster. In contrast, a leader that is being defragmented still replicates those writes. A busy leader
    therefore keeps its role unless `must_follow` is true.
    """
    return must_follow or writes_per_second <= BUSY_WRITES_PER_SECOND


def waits_for_leader(age: timedelta, *, leader: DiskSpace, has_local_member: bool) -> bool:
    """Check whether this host should still leave a scheduled defragmentation to the leader's host, which gets the first
    chance to claim it. `age` is the time since the defragmentation became due.
    """
    return has_local_member and leader is DiskSpace.UNKNOWN and age < HEAD_START
