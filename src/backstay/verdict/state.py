"""What an observer has found out about a cluster. Each fact can be unknown, and unknown never means "no"."""

from array import array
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


class EntryId(NamedTuple):
    """Identifies an entry of raft's log. Ids sort as raft compares two logs: the later term wins, and then the higher index."""

    term: int = 0
    index: int = 0  # type: ignore[assignment]  # raft's word; it hides `tuple.index`


NO_ENTRY = EntryId()
"""The end of a log that is missing, or was not read."""


class RaftLog(NamedTuple):
    """The end of a member's write-ahead log."""

    last: EntryId = NO_ENTRY
    uncommitted: int = 0
    """How many entries at the end are neither marked as committed nor applied. Both come late, so they may be acknowledged."""
    has_its_end: bool = False
    """Whether `last` is proven to be the last entry that etcd wrote. People delete and truncate log files to free space."""
    lacks_preallocation: bool = False
    """Whether the file ends with its last record. etcd preallocates each file, except the first one after a restore."""


class BlockedLink(NamedTuple):
    """A connection to the member on `host` that fails, although that member is there. `why` has the words of the system."""

    host: str
    url: str
    why: str


class DataHash(NamedTuple):
    """A member's HashKV. An observer asks all members for one revision; a member that lacks it gives its newest one."""

    revision: int
    compact_revision: int
    value: int


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberState:
    """One member of a cluster. Ids and numbers are 0 if they are unknown."""

    host: str
    """Identifies the member within a `ClusterState`."""
    name: str
    status: Status
    is_examined: bool = False
    """Whether the observer has looked at it on its host. Otherwise only the answers of its ports are known."""
    url: str = ""
    """Its address for clients; empty if it serves only its own host."""
    peer_urls: tuple[str, ...] = ()
    id: int = 0
    cluster_id: int = 0
    lists: tuple[Member, ...] = ()
    """The members of its cluster, by its answer or its files."""
    is_learner: bool = False
    data: Data = Data.UNKNOWN
    revision: int = 0
    compact_revision: int = -1
    log: RaftLog = RaftLog()  # noqa: RUF009 - immutable
    hash: DataHash | None = None
    open_break: str = ""
    """The evidence that what it serves does not continue its host's backups, if nobody has accepted that."""
    obstacle: str = ""
    """Why it cannot start or connect, if its data is not the reason."""
    keeps_running: bool = False
    """Whether its etcd does not serve, but does not crash either."""
    blocked_links: tuple[BlockedLink, ...] = ()
    """The other members whose peer port its host cannot reach."""
    refusal: str = ""
    """Why clients cannot use it although it serves: an alarm, or an API server that is not ready."""
    unfinished: Unfinished | None = None
    has_voted: bool = False
    """Whether a person has given up its data for a recovered cluster."""

    @property
    def serves(self) -> bool:
        """Whether it answers linearizable reads."""
        return self.status is Status.SERVES

    @property
    def serves_with_others(self) -> bool:
        """Whether it serves a cluster of several members, whose data may differ from its own."""
        return self.serves and len(self.lists) > 1

    @property
    def is_running(self) -> bool:
        """Whether its etcd runs, serving or not."""
        return self.status in (Status.SERVES, Status.RUNS)

    @property
    def is_unwritten(self) -> bool:
        """Whether it is known never to have had a write, as after an emptied disk."""
        return self.revision == FIRST_REVISION and not self.log.uncommitted


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Source:
    """Data from which `host` could recover the cluster: a member's directory, a backup, an archive or a file."""

    host: str
    name: str
    options: SourceOptions = SourceOptions()  # noqa: RUF009 - immutable
    time: str = ""
    """Its time for people, in ISO 8601. It decides nothing."""
    shared_name: str = ""
    """The name under which other hosts know it."""
    title: str = ""
    """The name for a screen, if `name` has an id."""

    # What it contains
    state: KnownState | None = None
    """None if it cannot be read."""
    problem: str = ""
    """Why it cannot be read."""
    is_locked: bool = False
    """Whether it is encrypted, and the key is missing."""
    members: tuple[Member, ...] = ()
    """The members that its data lists."""
    log: RaftLog | None = None
    """The end of the member's log that is a part of it; None for a plain backup."""
    is_fresh: bool = False
    """Whether it contains only what `kubeadm init` creates."""
    is_complete: bool = False
    """Whether it has every write that this member has acknowledged."""
    values: array[int] | None = None
    """A hash of each key together with its value. They are read only for a person who has to choose."""

    # Where it comes from; a backup or a file is none of these
    is_own: bool = False
    """Whether it is the present data of the host's member."""
    is_set_aside: bool = False
    """Whether it is a directory that an earlier recovery has replaced."""
    is_archive: bool = False
    """Whether it is a backup with the archived changes since."""
    is_last_resort: bool = False
    """Whether it counts only if there is no other source."""

    # What people have decided about it
    is_held: bool = False
    """Whether this backup is held, because the cluster lost data after it."""
    is_released: bool = False
    """Whether a person has accepted a break after this backup."""
    is_accepted: bool = False
    """Whether it has no keys of users, and a person has accepted that."""

    # How it compares
    is_replaced: bool = False
    """Whether another source of the same host contains it."""
    agreeing: tuple[str, ...] = ()
    """The hosts whose members are proven to have the same history, by a hash or a fingerprint."""
    disagreeing: tuple[str, ...] = ()
    """The hosts whose members are proven to have another history."""

    @classmethod
    def of_member(cls, host: str, fingerprint: Fingerprint) -> Source:
        """The data of a member, for an observer that cannot recover from it."""
        return cls(host=host, name=f"the data on {host}", state=KnownState(fingerprint=fingerprint), is_own=True)

    @property
    def fingerprint(self) -> Fingerprint:
        """The fingerprint of a source that could be read."""
        assert self.state is not None
        return self.state.fingerprint

    @property
    def last_entry(self) -> EntryId:
        """The last entry that it has from a member's log."""
        return self.log.last if self.log is not None else NO_ENTRY


def at_revision(revision: int) -> Fingerprint:
    """The fingerprint of a state of which only the revision is known."""
    return Fingerprint(revision=revision, keys=KeyTable() if revision == FIRST_REVISION else None)


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterState:
    """Everything that an observer has found out about one cluster: its members, and the data from which it could be recovered.

    The data of a serving member grows, so an observer must read it last. Otherwise a stopped member could seem to be ahead of it.
    """

    members: tuple[MemberState, ...]
    sources: tuple[Source, ...] = ()
    has_all_sources: bool = False
    """Whether the observer has looked for backups on each examined host. `doctor` does not."""
    max_key_loss: float = MAX_KEY_LOSS

    def member_on(self, host: str) -> MemberState:
        """The member of `host`. Raises `StopIteration` for an unknown host."""
        return next(member for member in self.members if member.host == host)

    def data_of(self, *members: MemberState) -> Source | None:
        """The data of the first of these members whose data is known."""
        found = (source for member in members for source in self.sources if source.host == member.host)
        return next((source for source in found if source.is_own and source.state is not None), None)

    def is_empty(self, member: MemberState) -> bool:
        """Whether `member` is known to have no keys of users."""
        data = self.data_of(member)
        if member.data is Data.NONE:
            return True
        return data is not None and (data.fingerprint.is_empty or self.is_reinstallation(data))

    def is_unused(self, member: MemberState) -> bool:
        """Check whether `member` is known to hold an empty or a freshly installed cluster."""
        data = self.data_of(member)
        return data is not None and (data.fingerprint.is_empty or data.is_fresh)

    def is_reinstallation(self, source: Source) -> bool:
        """Check whether `source` is a freshly installed cluster that has taken the place of an earlier one.

        If no other source exists, a cluster without workloads is still worth recovering.
        """
        if not source.is_fresh or source.state is None:
            return False
        for other in self.sources:
            if other.state is None or other.is_last_resort or other.fingerprint.is_empty:
                continue
            is_earlier = not other.is_fresh or (other.is_held and not source.is_held)
            if is_earlier and not source.state.relation_to(other.state).contains:
                return True
        return False
