"""Discovers the cluster that this host belonged to before the recovery: its other members, their IDs and which of them
are still running.

A recovery bootstraps a single-member cluster on this host and discards the other members' data. Each of the other
members must therefore either join the new cluster or be stopped permanently. The information comes from this host's
manifest, database and WAL, from the recovery source and from the running members.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from backstay.cluster.start_timeouts import lasts
from backstay.errors import BackstayError, FormatError
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.etcd.health import serves_reads
from backstay.formats import membership
from backstay.formats.membership import Member
from backstay.formats.wal import Metadata
from backstay.host.control_plane import is_locked
from backstay.host.discovery import Installation
from backstay.recover.bootstrap.survivors import NO_LOG, Survivor, end_of_log, wal_directory_of
from backstay.recover.host.facts import HostFacts
from backstay.recover.peers import accepts, ask_members, with_short_deadline
from backstay.runtime.clock import Clock
from backstay.snapshot.log_members import members_in_log
from backstay.snapshot.members import members_of, removed_members_of
from backstay.snapshot.opened import open_file
from backstay.snapshot.restore import Fence
from backstay.snapshot.restore.members import DEFAULT_NAME, DEFAULT_PEER_URLS, DEFAULT_TOKEN
from backstay.text.values import ClusterId, MemberId
from backstay.verdict.membership import name_of
from backstay.verdict.state import FIRST_REVISION, MemberState, Status

_AT_ONCE_SECONDS = 0.3

FENCED_SINCE = (3, 5, 14)
"""The first etcd release that ignores Raft messages addressed to another member. In older releases, a removed member
can increase the new cluster's term.
"""


@dataclass(frozen=True, slots=True)
class OldCluster:
    """The cluster's membership before the recovery. `own` is this host's member, and `others` are the remaining
    members. If a member is known only from a manifest, its ID is 0.

    `was_emptied` is true if this host lost the old cluster's data and then started a separate, new cluster.
    """

    own: Member
    others: tuple[Member, ...]
    fence: Fence | None
    was_emptied: bool = False
    log_owner: Metadata = NO_LOG.owner
    """The member ID and cluster ID recorded in this host's WAL."""
    unlisted: tuple[Member, ...] = ()
    """Hosts that are waiting to join this host but are not known to be cluster members. They are not counted when
    deciding whether enough hosts have agreed that this host may start the new cluster.
    """

    @property
    def joining(self) -> tuple[Member, ...]:
        """The hosts that need to join the new cluster."""
        return (*self.others, *self.unlisted)

    def names_at(self, urls: Collection[str]) -> set[str]:
        """Return the names of the other members that have one of the given peer URLs."""
        return {name_of(member) for member in self.others if not set(member.peer_urls).isdisjoint(urls)}


@dataclass(frozen=True, slots=True)
class PresentStore:
    """The member list and revision of this host's etcd. The fields are empty if they cannot be read."""

    members: tuple[Member, ...] = ()
    revision: int = 0
    removed: frozenset[MemberId] = frozenset()
    """The IDs of removed members, which are available only when reading the database file directly."""

    @property
    def ids(self) -> dict[str, MemberId]:
        """The member IDs, keyed by member name."""
        return {member.name: member.id for member in self.members if member.name}


def find_old_cluster(
    facts: HostFacts,
    source_members: Sequence[Member],
    seen: Sequence[Survivor],
    clock: Clock,
    source_revision: int = 0,
    *,
    is_new: bool = False,
) -> OldCluster:
    """Determine the old cluster's membership from the available information. This function is read-only and does not
    raise errors.

    Set `is_new` if this host's data is already known to be a new, empty cluster, regardless of its revision.
    """
    etcd = facts.etcd
    store = present_store(etcd, facts.data_directory, clock)
    present, was_emptied = store.members, _was_emptied(store, source_members, source_revision, is_new=is_new)
    # Also read the members from disk, because a member may have joined after the recovery source was saved.
    logged = _several(members_on_disk(etcd)) if not present else ()
    known = known_members(etcd, () if was_emptied else present, (*_several(source_members), *logged))
    log = end_of_log(wal_directory_of(facts)).owner
    own = own_member(etcd, known)
    own = replace(own, id=log.node_id or own.id)  # etcd reads its member ID from the WAL.
    elsewhere = [
        member for member in known if member.name != own.name and not set(member.peer_urls) & set(own.peer_urls)
    ]
    others = tuple(sorted(elsewhere, key=name_of))
    ids = {member.id for member in (*present, *source_members)} | {
        log.node_id,
        *(survivor.log.owner.node_id for survivor in seen),
    }
    clusters = [log.cluster_id, *(survivor.log.owner.cluster_id for survivor in seen), _usual_cluster_id(known)]
    # If this host lost its data and etcd created a new cluster, the local WAL has the new cluster's ID instead of the
    # old one's. Use that ID only as a last resort.
    if was_emptied:
        clusters = [*clusters[1:], clusters[0]]
    cluster_id = next((candidate for candidate in clusters if candidate), None)
    is_fenced = bool(others) and cluster_id is not None and ignores_strangers(etcd.version)
    fence = Fence(ClusterId(cluster_id or 0), tuple(sorted(ids - {0}))) if is_fenced else None
    return OldCluster(own=own, others=others, fence=fence, was_emptied=was_emptied, log_owner=log)


def with_remembered(
    old: OldCluster,
    remembered: Sequence[Member],
    former: Collection[str],
    seen: Sequence[Survivor],
    etcd: Installation,
    clock: Clock,
) -> OldCluster:
    """Return the old cluster's membership, extended with members that only other backups list (`remembered`).

    A member that joined after the recovery source was saved is not listed in that source. Once this host's disk has
    been wiped, other backups may be the only record of it. Such a member is added if either of the following is true:

    * It is running and still belongs to the cluster.
    * The operator reported it with `--seen`, and no other members are known.
    """
    listed = (old.own, *old.others)
    forgotten = [member for member in _once_each([*listed, *remembered]) if member not in listed]
    running = who_runs(forgotten, etcd, clock)
    is_alone = old.was_emptied or not old.others
    present = set(map(name_of, remembered)).difference(former)
    names = {
        one.name
        for one in running
        if still_belongs(list(map(name_of, one.lists)), old.own.name, present, is_alone=is_alone)
    }
    if not old.others:
        names |= {line.name for line in seen}
    others = [*old.others, *(member for member in forgotten if member.name in names)]
    is_missed = any(old.own.name in map(name_of, one.lists) for one in running)
    waiting = {line.name for line in seen if line.stands_by and line.founder in ("", old.own.name)}
    waiting -= set(map(name_of, (old.own, *others)))
    by_name = {member.name: member for member in forgotten}
    return replace(
        old,
        others=tuple(sorted(others, key=name_of)),
        unlisted=tuple(by_name.get(name, Member(MemberId(0), (), name)) for name in sorted(waiting)),
        was_emptied=old.was_emptied or is_missed,
    )


def still_belongs(lists: Collection[str], own: str, present: Collection[str], *, is_alone: bool) -> bool:
    """Check whether a running member that is known only from a backup still belongs to this host's cluster. `lists` is
    the member list that it reports, and `own` is the name of this host's member.

    Normally, the member belongs to the cluster if its list includes this host.

    After all disks have been wiped, however, the hosts may have formed several separate clusters. If this host is alone
    in its cluster, it is therefore enough that the list contains only current members of the original cluster
    (`present`). Former members do not count, because their hosts may have been repurposed.
    """
    return own in lists or (is_alone and bool(lists) and set(lists) <= set(present))


def ignores_strangers(version: str) -> bool:
    """Check whether this etcd version ignores Raft messages addressed to other members (see `FENCED_SINCE`). An unknown
    version is treated as too old.
    """
    numbers = tuple(int(part) for part in version.split(".")[:3] if part.isdigit())
    return numbers >= FENCED_SINCE


def answers_at_once(etcd: Installation, clock: Clock) -> bool:
    """Check whether etcd serves a read within a very short timeout. A False result does not mean that etcd is down."""
    options = ConnectionOptions.of([etcd.endpoint], etcd.credentials)
    short_timeouts = replace(options, dial_timeout_seconds=_AT_ONCE_SECONDS, command_timeout_seconds=_AT_ONCE_SECONDS)
    return serves_reads(short_timeouts, clock=clock) is True


def who_runs(members: Sequence[Member], etcd: Installation, clock: Clock) -> tuple[MemberState, ...]:
    """Return the members that accept connections on their client or peer port. Without quorum, etcd opens only the peer port."""
    return tuple(member for member in ask_members(members, etcd, clock) if member.status is not Status.SILENT)


def first_answering(urls: Sequence[str], clock: Clock) -> str:
    """Return the first URL at which a process is consistently listening, or an empty string if there is none. An etcd
    that starts and then crashes is ignored.
    """
    if not urls:
        return ""
    with ThreadPoolExecutor(len(urls), thread_name_prefix="backstay-addresses") as pool:
        listening = [url for url, listens in zip(urls, pool.map(accepts, urls), strict=True) if listens]
        lasting = pool.map(lambda url: lasts(lambda: accepts(url), clock), listening)
        return next((url for url, is_lasting in zip(listening, lasting, strict=True) if is_lasting), "")


def present_store(etcd: Installation, data_directory: Path, clock: Clock) -> PresentStore:
    """Return the members and revision that this host's etcd reports, or those in its database file if it does not
    respond.

    The result is empty if an unresponsive etcd is running on a new database.
    """
    if not is_locked(data_directory / "member" / "snap" / "db"):
        return stored(data_directory)
    try:
        with Client(with_short_deadline([etcd.endpoint], etcd.credentials), clock=clock) as client:
            listed = client.cluster.members(linearizable=False).members
            revision = client.maintenance.status().header.revision
    except BackstayError:
        store = stored(data_directory)
        return store if store.revision > FIRST_REVISION else PresentStore()
    members = [
        Member(member.member_id, member.peer_urls, member.name, member.client_urls, member.is_learner)
        for member in listed
    ]
    return PresentStore(tuple(members), revision)


def members_on_disk(etcd: Installation) -> tuple[Member, ...]:
    """Return the members recorded in etcd's database, falling back to its WAL if the database cannot be read."""
    assert etcd.data_dir is not None
    member = etcd.data_dir / "member"
    return stored(etcd.data_dir).members or members_in_log(member, etcd.wal_dir or member / "wal")


def stored(data_directory: Path) -> PresentStore:
    """Read the members and revision from the database in a data directory. This works even while etcd is running."""
    return stored_in(data_directory / "member" / "snap" / "db")


def stored_in(database: Path) -> PresentStore:
    """Read the members and revision from a database file. The result is empty if the file cannot be read."""
    try:
        with open_file(database) as store:
            found = PresentStore(members_of(store), store.revision)
            with suppress(FormatError):
                found = replace(found, removed=removed_members_of(store))
            return found
    except BackstayError:
        return PresentStore()


def _was_emptied(store: PresentStore, source_members: Sequence[Member], source_revision: int, *, is_new: bool) -> bool:
    """Check whether this host created a new cluster of its own after the recovery source was saved.

    The first kubeadm control-plane host creates a new cluster if it starts with an empty disk. This can be recognised
    because the source lists a member with this host's peer URL, but the host's database has a lower revision than the
    source.
    """
    if len(store.members) != 1 or (store.revision >= source_revision and not is_new):
        return False
    own = set(store.members[0].peer_urls)
    return any(own & set(member.peer_urls) for member in source_members)


def _named_members(etcd: Installation) -> Iterator[Member]:
    """Return the members listed in `--initial-cluster`."""
    urls: dict[str, list[str]] = {}
    for part in etcd.flags.get("initial-cluster", "").split(","):
        name, equals, url = part.strip().partition("=")
        if equals:
            urls.setdefault(name, []).append(url)
    return (Member(MemberId(0), tuple(sorted(peer_urls)), name) for name, peer_urls in urls.items())


def known_members(
    etcd: Installation, present: Sequence[Member], source_members: Sequence[Member] = ()
) -> tuple[Member, ...]:
    """Return the cluster's members, including this host's.

    The current member list (`present`) is used if it is available. Otherwise, the members are taken from the recovery
    source (`source_members`) and etcd's manifest.

    A current or backed-up member list with a single entry is assumed to describe only this host, so it adds no members.
    """
    return _several(present) if present else _once_each([*_several(source_members), *_named_members(etcd)])


def _several(members: Sequence[Member]) -> tuple[Member, ...]:
    """Return `members`, or an empty tuple if there is only one. A sole member is assumed to be this host's, regardless
    of its name.
    """
    return tuple(members) if len(members) > 1 else ()


def _once_each(members: Iterable[Member]) -> tuple[Member, ...]:
    """Remove members with a duplicate name or peer URL, keeping the first occurrence."""
    kept: list[Member] = []
    for member in members:
        if not any(name_of(other) == name_of(member) or set(other.peer_urls) & set(member.peer_urls) for other in kept):
            kept.append(member)
    return tuple(kept)


def own_member(etcd: Installation, known: Sequence[Member]) -> Member:
    """Return this host's member. Its name and peer URLs come from etcd's flags; if no peer URLs are set there, they are
    taken from `known`.
    """
    name = etcd.name or DEFAULT_NAME
    was = next((member for member in known if member.name == name), None)
    advertised = etcd.flags.get("initial-advertise-peer-urls", "")
    urls = tuple(url.strip() for url in advertised.split(",") if url.strip())
    if was is not None:
        return replace(was, peer_urls=urls) if urls else was
    return Member(MemberId(0), urls or (DEFAULT_PEER_URLS,), name)


def _usual_cluster_id(members: Sequence[Member]) -> ClusterId | None:
    """Guess the cluster ID by assuming that the cluster was bootstrapped with the default token, as kubeadm does. A
    wrong guess is harmless.
    """
    founders = [member.id for member in members if member.id == membership.member_id(member.peer_urls, DEFAULT_TOKEN)]
    return membership.cluster_id(founders) if founders else None
