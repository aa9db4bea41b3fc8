"""A small model of an etcd cluster that defines both its true state and what each command can observe.

A history is a sequence of writes. Each write creates one key, except `DELETION`, which deletes all keys.
"""

from collections.abc import Collection
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import cache

from backstay.formats.membership import Member
from backstay.history.fingerprint import Fingerprint, KeyTable, key_hash
from backstay.history.heads import KnownState
from backstay.repository.points.source import RecordIndex
from backstay.snapshot.restore.members import DEFAULT_PEER_URLS
from backstay.verdict.source_options import SourceOptions
from backstay.verdict.state import (
    BlockedLink,
    ClusterState,
    Data,
    DataHash,
    EntryId,
    MemberState,
    RaftLog,
    Source,
    Status,
    Unfinished,
    at_revision,
)
from backstay.verdict.writes import is_tail_overruled

History = tuple[str, ...]

DELETION = "deletion"
_NEEDS_KEY = "a private key is required"
OLD: History = ("a", "b")
FULL: History = (*OLD, "c", "d")
_DEFAULT_ID, _CLUSTER, _DEFAULT_CLUSTER, _STRANGER_ID = 99, 7, 8, 77


class Condition(Enum):
    SERVING = auto()
    """The member is running, and serves requests if the cluster has quorum."""
    STOPPED = auto()
    DAMAGED = auto()
    """The member's database is corrupt, but its WAL contains all the data."""
    EMPTIED = auto()
    STALE = auto()
    AHEAD = auto()
    """The member is stopped and has a write that the other members have lost."""
    DIVERGED = auto()
    """The member is running, but one key has a different value than on the other members."""
    ALONE = auto()
    """Only this member was restored from an old snapshot, using etcdutl's default options."""
    SILENT = auto()
    BLOCKED = auto()
    """The member cannot connect to its peers, for example because its certificate has expired."""

    # The following conditions are rare. Each modelled cluster has at most one of them.
    CUT_OFF = auto()
    """The member is running with intact data, but a firewall rejects its connections."""
    ISOLATED = auto()
    """A firewall blocks the member as in `CUT_OFF`, but no blocked link is detected. This happens when backstay runs in
    a Job next to the member's pod.
    """
    HALF_CUT = auto()
    """The member is healthy but cannot reach one other follower."""
    NEVER_RAN = auto()
    LEARNER = auto()
    UNMARKED = auto()
    """The member has a write that the other members have lost. Unlike in `AHEAD`, it crashed before marking that write
    as committed in its WAL.
    """
    DEPOSED = auto()
    """The member was a leader without quorum. Its last entry was never acknowledged and has been superseded by a later leader."""
    SUCCEEDED = auto()
    """The member was the leader and crashed before marking its last write as committed. The next leader kept that write."""
    FOUNDED_ALONE = auto()
    """The member was wiped and bootstrapped a new single-member cluster with its old IDs, as the first kubeadm host does."""
    RECOVERING = auto()
    JOINING = auto()
    ALARMED = auto()
    STRANGER = auto()
    """The operator specified this host by mistake. Its etcd member is stopped and belongs to another cluster."""
    SALVAGED = auto()
    """The member's database is corrupt and the start of its WAL is missing, so its revisions were estimated during salvage."""
    UNREADABLE = auto()
    """The member's database is corrupt and the start of its WAL is missing. Unlike in `SALVAGED`, the WAL can only be
    used by replaying it on top of the backup.
    """
    COMPACTED = auto()
    """The member is stopped. It has compacted every revision that it has in common with the other members, so none is
    left to compare.
    """


COMMON = tuple(Condition)[: tuple(Condition).index(Condition.CUT_OFF)]
RARE = tuple(condition for condition in Condition if condition not in COMMON)
CONNECTED = (Condition.SERVING, Condition.DIVERGED, Condition.HALF_CUT, Condition.ALARMED)
"""The member states that count towards quorum. Members in these states serve requests if together they form a majority."""
BEHIND_A_FIREWALL = (Condition.CUT_OFF, Condition.ISOLATED, Condition.HALF_CUT)
WITHOUT_DATA = (Condition.EMPTIED, Condition.NEVER_RAN)
WITHOUT_DATABASE = (Condition.DAMAGED, Condition.SALVAGED, Condition.UNREADABLE)


class Store(Enum):
    """The state of the data on the running members."""

    FILLED = auto()
    DRAINED = auto()
    """All keys were deleted legitimately, as in a finished job queue, and the operator has acknowledged this."""
    EMPTIED = auto()
    """The disks were wiped, and the members bootstrapped again with their old IDs."""


class Backup(Enum):
    NONE = auto()
    READABLE = auto()
    LOCKED = auto()

    # Rare cases.
    HELD = auto()
    """Nothing is known about the backup's contents without a private key, because no host has a summary of them. If the
    cluster has lost data, the backup is also protected from deletion by a hold.
    """
    ARCHIVE = auto()
    """The backup is accompanied by a change archive, which can be read only with a private key."""
    SET_ASIDE = auto()
    """There is no backup, only a data directory that an earlier recovery moved aside."""
    SALVAGE = auto()
    """Like `SET_ASIDE`, but the data directory is corrupt."""


_NO_BACKUPS = (Backup.NONE, Backup.SET_ASIDE, Backup.SALVAGE)


@dataclass(frozen=True)
class Host:
    number: int
    condition: Condition
    history: History

    @property
    def name(self) -> str:
        return f"cp{self.number}"

    @property
    def stored(self) -> History:
        """The writes stored on the member's disk. Unlike `history`, this includes unacknowledged writes."""
        return (*self.history, "x") if self.condition is Condition.DEPOSED else self.history

    @property
    def is_voter(self) -> bool:
        return self.condition is not Condition.LEARNER

    @property
    def keys(self) -> frozenset[str]:
        return keys_of(self.history)


@dataclass(frozen=True)
class World:
    """The actual state of a simulated cluster. The cluster's backup is stored on the first reachable host and contains
    the writes listed in `OLD`.
    """

    hosts: tuple[Host, ...]
    store: Store
    backup: Backup

    @classmethod
    def of(cls, conditions: tuple[Condition, ...], store: Store, backup: Backup) -> World:
        served = {Store.FILLED: FULL, Store.DRAINED: (*FULL, DELETION), Store.EMPTIED: ()}[store]
        histories = {
            Condition.EMPTIED: (),
            Condition.NEVER_RAN: (),
            Condition.FOUNDED_ALONE: (),
            Condition.STALE: OLD,
            Condition.DEPOSED: OLD,
            Condition.STRANGER: ("p", "q"),
            Condition.UNMARKED: (*(served or FULL), "e"),
            Condition.ALONE: OLD,
            Condition.AHEAD: (*(served or FULL), "e"),
            Condition.DIVERGED: tuple("c!" if write == "c" else write for write in served),
        }
        hosts = (Host(number, one, histories.get(one, served)) for number, one in enumerate(conditions, 1))
        return cls(tuple(hosts), store, backup)

    def __str__(self) -> str:
        return f"{', '.join(host.condition.name for host in self.hosts)}; {self.store}; {self.backup}"

    @property
    def answering(self) -> list[Host]:
        return [host for host in self.hosts if host.condition is not Condition.SILENT]

    @property
    def majority(self) -> list[Host]:
        """The connected members of the original cluster if they form a quorum, otherwise an empty list."""
        running = [host for host in self.hosts if host.condition in CONNECTED]
        return running if 2 * len(running) > len(self.voters) else []

    @property
    def voters(self) -> list[Host]:
        return [host for host in self.hosts if host.is_voter]

    @property
    def has_lost_backup(self) -> bool:
        """Whether the members have lost their data and there is evidence of the loss. The evidence is either a backup
        or a data directory that was moved aside.
        """
        return self.store is Store.EMPTIED and self.backup is not Backup.NONE

    def serves(self, host: Host) -> bool:
        return host.condition in (Condition.ALONE, Condition.FOUNDED_ALONE) or host in self.majority

    def runs(self, host: Host) -> bool:
        """Check whether `host` runs a member of the original cluster, with or without a leader."""
        return host.condition in (*CONNECTED, *BEHIND_A_FIREWALL, Condition.LEARNER)

    def host_named(self, name: str) -> Host:
        return next(host for host in self.hosts if host.name == name)

    def changed(self, names: Collection[str], condition: Condition) -> World:
        """Return a copy of the model in which the named hosts have `condition` and unchanged data."""
        hosts = (replace(host, condition=condition) if host.name in names else host for host in self.hosts)
        return replace(self, hosts=tuple(hosts))

    def reconnected(self) -> World:
        """Return a copy of the model with the firewall removed."""
        return self.changed(
            [host.name for host in self.hosts if host.condition in BEHIND_A_FIREWALL], Condition.SERVING
        )

    def after(self, history: History, replaced: Collection[str], removed: Collection[str]) -> World:
        """Return the model of the cluster after a recovery.

        The hosts in `replaced` now serve the data in `history`, the hosts in `removed` have left the cluster, and the
        other hosts are unchanged. The old backup is dropped from the model because a recovery finishes by taking a new
        one.
        """
        hosts = (
            Host(host.number, Condition.SERVING, history) if host.name in replaced else host for host in self.hosts
        )
        return World(tuple(host for host in hosts if host.name not in removed), Store.FILLED, Backup.NONE)


def keys_of(history: History) -> frozenset[str]:
    last = max((at for at, write in enumerate(history) if write == DELETION), default=-1)
    return frozenset(history[last + 1 :])


def seen_by_hosts(world: World, *, reads_sources: bool = True, has_hashes: bool = True) -> ClusterState:
    """Return the cluster state as seen by `recover` with `--hosts` or `--statefulset`. Set `reads_sources` to false to
    get the state as seen by `doctor`, which does not read the recovery sources.
    """
    revision = max((len(host.history) + 1 for host in world.majority), default=0) if has_hashes else 0
    members = tuple(_member(world, host, revision, is_examined=host in world.answering) for host in world.hosts)
    if not reads_sources:
        keeper = world.answering[0].name if world.has_lost_backup and world.backup not in _NO_BACKUPS else ""
        told = (replace(one, open_break="its backup") if one.serves and one.name == keeper else one for one in members)
        return ClusterState(members=tuple(told))
    sources = [_own_source(world, host) for host in world.answering if host.condition not in WITHOUT_DATA]
    return ClusterState(members=members, sources=(*sources, *_other_sources(world)), has_all_sources=True)


def seen_from(world: World, here: Host, *, has_lists: bool = True) -> ClusterState:
    """Return the cluster state as seen by `doctor` and `recover` when they run locally on the host `here`. They read
    the keys of healthy members, but not the values.

    Set `has_lists` to false to simulate a password-protected etcd, where the commands may be unable to read the other
    members' member lists.
    """
    own, serving = _member(world, here, 0, is_examined=True), [host for host in world.hosts if world.serves(host)]
    asked = tuple(_member(world, host, 0, is_examined=False) for host in serving)
    read = here.stored[:-1] if own.log.uncommitted and is_tail_overruled(own, asked) else here.stored
    revision = len(read) + 1
    members = [_member(world, host, revision, is_examined=host is here) for host in world.hosts]
    members = [member if has_lists or member.is_examined else replace(member, lists=()) for member in members]
    members.sort(key=lambda member: not member.is_examined)
    keys = {host.name: replace(fingerprint(host.history), records=None) for host in serving if host.history}
    sources = [Source.of_member(host.name, keys.get(host.name) or at_revision(1)) for host in serving]
    if here not in serving and here.condition not in WITHOUT_DATA:
        sources.append(Source.of_member(here.name, fingerprint(read)))
        members[0] = replace(members[0], hash=_hash(read, revision) if read else None)
    return ClusterState(members=tuple(members), sources=tuple(sources))


def seen_by_doctor(world: World, here: Host) -> ClusterState:
    """Return the cluster state as seen by `doctor` on the host `here`.

    This extends the result of `seen_from` with two things that `doctor` also detects: the status of members that have
    no leader, and the data loss on a wiped member that has bootstrapped a new cluster.
    """
    state = seen_from(world, here)
    own, *others = state.members

    def completed(member: MemberState) -> MemberState:
        host = world.host_named(member.name)
        if host.condition is Condition.FOUNDED_ALONE:
            return replace(member, open_break="its backup")
        if world.runs(host) and host.condition is not Condition.CUT_OFF:
            return replace(member, lists=_list(world), revision=len(host.history) + 1)
        return member

    return replace(state, members=(own, *map(completed, others)))


def seen_with_votes(world: World, founder: Host) -> tuple[ClusterState, Source]:
    """Return the cluster state and the recovery source as seen by the host `founder` when it bootstraps the recovered
    cluster from its own data. By then, every reachable host has stopped its etcd and reported its status to that host.
    """
    lines = (_member(world, host, 0, is_examined=host in world.answering) for host in world.hosts)
    members = tuple(
        replace(line, status=Status.STOPPED, obstacle="", lists=(), hash=None, unfinished=None)
        if line.is_examined
        else line
        for line in lines
    )
    whole = [host for host in world.answering if host.condition not in WITHOUT_DATABASE and host.history]
    comparable = [host for host in whole if len(host.history) <= len(founder.history)]
    source = Source(
        host=founder.name,
        name=founder.name,
        state=KnownState(fingerprint=Fingerprint(revision=len(founder.history) + 1)),
        members=_list(world),
        log=_log(world, founder),
        agreeing=tuple(host.name for host in comparable if founder.history[: len(host.history)] == host.history),
        disagreeing=tuple(host.name for host in comparable if founder.history[: len(host.history)] != host.history),
    )
    return ClusterState(members=members), source


def history_of(source: Source, world: World) -> History:
    history = world.host_named(source.host).history
    return history if source.is_own else history[:-1] if source.options.at else OLD


@cache
def fingerprint(history: History) -> Fingerprint:
    records, keys = RecordIndex(), dict[bytes, int]()
    for revision, write in enumerate(history, 2):
        key = write.rstrip("!").encode()
        changed = sorted(keys) if write == DELETION else [key]
        keys = {} if write == DELETION else {**keys, key: revision}
        for sub, name in enumerate(changed):
            records.mains.append(revision)
            records.marks.append(2 * sub + (write == DELETION))
            records.digests.append(key_hash(f"{revision} {write} {name!r}".encode()))
            records.keys.append(key_hash(name))
    table = KeyTable.of((key, at, at, 1, 0, 0) for key, at in sorted(keys.items()))
    return Fingerprint(revision=len(history) + 1, records=records, keys=table)


def _member(world: World, host: Host, revision: int, *, is_examined: bool) -> MemberState:
    condition, serves = host.condition, world.serves(host)
    runs = world.runs(host)
    is_reached = is_examined or (runs and condition not in (Condition.CUT_OFF, Condition.ISOLATED))
    status = Status.SERVES if serves else Status.SILENT if not is_reached else Status.RUNS if runs else Status.STOPPED
    member = MemberState(
        host=host.name,
        name=host.name,
        status=status,
        id=host.number,
        peer_urls=(_peer_url(host),),
        is_learner=not host.is_voter,
    )
    if not (serves or is_examined):
        return member
    if condition in WITHOUT_DATA:
        return replace(member, is_examined=True, id=0, data=Data.NONE)
    member = replace(
        member,
        is_examined=is_examined,
        cluster_id=_CLUSTER,
        lists=_list(world),
        data=Data.DAMAGED if condition in WITHOUT_DATABASE else Data.WHOLE,
        revision=0 if condition in WITHOUT_DATABASE else len(host.history) + 1 - (condition is Condition.UNMARKED),
        compact_revision=len(host.history) + 1 if condition is Condition.COMPACTED else -1,
        log=_log(world, host),
        hash=_hash(host.history, revision) if serves and revision else None,
        obstacle="certificate-expired" if condition is Condition.BLOCKED else "",
        keeps_running=runs and not serves,
        blocked_links=_blocked_links(world, host) if is_examined else (),
        refusal="an alarm" if condition is Condition.ALARMED else "",
        unfinished={Condition.RECOVERING: Unfinished.RECOVERY, Condition.JOINING: Unfinished.JOIN}.get(condition),
    )
    if condition is Condition.ALONE:
        itself = Member(_DEFAULT_ID, (DEFAULT_PEER_URLS,), host.name)
        return replace(member, id=_DEFAULT_ID, cluster_id=_DEFAULT_CLUSTER, lists=(itself,), hash=None)
    if condition is Condition.FOUNDED_ALONE:
        return replace(member, lists=(Member(host.number, member.peer_urls, host.name),), hash=None)
    if condition is Condition.STRANGER:
        itself = Member(_STRANGER_ID, ("http://elsewhere:2380",), host.name)
        return replace(member, id=_STRANGER_ID, cluster_id=_STRANGER_ID, lists=(itself,), peer_urls=itself.peer_urls)
    return member


def _peer_url(host: Host) -> str:
    return f"http://{host.name}:2380"


def _blocked_links(world: World, host: Host) -> tuple[BlockedLink, ...]:
    running = (one for one in world.hosts if one is not host and one.condition in (*CONNECTED, *BEHIND_A_FIREWALL))
    others = [one for one in running if Condition.CUT_OFF in (host.condition, one.condition)]
    others += [one for one in world.majority if one is not host][:1] if host.condition is Condition.HALF_CUT else []
    return tuple(BlockedLink(other.name, _peer_url(other), "No route to host") for other in others)


@cache
def _list(world: World) -> tuple[Member, ...]:
    return tuple(
        Member(host.number, (_peer_url(host),), host.name, is_learner=not host.is_voter) for host in world.hosts
    )


def _log(world: World, host: Host) -> RaftLog:
    """Return the member's simulated Raft log.

    A wiped cluster is given a longer log than the old members. This is realistic because monitoring requests add
    entries even to an empty etcd.
    """
    if host.condition in (Condition.ALONE, Condition.FOUNDED_ALONE):
        return RaftLog(EntryId(1, 2))
    was_leader = host.condition in (Condition.DEPOSED, Condition.SUCCEEDED)
    return RaftLog(
        EntryId(1 if was_leader else 2, 10 + len(host.stored) if host.history else 50),
        uncommitted=int(was_leader or host.condition is Condition.UNMARKED),
        has_its_end=host.condition in (Condition.DAMAGED, Condition.UNREADABLE),
    )


@cache
def _hash(history: History, revision: int) -> DataHash:
    reached = history[: revision - 1]
    return DataHash(len(reached) + 1, -1, key_hash(repr(reached).encode()))


def _own_source(world: World, host: Host) -> Source:
    has_backups = world.backup not in _NO_BACKUPS and host is world.answering[0]
    source = Source(
        host=host.name,
        name=f"the data of {host.name}",
        options=SourceOptions("/var/lib/etcd"),
        state=KnownState(fingerprint=fingerprint(host.stored)),
        log=_log(world, host),
        is_own=True,
        is_complete=True,
        is_accepted=has_backups and host.history[-1:] == (DELETION,),
    )
    if host.condition is Condition.UNREADABLE and world.backup is Backup.LOCKED:
        return Source(host=host.name, name="a backup plus the WAL", problem=_NEEDS_KEY, log=source.log, is_locked=True)
    if host.condition is Condition.SALVAGED:
        estimated = fingerprint(tuple(sorted(host.keys, reverse=True)))
        return replace(source, state=KnownState(fingerprint=estimated, is_partial=True), is_complete=False)
    if host.condition is Condition.COMPACTED:
        compacted = replace(source.fingerprint, records=RecordIndex(), compact_revision=source.fingerprint.revision)
        return replace(source, state=KnownState(fingerprint=compacted))
    return source


def _other_sources(world: World) -> list[Source]:
    """Return the recovery sources other than the members' current data. On a host without backups, these include etcd's
    own data as of the revision before a mass deletion, if there was one.
    """
    first = world.answering[0]
    drained = (host for host in world.answering if host.history[-1:] == (DELETION,))
    sources = [
        Source(
            host=host.name,
            name="before the deletion",
            options=SourceOptions("/var/lib/etcd", at="5"),
            state=KnownState(fingerprint=fingerprint(host.history[:-1]), is_before_loss=True),
        )
        for host in drained
        if world.backup in _NO_BACKUPS or host is not first
    ]
    backup = Source(
        host=first.name,
        name="the backup",
        options=SourceOptions("near"),
        state=KnownState(fingerprint=fingerprint(OLD), is_backup=True),
        is_released=world.store is Store.DRAINED,
    )
    locked = replace(backup, is_locked=True, problem=_NEEDS_KEY)
    return (
        sources
        + {
            Backup.NONE: [],
            Backup.READABLE: [backup],
            Backup.LOCKED: [locked],
            Backup.HELD: [replace(locked, state=None, is_held=world.has_lost_backup)],
            Backup.ARCHIVE: [backup, replace(locked, name="the archive", state=None, is_archive=True)],
            Backup.SET_ASIDE: [replace(backup, state=KnownState(fingerprint=fingerprint(OLD)), is_set_aside=True)],
            Backup.SALVAGE: [
                replace(backup, state=KnownState(fingerprint=fingerprint(OLD), is_partial=True), is_set_aside=True)
            ],
        }[world.backup]
    )
