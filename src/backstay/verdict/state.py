"""What an observer has found out about a cluster. Each fact can be unknown, and unknown never means "no"."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple

from backstay.formats.membership import Member
from backstay.history.fingerprint import Fingerprint, KeyTable
from backstay.history.heads import KnownState
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.verdict.source_options import SourceOptions

FIRST_REVISION = 1
"""The revision of a store without any write."""
HERE = ""
"""The `host` of the member on which an observer of one host runs."""


class Status(Enum):
    """What the etcd of a member does."""

    SERVES = "serves"
    """It answers linearizable reads, which need a majority."""
    RUNS = "does not serve"
    STOPPED = "down"
    SILENT = "does not answer"
    """Neither its ports nor its host answer."""


class Data(Enum):
    """The condition of a member's files."""

    UNKNOWN = "unknown"
    WHOLE = "whole"
    DAMAGED = "damaged"
    NONE = "none"


class Unfinished(Enum):
    """Work that somebody has begun on a host."""

    RECOVERY = "recovery"
    ROLLBACK = "rollback"
    JOIN = "join"
    """It can only be finished while its cluster serves."""


class Log(NamedTuple):
    """The end of a member's log: (term, index) of the last entry, and how many entries are not marked as committed.

    `is_whole` says that no later entry is missing. If it `lacks_reserve`, its file ends with the last record, which is normal only
    in a cluster that was restored.
    """

    last: tuple[int, int] = (0, 0)
    uncommitted: int = 0
    is_whole: bool = False
    lacks_reserve: bool = False


class DataHash(NamedTuple):
    """A member's HashKV. An observer asks all members for one revision; a member that lacks it gives its newest one."""

    revision: int
    compact_revision: int
    value: int


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberState:
    """One member. `host` names it in a `ClusterState`; ids and numbers are 0 if they are unknown."""

    host: str
    name: str
    status: Status
    is_examined: bool = False
    """Whether somebody has looked at it on its host. Of the others, only their ports tell."""
    url: str = ""
    """For clients; empty if it serves only its own host."""
    peer_urls: tuple[str, ...] = ()
    id: int = 0
    cluster_id: int = 0
    lists: tuple[Member, ...] = ()
    """The members of its cluster, by its answer or its files."""
    is_learner: bool = False
    data: Data = Data.UNKNOWN
    revision: int = 0
    compact_revision: int = -1
    log: Log = Log()  # noqa: RUF009 - immutable
    hash: DataHash | None = None
    open_break: str = ""
    """The evidence that what it serves does not continue its host's backups, if nobody has accepted that."""
    obstacle: str = ""
    """Why it cannot start or connect, if its data is not the reason."""
    refusal: str = ""
    """Why clients cannot use it although it serves: an alarm, or an API server that is not ready."""
    unfinished: Unfinished | None = None
    has_voted: bool = False
    """Whether a person has given up its data for a recovered cluster."""

    @property
    def serves(self) -> bool:
        """Whether it answers linearizable reads."""
        return self.status is Status.SERVES


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Source:
    """Data that `host` could recover from. Its `state` is None if it cannot be read, and then the `problem` says why."""

    host: str
    name: str
    options: SourceOptions = SourceOptions()  # noqa: RUF009 - immutable
    state: KnownState | None = None
    time: str = ""
    """For people, in ISO 8601. It decides nothing."""
    problem: str = ""
    shared_name: str = ""
    """The name under which other hosts know it."""
    members: tuple[Member, ...] = ()
    log: Log | None = None
    """Set if a member's log is a part of it."""
    is_own: bool = False
    """Whether it is the data of the host's member."""
    is_complete: bool = False
    """Whether it has all that this member has acknowledged."""
    is_replaced: bool = False
    """Whether another source of the same host has all of it."""
    is_accepted: bool = False
    """For a state without keys of users: whether a person has accepted that."""
    is_locked: bool = False
    is_held: bool = False
    is_released: bool = False
    """Whether a person has accepted a break after this backup."""
    is_archive: bool = False
    is_set_aside: bool = False
    is_last_resort: bool = False
    agreeing: tuple[str, ...] = ()
    """The hosts whose members are proven to have the same history, by a hash or a fingerprint."""
    disagreeing: tuple[str, ...] = ()

    @classmethod
    def of_member(cls, host: str, fingerprint: Fingerprint) -> Source:
        """The data of a member, for an observer that cannot recover from it."""
        return cls(host=host, name=f"the data of {host}", state=KnownState(fingerprint=fingerprint), is_own=True)

    @property
    def fingerprint(self) -> Fingerprint:
        """Only for a source that could be read."""
        assert self.state is not None
        return self.state.fingerprint


def at_revision(revision: int) -> Fingerprint:
    """The fingerprint of a state of which only the revision is known."""
    return Fingerprint(revision=revision, keys=KeyTable() if revision == FIRST_REVISION else None)


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterState:
    """The data of a serving member grows, so an observer reads it after that of the others."""

    members: tuple[MemberState, ...]
    sources: tuple[Source, ...] = ()
    has_all_sources: bool = False
    """Whether the observer has looked for backups on each examined host. `doctor` does not."""
    max_key_loss: float = MAX_KEY_LOSS

    def member_on(self, host: str) -> MemberState:
        """Raises `StopIteration` for an unknown host."""
        return next(member for member in self.members if member.host == host)

    def data_of(self, *members: MemberState) -> Source | None:
        """The data of the first of these members whose data is known."""
        found = (source for member in members for source in self.sources if source.host == member.host)
        return next((source for source in found if source.is_own and source.state is not None), None)

    def is_empty(self, member: MemberState) -> bool:
        """Whether `member` is known to have no keys of users."""
        data = self.data_of(member)
        return member.data is Data.NONE or (data is not None and data.fingerprint.is_empty)
