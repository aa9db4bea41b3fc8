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
    """The recommendation to repair `members` and keep their data, by fixing the problems that prevent them from
    starting or connecting.
    """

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
    """A verdict that the operator must choose one of `sources`. If a source's `state` is None, a private key is needed
    to read that source. `members` lists the members involved in the conflict.
    """

    conflict: Conflict
    sources: tuple[Source, ...]
    members: Members = ()


@dataclass(frozen=True, slots=True)
class Join:
    """The decision to join members to a running cluster.

    * `kept`: the members that continue serving.
    * `joining`: the members that rejoin the cluster and receive a copy of its data.
    * `gone`: the members that are removed.
    """

    kept: Members
    joining: Members
    gone: Members = ()


@dataclass(frozen=True, slots=True)
class Bootstrap:
    """A decision to rebuild the cluster. All members are stopped, one member (`founder`) creates a new cluster from
    `source`, and the others join it.

    `source` is None if the sources have not been compared. If a member has more recent data than the source, `newer` is
    that member, and the operator must confirm that its data will be discarded.
    """

    founder: MemberState
    source: Source | None = None
    newer: MemberState | None = None


@dataclass(frozen=True, slots=True)
class Start:
    """The diagnosis that the operator must either start the members in `missing` or declare them permanently lost.
    `otherwise` is the diagnosis that applies if they are lost.
    """

    missing: Members
    otherwise: SettledVerdict


@dataclass(frozen=True, slots=True)
class NeedsKey:
    """The result when a source that may have the best data (`locked`) cannot be read without a private key. An operator
    who does not have the key can choose one of the `others` instead.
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
    """All members serve the same data. `unread` lists the recovery sources that could not be compared with that data,
    because reading them requires a private key.
    """

    unread: tuple[Source, ...] = ()


type SettledVerdict = (
    Finish | Repair | Reconnect | Choose | Join | Bootstrap | NeedsKey | NoSource | Stranger | Refusing | Healthy
)
"""Any diagnosis other than `Start`, which requires missing members to be started or declared lost first."""
type Verdict = SettledVerdict | Start
"""Any result of `decide`. Handle it with a `match` statement that ends in `assert_never`, so that the type checker
reports unhandled cases.
"""


def if_missing_are_gone(verdict: Verdict) -> SettledVerdict:
    """Return the diagnosis that applies if the missing members are assumed to be permanently lost. Use this only if the
    caller accounts for those members in another way, for example by asking for confirmation on each host.
    """
    return verdict.otherwise if isinstance(verdict, Start) else verdict
