"""A small model of a cluster, with the truth about it, and what each observer sees of it.

A history is a sequence of writes. Each write creates one key, except `DELETION`, which deletes all.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import cache

from backstay.formats.membership import Member
from backstay.history.fingerprint import Fingerprint, KeyTable, key_hash
from backstay.history.heads import KnownState
from backstay.repository.points.source import RecordIndex
from backstay.snapshot.restore.members import DEFAULT_PEER_URLS
from backstay.verdict.source_options import SourceOptions
from backstay.verdict.state import ClusterState, Data, DataHash, EntryId, MemberState, RaftLog, Source, Status

History = tuple[str, ...]

DELETION = "deletion"
OLD: History = ("a", "b")
FULL: History = (*OLD, "c", "d")
_DEFAULT_ID, _CLUSTER, _DEFAULT_CLUSTER = 99, 7, 8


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


@dataclass(frozen=True)
class Host:
    number: int
    condition: Condition
    history: History

    @property
    def name(self) -> str:
        return f"cp{self.number}"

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
            Condition.STALE: OLD,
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
        running = [host for host in self.hosts if host.condition in (Condition.SERVING, Condition.DIVERGED)]
        return running if 2 * len(running) > len(self.hosts) else []

    @property
    def has_lost_backup(self) -> bool:
        """Whether the backup shows that the members have lost their data."""
        return self.store is Store.EMPTIED and self.backup is not Backup.NONE

    def serves(self, host: Host) -> bool:
        return host.condition is Condition.ALONE or host in self.majority

    def host_named(self, name: str) -> Host:
        return next(host for host in self.hosts if host.name == name)

    def after(self, history: History, names: set[str]) -> World:
        """The world in which these hosts serve `history`, and the others are gone. A recovery ends with a backup."""
        hosts = (Host(host.number, Condition.SERVING, history) for host in self.hosts if host.name in names)
        return World(tuple(hosts), Store.FILLED, Backup.NONE)


def keys_of(history: History) -> frozenset[str]:
    last = max((at for at, write in enumerate(history) if write == DELETION), default=-1)
    return frozenset(history[last + 1 :])


def seen_by_hosts(world: World, *, reads_sources: bool = True) -> ClusterState:
    """`recover --hosts` and `--statefulset`; without `reads_sources`, the same options of `doctor`."""
    revision = max((len(host.history) + 1 for host in world.majority), default=0)
    members = tuple(_member(world, host, revision, is_examined=host in world.answering) for host in world.hosts)
    if not reads_sources:
        return ClusterState(members=members)
    sources = [_own_source(world, host) for host in world.answering if host.condition is not Condition.EMPTIED]
    return ClusterState(members=members, sources=(*sources, *_other_sources(world)), has_all_sources=True)


def seen_from(world: World, here: Host) -> ClusterState:
    """`doctor` and `recover` on one host. They read the keys of a member that serves, but no values."""
    revision = len(here.history) + 1
    members = [_member(world, host, revision, is_examined=host is here) for host in world.hosts]
    members.sort(key=lambda member: not member.is_examined)
    served = (host for host in world.hosts if world.serves(host))
    sources = [Source.of_member(host.name, replace(fingerprint(host.history), records=None)) for host in served]
    if not world.serves(here) and here.condition is not Condition.EMPTIED:
        sources.append(Source.of_member(here.name, fingerprint(here.history)))
        members[0] = replace(members[0], hash=_hash(here.history, revision) if here.history else None)
    return ClusterState(members=tuple(members), sources=tuple(sources))


def seen_with_votes(world: World, founder: Host) -> tuple[ClusterState, Source]:
    """All hosts that answer stand by, and `founder` has their lines. The source is its own data."""
    lines = (_member(world, host, 0, is_examined=host in world.answering) for host in world.hosts)
    members = tuple(
        replace(line, status=Status.STOPPED, obstacle="", lists=(), hash=None) if line.is_examined else line
        for line in lines
    )
    whole = [host for host in world.answering if host.condition is not Condition.DAMAGED and host.history]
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
    runs = condition in (Condition.SERVING, Condition.DIVERGED)
    status = Status.SERVES if serves else Status.RUNS if runs else Status.STOPPED if is_examined else Status.SILENT
    member = MemberState(
        host=host.name, name=host.name, status=status, id=host.number, peer_urls=(f"http://{host.name}:2380",)
    )
    if not (serves or is_examined):
        return member
    if condition is Condition.EMPTIED:
        return replace(member, is_examined=True, id=0, data=Data.NONE)
    member = replace(
        member,
        is_examined=is_examined,
        cluster_id=_CLUSTER,
        lists=_list(world),
        data=Data.DAMAGED if condition is Condition.DAMAGED else Data.WHOLE,
        revision=0 if condition is Condition.DAMAGED else len(host.history) + 1,
        log=_log(world, host),
        hash=_hash(host.history, revision) if serves and revision else None,
        obstacle="certificate-expired" if condition is Condition.BLOCKED else "",
    )
    if condition is Condition.ALONE:
        itself = Member(_DEFAULT_ID, (DEFAULT_PEER_URLS,), host.name)
        return replace(member, id=_DEFAULT_ID, cluster_id=_DEFAULT_CLUSTER, lists=(itself,), hash=None)
    return member


@cache
def _list(world: World) -> tuple[Member, ...]:
    return tuple(Member(host.number, (f"http://{host.name}:2380",), host.name) for host in world.hosts)


def _log(world: World, host: Host) -> RaftLog:
    """A monitor makes the new log of an emptied cluster longer than the old ones."""
    if host.condition is Condition.ALONE:
        return RaftLog(EntryId(1, 2))
    return RaftLog(
        EntryId(2, 10 + len(host.history) if host.history else 50), has_its_end=host.condition is Condition.DAMAGED
    )


@cache
def _hash(history: History, revision: int) -> DataHash:
    reached = history[: revision - 1]
    return DataHash(len(reached) + 1, -1, key_hash(repr(reached).encode()))


def _own_source(world: World, host: Host) -> Source:
    has_backups = world.backup is not Backup.NONE and host is world.answering[0]
    return Source(
        host=host.name,
        name=f"the data of {host.name}",
        options=SourceOptions("/var/lib/etcd"),
        state=KnownState(fingerprint=fingerprint(host.history)),
        log=_log(world, host),
        is_own=True,
        is_complete=True,
        is_accepted=has_backups and host.history[-1:] == (DELETION,),
    )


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
        if world.backup is Backup.NONE or host is not first
    ]
    if world.backup is not Backup.NONE:
        backup = Source(
            host=first.name,
            name="the backup",
            options=SourceOptions("near"),
            state=KnownState(fingerprint=fingerprint(OLD), is_backup=True),
            is_locked=world.backup is Backup.LOCKED,
            problem="it needs a key" if world.backup is Backup.LOCKED else "",
            is_released=world.store is Store.DRAINED,
        )
        sources.append(backup)
    return sources
