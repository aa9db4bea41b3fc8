"""The diagnoses that `decide` can return. Most diagnoses identify the members that need to be changed. These are not
always the members that report errors.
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
    """The diagnosis that `members` can be repaired without replacing their data. The problems that prevent them from
    starting or connecting must be fixed.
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
    """The diagnosis that the operator must choose which of `sources` to recover from. `members` lists the members
    involved in the conflict. A source whose `state` is None cannot be read without a private key.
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
    """The diagnosis that the cluster must be rebuilt. All members are stopped, one member (`founder`) bootstraps a new
    cluster from `source`, and the others join it.

    * `source` is None if the available recovery sources have not been compared.
    * `newer` is a member with more recent data than the source, if one was found. The operator must confirm that this
      member's data will be discarded.
    """

    founder: MemberState
    source: Source | None = None
    newer: MemberState | None = None


@dataclass(frozen=True, slots=True)
class Start:
    """The diagnosis that the operator must locate or start the members in `missing`, or declare them lost. `otherwise`
    is the diagnosis that applies if they are lost.
    """

    missing: Members
    otherwise: SettledVerdict


@dataclass(frozen=True, slots=True)
class NeedsKey:
    """The diagnosis that a private key is needed to read the recovery source `locked`, which may have the best data. An
    operator who does not have the key can choose one of the sources in `others` instead.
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
    """Return the diagnosis that applies if the missing members are permanently lost.

    The caller must account for those members in some other way, for example by asking the operator to confirm on each
    host.
    """
    return verdict.otherwise if isinstance(verdict, Start) else verdict
