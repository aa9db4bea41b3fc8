"""A small model of a cluster, with the truth about it, and what each observer sees of it.

A history is a sequence of writes. Each write creates one key, except `DELETION`, which deletes all.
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
    """It runs, and serves if a majority runs."""
    STOPPED = auto()
    DAMAGED = auto()
    """Its database is damaged, and its log has all data."""
    EMPTIED = auto()
    STALE = auto()
    AHEAD = auto()
    """It is stopped, and has a write that the others have lost."""
    DIVERGED = auto()
    """It runs, and has other bytes in one value."""
    ALONE = auto()
    """Somebody has restored an old snapshot on it, with etcdutl's defaults."""
    SILENT = auto()
    BLOCKED = auto()
    """It cannot connect, for example because its certificate has expired."""

    # The rarer ones, of which a world has only one kind
    CUT_OFF = auto()
    """It runs with sound data, and a firewall rejects its connections."""
    ISOLATED = auto()
    """The same, but backstay's own connections work, as those of a Job do beside a pod."""
    HALF_CUT = auto()
    """It serves, but cannot reach another follower."""
    NEVER_RAN = auto()
    LEARNER = auto()
    UNMARKED = auto()
    """Like `AHEAD`, but it has crashed before its log marked that write as committed."""
    DEPOSED = auto()
    """It was a leader without a majority. Its last entry was never acknowledged, and a later leader has replaced it."""
    SUCCEEDED = auto()
    """It was the leader, and has crashed before it marked its last write as committed. The next leader has kept that write."""
    FOUNDED_ALONE = auto()
    """It was emptied, and has begun a cluster of its own under its old ids, as the first host of kubeadm does."""
    RECOVERING = auto()
    JOINING = auto()
    ALARMED = auto()
    STRANGER = auto()
    """A mistyped host, whose stopped member belongs to another cluster."""
    SALVAGED = auto()
    """Its database is damaged, and its log lacks the beginning. A salvage has estimated the revisions."""
    UNREADABLE = auto()
    """Like `SALVAGED`, but only the backup could complete its log."""
    COMPACTED = auto()
    """It is stopped, and has compacted all records that it shares with the others."""


COMMON = tuple(Condition)[: tuple(Condition).index(Condition.CUT_OFF)]
RARE = tuple(condition for condition in Condition if condition not in COMMON)
CONNECTED = (Condition.SERVING, Condition.DIVERGED, Condition.HALF_CUT, Condition.ALARMED)
"""These members serve if they are a majority."""
BEHIND_A_FIREWALL = (Condition.CUT_OFF, Condition.ISOLATED, Condition.HALF_CUT)
WITHOUT_DATA = (Condition.EMPTIED, Condition.NEVER_RAN)
WITHOUT_DATABASE = (Condition.DAMAGED, Condition.SALVAGED, Condition.UNREADABLE)


class Store(Enum):
    """The history of the members that run."""

    FILLED = auto()
    DRAINED = auto()
    """A queue whose jobs are done. A person has accepted that."""
    EMPTIED = auto()
    """The disks were emptied, and the members have begun again under their old ids."""


class Backup(Enum):
    NONE = auto()
    READABLE = auto()
    LOCKED = auto()

    # The rarer ones
    HELD = auto()
    """It is held because of a loss of data, if there was one. It needs a key, and no host remembers its fingerprint."""
    ARCHIVE = auto()
    """It needs a key too."""
    SET_ASIDE = auto()
    """No backup, but the directory from before an earlier recovery."""
    SALVAGE = auto()
    """The same, but damaged."""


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
        """The writes in its files. `history` has only the acknowledged ones."""
        return (*self.history, "x") if self.condition is Condition.DEPOSED else self.history

    @property
    def is_voter(self) -> bool:
        return self.condition is not Condition.LEARNER

    @property
    def keys(self) -> frozenset[str]:
        return keys_of(self.history)


@dataclass(frozen=True)
class World:
    """The backup lies on the first host that answers, and has the history `OLD`."""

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
        """The members of the original cluster, if they serve."""
        running = [host for host in self.hosts if host.condition in CONNECTED]
        return running if 2 * len(running) > len(self.voters) else []

    @property
    def voters(self) -> list[Host]:
        return [host for host in self.hosts if host.is_voter]

    @property
    def has_lost_backup(self) -> bool:
        """Whether the backup shows that the members have lost their data."""
        return self.store is Store.EMPTIED and self.backup is not Backup.NONE

    def serves(self, host: Host) -> bool:
        return host.condition in (Condition.ALONE, Condition.FOUNDED_ALONE) or host in self.majority

    def runs(self, host: Host) -> bool:
        """Whether `host` runs a member of the original cluster, with or without a leader."""
        return host.condition in (*CONNECTED, *BEHIND_A_FIREWALL, Condition.LEARNER)

    def host_named(self, name: str) -> Host:
        return next(host for host in self.hosts if host.name == name)

    def changed(self, names: Collection[str], condition: Condition) -> World:
        """The world in which these hosts have another condition, and the same data."""
        hosts = (replace(host, condition=condition) if host.name in names else host for host in self.hosts)
        return replace(self, hosts=tuple(hosts))

    def reconnected(self) -> World:
        """The world without its firewall."""
        return self.changed(
            [host.name for host in self.hosts if host.condition in BEHIND_A_FIREWALL], Condition.SERVING
        )

    def after(self, history: History, replaced: Collection[str], removed: Collection[str]) -> World:
        """The world after a recovery: the `replaced` hosts serve `history`, and the `removed` ones have left the cluster.

        Any other host stays as it is. A recovery ends with a backup.
        """
        hosts = (
            Host(host.number, Condition.SERVING, history) if host.name in replaced else host for host in self.hosts
        )
        return World(tuple(host for host in hosts if host.name not in removed), Store.FILLED, Backup.NONE)


def keys_of(history: History) -> frozenset[str]:
    last = max((at for at, write in enumerate(history) if write == DELETION), default=-1)
    return frozenset(history[last + 1 :])


def seen_by_hosts(world: World, *, reads_sources: bool = True, has_hashes: bool = True) -> ClusterState:
    """`recover --hosts` and `--statefulset`; without `reads_sources`, the same options of `doctor`."""
    revision = max((len(host.history) + 1 for host in world.majority), default=0) if has_hashes else 0
    members = tuple(_member(world, host, revision, is_examined=host in world.answering) for host in world.hosts)
    if not reads_sources:
        keeper = world.answering[0].name if world.has_lost_backup and world.backup not in _NO_BACKUPS else ""
        told = (replace(one, open_break="its backup") if one.serves and one.name == keeper else one for one in members)
        return ClusterState(members=tuple(told))
    sources = [_own_source(world, host) for host in world.answering if host.condition not in WITHOUT_DATA]
    return ClusterState(members=members, sources=(*sources, *_other_sources(world)), has_all_sources=True)


def seen_from(world: World, here: Host, *, has_lists: bool = True) -> ClusterState:
    """`doctor` and `recover` on one host. They read the keys of a member that serves, but no values.

    If etcd requires a password, the other members may not even list their members.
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
    """As `seen_from`, with two more facts: a member without a leader tells its status, and an emptied one shows a break."""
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
    """All hosts that answer stand by, and `founder` has their lines. The source is its own data."""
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
    """A monitor makes the new log of an emptied cluster longer than the old ones."""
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
    """A host without backups finds the state before the deletion in etcd's history."""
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
