"""Determines the state of the cluster from one host by inspecting the local member and probing the ports of the other
members.

The functions are read-only and tolerate failed reads. They do not read backups, so they need neither a private key nor
access to a repository.
"""

import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from backstay.cluster.port_probe import Reach, try_ports
from backstay.cluster.start_timeouts import lasts
from backstay.errors import BackstayError
from backstay.etcd.client import Client
from backstay.formats.membership import Member
from backstay.history.fingerprint import Fingerprint, KeyTable, before_unused_bump, fingerprint_of
from backstay.history.last_backups import LastBackup
from backstay.history.relation import may_continue
from backstay.host.control_plane import is_locked
from backstay.host.discovery import Installation
from backstay.recover.bootstrap.old_cluster import known_members, members_on_disk, own_member, still_belongs
from backstay.recover.bootstrap.survivors import end_of_log, read_raft_log, uncommitted_entries
from backstay.recover.peers import accepts, ask_client_port, ask_members, hash_at, with_short_deadline
from backstay.recover.sources.candidate import MemberFiles, unpacking_for
from backstay.runtime.clock import Clock
from backstay.snapshot import restore as snapshot_restore
from backstay.snapshot.hash import hash_kv_of
from backstay.snapshot.opened import OpenedStore, Unpacking, open_file
from backstay.sources import Selection
from backstay.sources.live import LiveSource
from backstay.telemetry import SilentProgress
from backstay.text.values import Revision
from backstay.verdict.membership import name_of, serving_clusters
from backstay.verdict.state import (
    FIRST_REVISION,
    HERE,
    BlockedLink,
    ClusterState,
    DataHash,
    MemberState,
    RaftLog,
    Source,
    Status,
    at_revision,
)
from backstay.verdict.writes import is_tail_overruled


def observe_cluster(
    etcd: Installation, clock: Clock, remembered: Sequence[Member] = (), last_backups: Sequence[LastBackup] = ()
) -> ClusterState:
    """Return the state of the cluster that `etcd` belongs to.

    After the local disk has been wiped, the member list saved with the backups (`remembered`) may be the only way to
    find the other members.
    """
    files = files_of_member(etcd)
    own = ask_own_member(etcd, files, clock)
    if own.status is Status.RUNS and lasts(lambda: is_locked(files.database), clock):
        own = ask_own_member(etcd, files, clock)  # The member may still have been starting.
        own = replace(own, keeps_running=own.status is Status.RUNS)
    listed = own.lists if own.serves else known_members(etcd, own.lists)
    others = list(ask_members(_elsewhere(listed, own), etcd, clock))
    if len(own.lists) <= 1:
        forgotten = ask_members(_elsewhere(remembered, own, *others), etcd, clock)
        present, is_alone = list(map(name_of, remembered)), own.serves
        others += (
            member
            for member in forgotten
            if still_belongs(list(map(name_of, member.lists)), own.name, present, is_alone=is_alone)
        )
    if own.keeps_running:
        own = replace(own, blocked_links=tuple(blocked_links_to(others, etcd)))
    return with_data((own, *others), etcd, clock, last_backups)


def files_of_member(etcd: Installation) -> MemberFiles:
    """Return the file locations of an etcd installation, which must have a data directory."""
    assert etcd.data_dir is not None
    return MemberFiles.of(etcd.data_dir.resolve(), etcd.wal_dir)


def ask_own_member(etcd: Installation, files: MemberFiles, clock: Clock) -> MemberState:
    """Return the state of the local member by querying it if it is accepting requests, or by reading its files otherwise."""
    member = read_own_member(etcd, files)
    is_open = member.status is Status.RUNS and accepts(etcd.endpoint)
    answer = ask_client_port(member, etcd.credentials, clock) if is_open else None
    return answer if answer is not None and answer.serves else member


def read_own_member(etcd: Installation, files: MemberFiles) -> MemberState:
    """Return the state of the local member from the end of its WAL and the member list on disk, without contacting etcd."""
    log, members = end_of_log(files.log), members_on_disk(etcd)
    return MemberState(
        host=HERE,
        name=etcd.name,
        status=Status.RUNS if is_locked(files.database) else Status.STOPPED,
        is_examined=True,
        url=etcd.endpoint,
        peer_urls=own_member(etcd, members).peer_urls,
        id=log.owner.node_id,
        cluster_id=log.owner.cluster_id,
        lists=members,
        log=RaftLog(log.last, uncommitted_entries(files)),
    )


def with_data(
    members: Sequence[MemberState], etcd: Installation, clock: Clock, last_backups: Sequence[LastBackup] = ()
) -> ClusterState:
    """Build the cluster state from `members`, which starts with the local member. `last_backups` are this host's latest
    backups.

    If other members are running as a separate cluster without the local member, read the data on both sides so that it
    can be compared.
    """
    own, clusters = members[0], serving_clusters(members)
    apart = [cluster[0] for cluster in clusters if own not in cluster]
    if not apart:
        return ClusterState(members=tuple(members))
    found: dict[str, tuple[MemberState, Fingerprint | None]] = {}
    found[own.host] = _read_serving(own, etcd, clock) if own.serves else _read_stopped(own, apart, etcd, clock)
    saved = [state for backup in last_backups if not (state := backup.fingerprint()).is_empty]
    own_hash = found[own.host][0].hash
    for other in apart:
        other, served = _read_serving(other, etcd, clock)
        is_restored = 0 < other.log.last.index < other.revision  # An operator deliberately restored this data.
        if served and not is_restored and not all(may_continue(served, backup) for backup in saved):
            other = replace(other, open_break="its revision history does not continue from this host's last backup")
        hashed = hash_at(own_hash.revision, other, etcd, clock) if own_hash is not None else None
        found[other.host] = replace(other, hash=hashed), served
    return ClusterState(
        members=tuple(found[member.host][0] if member.host in found else member for member in members),
        sources=tuple(Source.of_member(host, data) for host, (_, data) in found.items() if data is not None),
    )


def with_hashes(state: ClusterState, etcd: Installation, clock: Clock) -> ClusterState:
    """Add a hash of each healthy member's data to `state`. All members hash the highest revision that any of them has
    reported.

    Hashes are added only if the healthy members form a single cluster that includes the local member and at least one
    other.
    """
    clusters = serving_clusters(state.members)
    if len(clusters) != 1 or len(serving := clusters[0]) < 2 or not state.members[0].serves:
        return state
    if not (revision := max(member.revision for member in serving)):
        return state
    hashed = (replace(one, hash=hash_at(revision, one, etcd, clock)) if one.serves else one for one in state.members)
    return replace(state, members=tuple(hashed))


def served_keys(url: str, revision: int, etcd: Installation) -> KeyTable | None:
    """Return the keys of the member at `url` at `revision`, or None if they cannot be read, for example without etcd's
    password. Values are not fetched because that would slow down the member.
    """
    with suppress(BackstayError), LiveSource(Client(with_short_deadline([url], etcd.credentials))) as live:
        return KeyTable.of(live.keys(Selection(), Revision(revision), sizes=False))
    return None


def blocked_links_to(others: Sequence[MemberState], etcd: Installation) -> Iterator[BlockedLink]:
    """Yield a blocked link for each member in `others` that responds on its client port but cannot be reached on its
    peer port. The check is skipped unless etcd uses the host network.
    """
    running = [member for member in others if member.is_running and member.peer_urls and etcd.uses_host_network]
    attempts = try_ports([url for member in running for url in member.peer_urls], resolves_like_etcd=True)
    for member in running:
        if all(url in attempts and attempts[url].reach is not Reach.ACCEPTED for url in member.peer_urls):
            yield BlockedLink(member.host, member.peer_urls[0], attempts[member.peer_urls[0]].why)


def _elsewhere(members: Sequence[Member], *known: MemberState) -> list[Member]:
    """Return the members that are not in `known`. Learners that have never started are skipped because they have
    neither data nor a vote.
    """
    started = (member for member in members if not member.is_unstarted_learner)
    return [member for member in started if not any(_is_same(member, other) for other in known)]


def _is_same(entry: Member, member: MemberState) -> bool:
    is_itself = member.serves and entry.id == member.id
    return is_itself or entry.name == member.name or not set(entry.peer_urls).isdisjoint(member.peer_urls)


def _read_serving(member: MemberState, etcd: Installation, clock: Clock) -> tuple[MemberState, Fingerprint | None]:
    """Query a healthy member again, and return its current state and a summary of its data (a fingerprint).

    A healthy member may still be receiving writes, so it must be read after the unhealthy members. Its earlier response
    therefore cannot be reused.
    """
    now = ask_client_port(member, etcd.credentials, clock) if member.url else None
    if now is None or not now.serves or not now.revision:
        return replace(member, log=RaftLog(), hash=None), None
    now = replace(now, hash=None)
    if now.revision == FIRST_REVISION:
        return now, at_revision(now.revision)
    keys = served_keys(now.url, now.revision, etcd)
    return now, Fingerprint(revision=now.revision, raft_index=now.log.last.index, keys=keys)


def _read_stopped(
    member: MemberState, serving: Sequence[MemberState], etcd: Installation, clock: Clock
) -> tuple[MemberState, Fingerprint | None]:
    """Read the files of a member that is not serving requests. Return the member's state and the fingerprint (revisions
    and hashes) of its data. The data normally includes every write that it may have acknowledged.
    """
    files = files_of_member(etcd)
    member = replace(member, log=read_raft_log(files))
    answers = (ask_client_port(other, etcd.credentials, clock) for other in serving if other.url)
    is_overruled = bool(member.log.uncommitted) and is_tail_overruled(member, tuple(filter(None, answers)))
    return read_member(member, files, adopts_log=not is_overruled)


def read_member(
    member: MemberState, files: MemberFiles, *, adopts_log: bool = True
) -> tuple[MemberState, Fingerprint | None]:
    """Read a member's data directory, and return the member's state and a summary of its data (revisions and hashes).

    If the directory cannot be read as a whole, read the database and the WAL separately and use the one with the higher
    revision. Set `adopts_log` to include uncommitted WAL entries.
    """
    member = replace(member, log=read_raft_log(files))
    parts: list[tuple[Fingerprint, DataHash | None]] = []
    for opener in (_whole_directory, _database_alone, _log_alone):
        with suppress(BackstayError, OSError), opener(files, unpacking_for(None, adopts_log=adopts_log)) as store:
            snapshot_restore.examine(store, skip_hash_check=True, progress=SilentProgress())
            data, answer = before_unused_bump(fingerprint_of(store), store), hash_kv_of(store, Revision(0))
            is_comparable = data.revision == answer.revision > max(answer.compact_revision, FIRST_REVISION)
            parts.append(
                (data, DataHash(data.revision, answer.compact_revision, answer.hash) if is_comparable else None)
            )
            if opener is _whole_directory:
                break
    if not parts:
        return member, None
    data, hashed = max(parts, key=lambda part: part[0].revision)
    return replace(member, revision=data.revision, hash=hashed), data


def _whole_directory(files: MemberFiles, unpacking: Unpacking | None) -> OpenedStore:
    return snapshot_restore.open_source(
        files.directory, skip_hash_check=False, wal_directory=files.log, unpacking=unpacking
    )


def _database_alone(files: MemberFiles, unpacking: Unpacking | None) -> OpenedStore:
    return open_file(files.database)


@contextmanager
def _log_alone(files: MemberFiles, unpacking: Unpacking | None) -> Iterator[OpenedStore]:
    with tempfile.TemporaryDirectory() as empty:
        for name in ("snap", "wal"):
            Path(empty, "member", name).mkdir(parents=True)
        with snapshot_restore.open_source(
            Path(empty), skip_hash_check=False, wal_directory=files.log, unpacking=unpacking
        ) as store:
            yield store
