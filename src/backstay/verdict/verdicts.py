"""The results of `decide`. Each names the members that must change, which need not be those that complain."""

from dataclasses import dataclass
from enum import Enum

from backstay.verdict.state import MemberState, Source

type Members = tuple[MemberState, ...]


@dataclass(frozen=True, slots=True)
class Finish:
    """Resume or roll back the work that was begun on these `members`."""

    members: Members


@dataclass(frozen=True, slots=True)
class Repair:
    """Remove the obstacles of these `members`. Their data stays."""

    members: Members


@dataclass(frozen=True, slots=True)
class Reconnect:
    """Let these `members` reach the others again. They run with sound data, so new data would not help them."""

    members: Members


class Conflict(Enum):
    """Why no data is right without a decision. The values are for people."""

    CLUSTERS = "the hosts belong to different clusters"
    MEMBERS_DIFFER = "the members have inconsistent data"
    MEMBER_AHEAD = "a member has writes that are missing from the running cluster"
    BREAK = "the running cluster has lost data"
    SOURCES = "each copy of the data may be missing some of the writes in the other copies"


@dataclass(frozen=True, slots=True)
class Choose:
    """A person chooses among `sources`; those without a state need a key. `members` are those that the conflict concerns."""

    conflict: Conflict
    sources: tuple[Source, ...]
    members: Members = ()


@dataclass(frozen=True, slots=True)
class Join:
    """The `kept` members go on serving. The `joining` ones copy their data, and the `gone` ones leave the cluster."""

    kept: Members
    joining: Members
    gone: Members = ()


@dataclass(frozen=True, slots=True)
class Bootstrap:
    """All members stop, the `founder` creates a new cluster from `source`, and the others join it.

    `source` is None if the observer has not compared the sources. A person must confirm that the data of `newer` is given up.
    """

    founder: MemberState
    source: Source | None = None
    newer: MemberState | None = None


@dataclass(frozen=True, slots=True)
class Start:
    """Start the `missing` members, or say that they are gone. If they are gone, the verdict is `otherwise`."""

    missing: Members
    otherwise: SettledVerdict


@dataclass(frozen=True, slots=True)
class NeedsKey:
    """The `locked` source may be the best. Without the key, a person may take one of the `others`."""

    locked: Source
    others: tuple[Source, ...]


@dataclass(frozen=True, slots=True)
class NoSource:
    """No host has usable data."""


@dataclass(frozen=True, slots=True)
class Stranger:
    """Somebody has named the host of a `member` of another cluster."""

    member: MemberState


@dataclass(frozen=True, slots=True)
class Refusing:
    """All members serve the same data, but clients cannot use these `members`."""

    members: Members


@dataclass(frozen=True, slots=True)
class Healthy:
    """All members serve the same data. The `unread` sources need a key, and were not compared with it."""

    unread: tuple[Source, ...] = ()


type SettledVerdict = (
    Finish | Repair | Reconnect | Choose | Join | Bootstrap | NeedsKey | NoSource | Stranger | Refusing | Healthy
)
"""A verdict that does not wait for missing members."""
type Verdict = SettledVerdict | Start
"""Handle it with a `match` that ends in `assert_never`, so that a new verdict cannot be overlooked."""


def if_missing_are_gone(verdict: Verdict) -> SettledVerdict:
    """The verdict for a caller that accounts for the missing members in another way, such as by votes."""
    return verdict.otherwise if isinstance(verdict, Start) else verdict
