"""The data model for the observed state of a cluster. Any field can be unknown, and an unknown value must not be
treated as false.
"""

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
"""The revision of an etcd that has never been written to."""
HERE = ""
"""The `host` value of the local member when the cluster is observed from a single host."""


class Status(Enum):
    """The status of a member's etcd process."""

    SERVES = "serves"
    """The member serves linearizable reads, which require quorum."""
    RUNS = "does not serve"
    STOPPED = "down"
    SILENT = "does not answer"
    """The member has not responded, and its host has not been examined."""


class Data(Enum):
    """The condition of a member's data files."""

    UNKNOWN = "unknown"
    WHOLE = "whole"
    DAMAGED = "damaged"
    NONE = "none"


class Unfinished(Enum):
    """An operation that was started on a host but has not finished."""

    RECOVERY = "recovery"
    ROLLBACK = "rollback"
    JOIN = "join"
    """The host has started to join a cluster. It can only finish joining while that cluster is serving requests."""


class EntryId(NamedTuple):
    """Identifies an entry in the Raft log. IDs are ordered the way Raft compares logs: by term first, then by index."""

    term: int = 0
    index: int = 0  # type: ignore[assignment]  # raft's word; it hides `tuple.index`


NO_ENTRY = EntryId()
"""The placeholder for the last entry of a WAL that is missing or has not been read."""


class RaftLog(NamedTuple):
    """Information about the end of a member's WAL."""

    last: EntryId = NO_ENTRY
    uncommitted: int = 0
    """The number of entries at the end of the WAL that are not recorded as committed or applied. etcd records both with
    a delay, so these entries may nevertheless have been acknowledged to clients.
    """
    has_its_end: bool = False
    """Whether `last` is known to be the last entry that etcd wrote. It may not be, because operators sometimes delete
    or truncate WAL files to free disk space.
    """
    lacks_preallocation: bool = False
    """Whether the WAL file has no preallocated space after its last record. This is unusual, because etcd preallocates
    every WAL file except the first one after a restore.
    """


class BlockedLink(NamedTuple):
    """A failed connection attempt to the member on `host`, which is known to be there. `why` is the error message."""

    host: str
    url: str
    why: str


class DataHash(NamedTuple):
    """A member's HashKV. All members are asked for the hash at the same revision. A member that does not have that
    revision reports its latest revision and a dummy hash.
    """

    revision: int
    compact_revision: int
    value: int


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberState:
    """The observed state of a cluster member. Most numbers are 0 if unknown."""

    host: str
    """The member's host, which identifies the member within a `ClusterState`."""
    name: str
    status: Status
    is_examined: bool = False
    """Whether the member was inspected on its own host. If not, only the responses from its network ports are known."""
    url: str = ""
    """The member's client URL, or empty if it only accepts local connections."""
    peer_urls: tuple[str, ...] = ()
    id: int = 0
    cluster_id: int = 0
    lists: tuple[Member, ...] = ()
    """The cluster's member list, normally reported by this member or read from its files."""
    is_learner: bool = False
    data: Data = Data.UNKNOWN
    revision: int = 0
    compact_revision: int = -1
    log: RaftLog = RaftLog()  # noqa: RUF009 - immutable
    hash: DataHash | None = None
    open_break: str = ""
    """A description of suspected data loss that no operator has acknowledged yet, or empty if there is none. Data loss
    is suspected if the member's data does not follow on from the backups taken on its host.
    """
    obstacle: str = ""
    """The reason why the member cannot start or connect, if the cause is not its data."""
    keeps_running: bool = False
    """Whether the member's etcd is staying up without crashing, although it is not serving requests."""
    blocked_links: tuple[BlockedLink, ...] = ()
    """The other members whose peer port is unreachable from this member's host."""
    refusal: str = ""
    """The reason why clients cannot use this member even though it is serving, such as an alarm or an API server that
    is not ready.
    """
    unfinished: Unfinished | None = None
    has_voted: bool = False
    """Whether the operator has agreed to discard this member's data in favour of a recovered cluster."""

    @property
    def serves(self) -> bool:
        """Whether the member serves linearizable reads."""
        return self.status is Status.SERVES

    @property
    def serves_with_others(self) -> bool:
        """Whether the member is serving as part of a multi-member cluster, in which the other members' data may differ
        from its own.
        """
        return self.serves and len(self.lists) > 1

    @property
    def is_running(self) -> bool:
        """Whether the member's etcd process is running, even if it is not serving requests."""
        return self.status in (Status.SERVES, Status.RUNS)

    @property
    def is_unwritten(self) -> bool:
        """Whether the member is known to have never received a write, for example after its disk was wiped."""
        return self.revision == FIRST_REVISION and not self.log.uncommitted


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Source:
    """Data from which `host` could recover the cluster: a member's data directory, a backup, a change archive or a
    snapshot file.
    """

    host: str
    name: str
    options: SourceOptions = SourceOptions()  # noqa: RUF009 - immutable
    time: str = ""
    """The source's timestamp in ISO 8601. It does not affect the diagnosis."""
    shared_name: str = ""
    """The name by which other hosts refer to this source."""
    title: str = ""
    """The display name to use if `name` contains an ID."""

    # Contents
    state: KnownState | None = None
    """A summary of the source's data, or None if its contents are unknown."""
    problem: str = ""
    """The reason why the source cannot be read."""
    is_locked: bool = False
    """Whether the source is encrypted and the private key is unavailable."""
    members: tuple[Member, ...] = ()
    """The member list stored in the source's data."""
    log: RaftLog | None = None
    """The end of the member's WAL if the source includes one, or None for a plain backup."""
    is_fresh: bool = False
    """Whether the source contains only the objects that `kubeadm init` creates."""
    is_complete: bool = False
    """Whether the source contains every write that the host's member has acknowledged."""
    values: array[int] | None = None
    """A hash of each key and its value. These hashes are only computed when the operator has to choose between sources."""

    # The kind of source. The following four flags are all false for an ordinary backup or a file.
    is_own: bool = False
    """Whether the source is the current data directory of the host's member."""
    is_set_aside: bool = False
    """Whether the source is a data directory that was moved aside by an earlier recovery."""
    is_archive: bool = False
    """Whether the source is a backup combined with the changes archived since that backup."""
    is_last_resort: bool = False
    """Whether the source is only considered if no other source exists."""

    # Holds and operator decisions
    is_held: bool = False
    """Whether this source contains a backup that is on hold because the cluster later lost data."""
    is_released: bool = False
    """Whether this backup may expire, for example because a later history break was acknowledged."""
    is_accepted: bool = False
    """Whether the source contains no user keys and the operator has confirmed that this is expected."""

    # Comparison with other sources
    is_replaced: bool = False
    """Whether this source was ruled out, normally by a better one on the same host."""
    agreeing: tuple[str, ...] = ()
    """The hosts whose members are confirmed to have the same history as this source. The comparison uses either HashKV
    or hashes of the individual records and keys.
    """
    disagreeing: tuple[str, ...] = ()
    """The hosts whose members are confirmed to have a different history from this source."""

    @classmethod
    def of_member(cls, host: str, fingerprint: Fingerprint) -> Source:
        """Wrap a member's data as a source, only so that it can be compared with other sources. Use this when the
        caller cannot actually recover the cluster from that data.
        """
        return cls(host=host, name=f"the data on {host}", state=KnownState(fingerprint=fingerprint), is_own=True)

    @property
    def fingerprint(self) -> Fingerprint:
        """The fingerprint of the source's data. The source must be readable."""
        assert self.state is not None
        return self.state.fingerprint

    @property
    def last_entry(self) -> EntryId:
        """The last WAL entry that the source includes, or `NO_ENTRY` if it does not include a WAL."""
        return self.log.last if self.log is not None else NO_ENTRY


def at_revision(revision: int) -> Fingerprint:
    """Return a fingerprint for data of which only the revision is known."""
    return Fingerprint(revision=revision, keys=KeyTable() if revision == FIRST_REVISION else None)


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterState:
    """The observed state of a cluster: its members and the data sources from which it could be recovered.

    Callers must inspect the members that are serving requests last, because their data keeps changing. If such a member
    were inspected first, a stopped member could appear to have newer data.
    """

    members: tuple[MemberState, ...]
    sources: tuple[Source, ...] = ()
    has_all_sources: bool = False
    """Whether backups have been looked for on all of the examined hosts. `doctor` does not look for them."""
    max_key_loss: float = MAX_KEY_LOSS

    def member_on(self, host: str) -> MemberState:
        """Return the member on `host`. Raises `StopIteration` if the host is unknown."""
        return next(member for member in self.members if member.host == host)

    def data_of(self, *members: MemberState) -> Source | None:
        """Return the source for a member's current data, trying each of `members` in order. Return None if none of them
        has readable data.
        """
        found = (source for member in members for source in self.sources if source.host == member.host)
        return next((source for source in found if source.is_own and source.state is not None), None)

    def is_empty(self, member: MemberState) -> bool:
        """Check whether `member` is known to contain no user keys, or only a freshly installed cluster that has
        replaced an earlier one.
        """
        data = self.data_of(member)
        if member.data is Data.NONE:
            return True
        return data is not None and (data.fingerprint.is_empty or self.is_reinstallation(data))

    def is_unused(self, member: MemberState) -> bool:
        """Check whether `member` is known to hold an empty or a freshly installed cluster."""
        data = self.data_of(member)
        return data is not None and (data.fingerprint.is_empty or data.is_fresh)

    def is_reinstallation(self, source: Source) -> bool:
        """Check whether `source` is a freshly installed cluster that has replaced an earlier one.

        This is the case only if the cluster has no workloads and another source contains the earlier cluster's data.
        Without such a source, even a cluster that has no workloads is worth recovering.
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
