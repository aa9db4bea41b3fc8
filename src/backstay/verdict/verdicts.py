"""The diagnoses that `decide` can return. Each identifies the members that must change, which are not necessarily the
members that report errors.
"""

from dataclasses import dataclass
from enum import Enum

from backstay.verdict.state import MemberState, Source

type Members = tuple[MemberState, ...]


@dataclass(frozen=True, slots=True)
class Finish:
    """An interrupted operation on `members` must be resumed or rolled back."""

    members: Members


@dataclass(frozen=True, slots=True)
class Repair:
    """The problems that prevent `members` from starting or connecting must be fixed. Their data is kept."""

    members: Members


@dataclass(frozen=True, slots=True)
class Reconnect:
    """Network connectivity must be restored for `members`. They are running with intact data, so replacing their data
    would not help.
    """

    members: Members


class Conflict(Enum):
    """The reason why the correct data cannot be chosen automatically. The values are user-facing messages."""

    CLUSTERS = "the hosts belong to different clusters"
    MEMBERS_DIFFER = "the members have inconsistent data"
    MEMBER_AHEAD = "a member has writes that are missing from the running cluster"
    BREAK = "the running cluster has lost data"
    SOURCES = "each copy of the data may be missing some of the writes in the other copies"


@dataclass(frozen=True, slots=True)
class Choose:
    """The operator must choose one of `sources`. Sources whose `state` is None require a private key. `members` lists
    the members involved in the conflict.
    """

    conflict: Conflict
    sources: tuple[Source, ...]
    members: Members = ()


@dataclass(frozen=True, slots=True)
class Join:
    """The `kept` members continue serving. The `joining` members rejoin the cluster and receive a copy of its data, and
    the `gone` members are removed.
    """

    kept: Members
    joining: Members
    gone: Members = ()


@dataclass(frozen=True, slots=True)
class Bootstrap:
    """All members are stopped, `founder` bootstraps a new cluster from `source`, and the other members join it.

    `source` is None if the sources have not been compared. If `newer` is set, the operator must confirm that this
    member's more recent data will be discarded.
    """

    founder: MemberState
    source: Source | None = None
    newer: MemberState | None = None


@dataclass(frozen=True, slots=True)
class Start:
    """The `missing` members must be started or declared permanently lost. If they are lost, the diagnosis in
    `otherwise` applies.
    """

    missing: Members
    otherwise: SettledVerdict


@dataclass(frozen=True, slots=True)
class NeedsKey:
    """The `locked` source may be the best one, but it requires a private key. Without the key, the operator can choose
    one of `others`.
    """

    locked: Source
    others: tuple[Source, ...]


@dataclass(frozen=True, slots=True)
class NoSource:
    """None of the hosts has usable data to recover from."""


@dataclass(frozen=True, slots=True)
class Stranger:
    """One of the specified hosts runs a `member` that belongs to a different cluster."""

    member: MemberState


@dataclass(frozen=True, slots=True)
class Refusing:
    """All members serve the same data, but the listed `members` are not usable by clients."""

    members: Members


@dataclass(frozen=True, slots=True)
class Healthy:
    """All members serve the same data. The `unread` sources were not compared with that data because they require a
    private key.
    """

    unread: tuple[Source, ...] = ()


type SettledVerdict = (
    Finish | Repair | Reconnect | Choose | Join | Bootstrap | NeedsKey | NoSource | Stranger | Refusing | Healthy
)
"""A diagnosis that does not depend on locating missing members."""
type Verdict = SettledVerdict | Start
"""Any result of `decide`. Handle it with a `match` statement that ends in `assert_never`, so that the type checker
reports unhandled cases.
"""


def if_missing_are_gone(verdict: Verdict) -> SettledVerdict:
    """Return the diagnosis that applies if the missing members are permanently lost. This is for callers that account
    for those members in another way, such as confirmation on each host.
    """
    return verdict.otherwise if isinstance(verdict, Start) else verdict
