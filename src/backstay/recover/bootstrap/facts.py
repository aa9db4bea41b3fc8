"""Gathers the information needed to bootstrap a cluster on this host, and refuses to replace a healthy cluster.

This module verifies the source if needed and queries the old cluster's other members. It does not modify anything.
"""

import secrets
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from datetime import timedelta
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.restore.drill_times import DrillTimes
from backstay.cluster.etcd_binary import EtcdProgram
from backstay.cluster.hash_check import REFUSED_AND_ALIVE
from backstay.cluster.start_timeouts import ELECTION_SECONDS, lasts, seconds_to_start
from backstay.errors import BackstayError
from backstay.errors.suggest import OWN, advice, fragment, suggest
from backstay.errors.unknown import Maybe, Unknown
from backstay.etcd.connection_options import NO_CREDENTIALS, Credentials
from backstay.etcd.health import EndpointHealth, check_health, serves_reads
from backstay.formats.membership import Member
from backstay.host import Host
from backstay.host.control_plane import is_locked
from backstay.host.discovery import Installation
from backstay.host.member.find import Members
from backstay.host.member.processes import FileRole
from backstay.host.silent_mounts import is_below
from backstay.recover.bootstrap.old_cluster import OldCluster, find_old_cluster, stored, who_runs, with_remembered
from backstay.recover.bootstrap.survivors import Survivor, agrees, inspect_member
from backstay.recover.data_stamp import DataPosition, DataStamp, data_has_changed, has_other_data, position_of, stamp_of
from backstay.recover.earlier_recoveries import highest_revision
from backstay.recover.first_member import Vote, Voter
from backstay.recover.host.eligibility import refuse_manual_member
from backstay.recover.host.encryption_keys import KeyPlan
from backstay.recover.host.facts import HostFacts, gather_host, why_api_server_unready
from backstay.recover.host.lockout import NO_LOCKOUT, Lockout, PkiWish
from backstay.recover.host.new_host import FilesOfNewHost
from backstay.recover.host.plan import HostPlan
from backstay.recover.host.reachability import PeerSettings, find_obstacles, read_peer_settings, refuse_unreachable
from backstay.recover.peers import accepts, all_hosts_first, refusal_of, with_short_deadline
from backstay.recover.sources.candidate import LocalSource, MemberFiles
from backstay.recover.sources.choice import SourceChoice, choice_of, why_not_all
from backstay.recover.sources.reader import reopened
from backstay.recover.sources.unread_storage import ETCD_SERVES
from backstay.recover.votes import voter_of, votes_of
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll
from backstay.snapshot import restore as snapshot_restore
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.restore import NewCluster, SourceFacts
from backstay.telemetry import Progress
from backstay.verdict.membership import name_of
from backstay.verdict.state import Data, EntryId, MemberState

TOKEN_BYTES = 8

STARTING_SECONDS = 10.0
"""The startup timeout for an etcd with a small database."""

_REFUSALS = (
    *REFUSED_AND_ALIVE, errors.EndpointTls, errors.CredentialsInvalid, errors.CredentialsUnreadable
)  # fmt: skip
"""Errors that can occur even with a healthy etcd if the client's credentials are wrong."""


@dataclass(frozen=True, slots=True)
class RecoverOptions:
    """The user's options for a recovery.

    * `program`: the etcd binary used to verify the restored directory, or None if none is available
    * `gone`: the names of the members that are permanently lost
    * `seen`: the members on other hosts, parsed from the lines that `recover --look` or `--stand-by` printed there
    * `choice`: the source that the caller has already chosen, or None to use `snapshot`

    A caller that sets `choice` also provides `host_facts` and, for a new host, `new_files`.
    """

    snapshot: Path
    data_dir: Path | None = None
    program: EtcdProgram | None = None
    skip_hash_check: bool = False
    unpacking: Unpacking | None = None
    gone: tuple[str, ...] = ()
    seen: tuple[Survivor, ...] = ()
    skip_preflight: bool = False
    choice: SourceChoice | None = None
    host_facts: HostFacts | None = None
    new_files: FilesOfNewHost | None = None
    credentials: Credentials = NO_CREDENTIALS
    remembered_members: tuple[Member, ...] = ()
    """The cluster members recorded in this host's backups."""
    drill_times: DrillTimes | None = None
    is_drilled: bool = False
    """Whether the chosen source has passed a restore test with the same etcd version as `program`."""
    keeps_leases: bool = False
    confirmed_age: timedelta | None = None
    """The age of the recovery source when the operator confirmed the multi-host recovery plan. This age determines
    which etcd leases are dropped. It is recorded so that the same leases are dropped if the recovery is resumed days
    later.
    """
    is_stopped_first: bool = False
    """Whether the plan should assume that etcd has been stopped on this host and on the hosts in `seen`. This is set
    when `recover --hosts` previews a plan, because it stops these hosts before it creates the final plan.
    """
    accounted_for: tuple[str, ...] = ()
    """The names and peer URLs, from `ClusterPlan.accounted_for`, of the members that are lost or that `recover --hosts`
    will stop. A preview treats them as already stopped.
    """
    former_members: frozenset[str] = frozenset()
    """The names of the members that are recorded in this host's backups but have since left the cluster."""
    keys: Mapping[str, KeyPlan] = field(default_factory=dict)
    """The encryption keys that each host's API server needs to decrypt the restored data, keyed by host."""
    pki: PkiWish = PkiWish.NONE
    lockout: Lockout = NO_LOCKOUT


@dataclass(frozen=True, slots=True, kw_only=True)
class RecoverFacts(HostFacts):
    """Information about a recoverable host and the chosen recovery source. `running` lists the other members that are
    still running.

    `adopts_log` is true if the source includes a member's WAL. As a newly elected leader would, the new cluster then
    also keeps the WAL entries that are not marked as committed, up to `last_entry`.

    Only one host may bootstrap the new cluster. The other hosts consent by going on standby for that host, which counts
    as a vote (see `first_member`). `voter` describes this host's own vote, and `votes` contains the other hosts' votes.
    `now` is the current Unix time, used to check whether a vote has expired.
    """

    choice: SourceChoice
    cluster: NewCluster
    old: OldCluster
    running: tuple[MemberState, ...]
    seen: tuple[Survivor, ...]
    why_healthy: str
    other_directories: tuple[Path, ...]
    is_source_in_use: bool = False
    has_alarm: bool = False
    voter: Voter
    votes: tuple[Vote, ...]
    now: int
    disagreeing: tuple[str, ...] = ()
    """The hosts whose committed data differs from the recovery source at the same revision."""
    agreeing: tuple[str, ...] = ()
    own_data: Survivor | None = None
    """A summary of this host's data, in the same format as the summaries of other hosts that are passed with `--seen`.
    It is set only if the source is a backup and `--seen` was used.
    """
    served_revision: int = 0
    """The highest revision that clients may have seen, based on the information available on this host."""
    stamp: DataStamp = DataStamp()  # noqa: RUF009 - immutable
    position: DataPosition | None = None
    is_database_removed: bool = False
    """Whether etcd is running on a database file that is no longer in its data directory."""
    is_reinstalled: bool = False
    """Whether the host was reinstalled and now has a new, unused cluster with new cryptographic keys."""

    @property
    def source(self) -> SourceFacts:
        """Information about the chosen recovery source."""
        return self.choice.facts

    @property
    def adopts_log(self) -> bool:
        """Whether the recovery source includes a member's WAL."""
        return self.choice.local.files is not None

    @property
    def last_entry(self) -> EntryId:
        """The last Raft entry in the recovery source's WAL."""
        return self.choice.last_entry

    @property
    def is_healthy(self) -> bool:
        """Whether the cluster is, or may be, serving requests."""
        return bool(self.why_healthy)


def gather_facts(
    options: RecoverOptions, host: Host, clock: Clock, progress: Progress, stopped: HostPlan | None = None
) -> RecoverFacts:
    """Inspect the host, verify the source if needed and query the other members.

    `stopped` is the plan that stopped this host's control plane, if any. Errors from `gather_host` and from snapshot
    verification are propagated.
    """
    found = _host_facts(options, host, clock, stopped)
    own = MemberFiles.of(found.data_directory, found.log_directory)
    local = options.choice.local if options.choice is not None else _named(options, found)
    if local.is_within(own) and not options.is_stopped_first:
        _refuse_running(found, host, clock, options.choice)
    choice, agreement = _examine_source(local, own, options, progress)

    progress.begin("querying the members", None)
    old, health = _ask_members(found, choice, options, clock)
    if old.others:
        refuse_manual_member(found.etcd)
    found = replace(found, warnings=(*found.warnings, *_check_peer_settings(found, old, options, host, clock)))

    removed = Members(host).of_installation(found.etcd).removed_file()
    needs_own_line = bool(options.seen) and local.files is None
    return RecoverFacts(
        **{name: getattr(found, name) for name in HostFacts.__dataclass_fields__},
        choice=choice,
        cluster=_new_cluster(old),
        old=old,
        running=_running(_not_stopped_first(old, options), found.etcd, clock),
        seen=options.seen,
        why_healthy=_describe_cluster(health, old),
        has_alarm=isinstance(health, EndpointHealth) and bool(health.alarms),
        other_directories=_other_directories(found.data_directory, host),
        is_source_in_use=local.is_within(own),
        stamp=stamp_of(found.data_directory),
        position=position_of(own),
        is_database_removed=removed is not None and removed.role is FileRole.DATABASE,
        is_reinstalled=options.lockout.is_reinstalled,
        voter=voter_of(host, found.cluster_name, found.data_directory),
        votes=votes_of(options.seen, stored(found.data_directory)),
        now=int(clock.now().timestamp()),
        disagreeing=agreement.disagreeing,
        agreeing=agreement.agreeing,
        own_data=inspect_member(found, stands_by=False, progress=progress) if needs_own_line else None,
        served_revision=max(
            stored(found.data_directory).revision, highest_revision(host, found.etcd), choice.highest_revision
        ),
    )


class _Agreement(NamedTuple):
    """The result of comparing the other members' hashes, passed with `--seen`, with the data being restored. Both
    fields contain member names.
    """

    agreeing: tuple[str, ...] = ()
    disagreeing: tuple[str, ...] = ()


def _host_facts(options: RecoverOptions, host: Host, clock: Clock, stopped: HostPlan | None) -> HostFacts:
    found = options.host_facts or gather_host(
        options.data_dir, host, clock, stopped, skip_preflight=options.skip_preflight, credentials=options.credentials
    )
    if not found.etcd.version and options.program is not None:  # A systemd unit does not specify the etcd version.
        return replace(found, etcd=replace(found.etcd, version=options.program.version))
    return found


def _examine_source(
    local: LocalSource, own: MemberFiles, options: RecoverOptions, progress: Progress
) -> tuple[SourceChoice, _Agreement]:
    """Verify the recovery source unless the caller has already chosen it. Except in a preview, also compare a member's
    data with the other members' hashes, which the operator passes with `--seen`.
    """
    choice = options.choice
    compares_hashes = bool(options.seen) and local.files is not None
    if choice is not None and (not compares_hashes or options.is_stopped_first):
        return choice, _Agreement()
    with reopened(local, options.unpacking, own.directory.parent, progress) as (store, why_incomplete):
        if choice is None:
            examined = snapshot_restore.examine(store, skip_hash_check=local.skip_hash_check, progress=progress)
            choice = choice_of(local, store, examined, why_not_all(local, why_incomplete, own))
        if not compares_hashes:
            return choice, _Agreement()
        # Do not compare hashes for members whose WAL is already known to match the source. The WAL comparison is more
        # reliable, because corrupt values in a database also change its hash.
        unproven = [other for other in options.seen if other.name not in choice.elsewhere.agreeing]
        answers = {other.name: agrees(other, store) for other in unproven}
    return choice, _Agreement(
        agreeing=tuple(name for name, is_equal in answers.items() if is_equal),
        disagreeing=tuple(name for name, is_equal in answers.items() if is_equal is False),
    )


def _ask_members(
    found: HostFacts, choice: SourceChoice, options: RecoverOptions, clock: Clock
) -> tuple[OldCluster, Maybe[EndpointHealth | None]]:
    """Return the old cluster's membership and the health of this host's member."""
    source = choice.facts
    with ThreadPoolExecutor(1, thread_name_prefix="backstay-own-member") as pool:
        # Query the other members concurrently, because a local etcd that is still starting is slow to respond.
        asked = None if options.is_stopped_first else pool.submit(_health, found.etcd, found.data_directory, clock)
        old = find_old_cluster(
            found, source.members, options.seen, clock, source.revision, is_new=choice.replaces_new_cluster
        )
        old = with_remembered(old, options.remembered_members, options.former_members, options.seen, found.etcd, clock)
        return old, asked.result() if asked is not None else None


def _check_peer_settings(
    found: HostFacts, old: OldCluster, options: RecoverOptions, host: Host, clock: Clock
) -> tuple[str, ...]:
    """Raise `StartPrevented` if the other hosts would be unable to join this one. With `--skip-preflight`, return
    warnings instead.
    """
    joining = [PeerSettings(name=other.name) for other in old.joining if name_of(other) not in options.gone]
    founder = replace(read_peer_settings(found.etcd, host, options.new_files), urls=old.own.peer_urls)
    return refuse_unreachable(find_obstacles([founder], joining, clock.now()), skip=options.skip_preflight)


def _new_cluster(old: OldCluster) -> NewCluster:
    """Define a new single-member cluster for this host, with new cluster and member IDs."""
    initial_cluster = f"{old.own.name}=" + f",{old.own.name}=".join(old.own.peer_urls)
    return replace(snapshot_restore.new_cluster(initial_cluster, secrets.token_hex(TOKEN_BYTES)), fence=old.fence)


def _not_stopped_first(old: OldCluster, options: RecoverOptions) -> OldCluster:
    """Return the old cluster without the members that `recover --hosts` is going to stop. They will no longer be
    running when the final plan is created.
    """
    stopping = set(old.names_at(options.accounted_for))
    if options.is_stopped_first:
        stopping.update(other.name for other in options.seen)
    return replace(old, others=tuple(member for member in old.others if name_of(member) not in stopping))


def _describe_cluster(health: Maybe[EndpointHealth | None], old: OldCluster) -> str:
    why_healthy = _describe_health(health)
    if why_healthy and old.was_emptied:
        why_healthy += (
            "; however, etcd created this cluster after the disk was wiped, and its revision history is shorter than "
            "the history in the snapshot"
        )
    return why_healthy


def _named(options: RecoverOptions, found: HostFacts) -> LocalSource:
    named_log = options.unpacking.log_of(options.snapshot) if options.unpacking is not None else None
    own_log = found.log_directory if options.snapshot.resolve() == found.data_directory else None
    return LocalSource(options.snapshot, options.skip_hash_check, named_log or own_log)


def refuse_in_use(found: HostFacts, host: Host, clock: Clock) -> None:
    """Raise `DirectoryInUse` if etcd is running on the data directory."""
    _refuse_running(found, host, clock, None)


def _refuse_serving(found: HostFacts, host: Host, clock: Clock, choice: SourceChoice) -> None:
    """Prevent a recovery from this host's own data directory if its etcd is or may be serving requests. The error is
    normally `ClusterHealthy`.

    A single-member cluster with an active alarm may still be recovered, because the recovery clears the alarm.
    """
    health = _health(found.etcd, found.data_directory, clock)
    if isinstance(health, Unknown):
        raise errors.ClusterHealthy(
            f"etcd was not stopped, because backstay cannot determine whether the cluster that `{found.cluster_name}` "
            "belongs to is healthy",
            where=found.etcd.endpoint,
            why=_describe_health(health),
            next_step=advice(
                "provide valid etcd credentials (--cacert, --cert and --key, or --user), or run `sudo backstay doctor`"
            ),
        )
    if health is None or (health.alarms and len(choice.facts.members) <= 1):
        # Allow the recovery, because it can clear an alarm in a single-member cluster. The checks that require the
        # operator's confirmation still apply.
        return
    if refusal := refusal_of(health) or why_api_server_unready(found, host, clock):
        raise errors.ClusterHealthy(
            f"nothing to recover: the cluster that `{found.cluster_name}` belongs to is available, but {refusal}",
            where=found.etcd.endpoint,
            why=choice.why_not_newest,
            next_step=advice("run `sudo backstay doctor`. To restore different data, specify it with --from or --at"),
        )
    if choice.unread_storage is not None and not choice.is_named:
        raise choice.unread_storage.error(ETCD_SERVES)
    data = "this data" if choice.is_named or choice.why_not_newest else "the latest data"
    raise errors.ClusterHealthy(
        f"nothing to recover: the cluster that `{found.cluster_name}` belongs to is healthy and already has {data}",
        where=found.etcd.endpoint,
        why="; but ".join(filter(None, (_describe_health(health), choice.why_not_newest))),
        next_step=advice(
            "to restore different data, specify the source with --from or --at. To keep the current data and "
            "acknowledge a data loss, take a new backup, run `backstay status` to find the older backup that is on "
            "hold (protected from deletion), and release that hold"
        )
        + (". To include the encrypted backups in the comparison, add --identity" if choice.needs_key else ""),
    )


def _refuse_running(found: HostFacts, host: Host, clock: Clock, choice: SourceChoice | None) -> None:
    """Raise an error if etcd is running on the directory to recover from, because etcd may still write to its WAL.

    If the data has already been read without locking it, the caller passes the result as `choice`. In that case, a
    single-member etcd is tolerated if it is not serving requests or has an active alarm, because the recovery will stop
    it first.
    """
    database = found.data_directory / "member" / "snap" / "db"
    if not is_locked(database):
        return
    healthy = ""
    if choice is None:
        healthy = _why_healthy(found.etcd, found.data_directory, clock)
    else:
        _refuse_serving(found, host, clock, choice)
        if len(choice.facts.members) <= 1:
            return
    if not healthy and not is_locked(database):
        return  # etcd has crashed again and released the lock.
    stand_by = suggest(OWN, "sudo backstay recover --stand-by --for {}", found.cluster_name)
    raise errors.DirectoryInUse(
        f"cannot recover from `{found.data_directory}` while etcd is using this directory",
        where=str(found.data_directory),
        why=healthy or "etcd is running but unhealthy: it has no quorum or is still starting",
        next_step="no data has been lost, so no recovery is needed; to restore older data, specify a backup with --from FILE"
        if healthy
        else advice(
            "{}run `sudo backstay doctor` to check for a simpler fix. If there is none, stop the control plane with "
            "`{}`, first on any other hosts that have lost their data and then on this host. Then rerun the recovery",
            all_hosts_first(stored(found.data_directory).members),
            stand_by,
        ),
    )


def _why_healthy(etcd: Installation, data_directory: Path, clock: Clock) -> str:
    """Return the reason why the cluster is or may be healthy, or an empty string if it is not healthy."""
    return _describe_health(_health(etcd, data_directory, clock))


def _describe_health(health: Maybe[EndpointHealth | None]) -> str:
    if isinstance(health, Unknown):
        return f"etcd is running, but its health cannot be checked: {health.why}"
    if health is None:
        return ""
    return refusal_of(health) or "etcd is serving read requests"


def _health(etcd: Installation, data_directory: Path, clock: Clock) -> Maybe[EndpointHealth | None]:
    """Return the health of this host's etcd. Returns None if etcd does not serve reads, or `Unknown` if it may be
    healthy but rejects the credentials.

    An unresponsive etcd may still be starting, which takes minutes with a large database. This function waits for it
    only in a single-member cluster. In a larger cluster, etcd may instead be unresponsive because the other members are
    down.
    """
    database = data_directory / "member" / "snap" / "db"
    options = with_short_deadline([etcd.endpoint], etcd.credentials)
    is_alone = len(stored(data_directory).members) == 1
    for _ in poll(clock, timeout=seconds_to_start(data_directory, STARTING_SECONDS) if is_alone else 0.0):
        if not accepts(etcd.endpoint) and not is_locked(database):
            break
        try:
            (health,) = check_health(options, clock=clock)
            problem = health.problem
        except BackstayError as own:
            problem = own
        if problem is None:
            return health
        if isinstance(problem, REFUSED_AND_ALIVE) and serves_reads(options, clock=clock) is False:
            continue  # The rejected credentials do not matter here, because etcd has no quorum anyway.
        if isinstance(problem, _REFUSALS) and lasts(lambda: is_locked(database), clock):
            return Unknown(what="whether etcd is healthy", why=str(problem))
    return None


def _running(old: OldCluster, etcd: Installation, clock: Clock) -> tuple[MemberState, ...]:
    """Return the other members that are running. If they form a majority, the cluster can recover without losing data,
    so first give them time to elect a leader.
    """
    running: tuple[MemberState, ...] = ()
    for _ in poll(clock, timeout=ELECTION_SECONDS):
        running = who_runs(old.others, etcd, clock)
        is_majority = 2 * len(running) > len(old.others) + 1
        if not is_majority or any(member.serves for member in running):
            break
    return running


def refresh_facts(facts: RecoverFacts, clock: Clock) -> RecoverFacts:
    """Refresh the running members and cluster health in `facts`, because etcd may have started while the operator was
    reviewing the plan.

    Raises `RecoveryOvertaken` if `has_other_data` finds new data in this host's member, because the plan and the safety
    checks did not take it into account.
    """
    if has_other_data(facts.data_directory, facts.stamp, was_empty=facts.choice.own_data is Data.NONE):
        raise data_has_changed(facts.cluster_name)
    return replace(
        facts,
        why_healthy=_why_healthy(facts.etcd, facts.data_directory, clock),
        running=_running(facts.old, facts.etcd, clock),
        now=int(clock.now().timestamp()),
    )


def _other_directories(data_directory: Path, host: Host) -> tuple[Path, ...]:
    """Return sibling directories that look like etcd data directories, which an earlier recovery attempt may have left behind."""
    try:
        beside = sorted(path for path in data_directory.parent.iterdir() if not is_below(path, host.silent_mounts()))
    except OSError:
        return ()
    return tuple(
        directory
        for directory in beside
        if directory != data_directory and file_status.is_dir(directory / "member" / "snap")
    )


def refuse_healthy(facts: RecoverFacts, cluster_name: str) -> None:
    """Raise `ClusterHealthy` if the cluster is healthy and the user has not confirmed the recovery by typing its name."""
    if not facts.is_healthy or cluster_name == facts.cluster_name:
        return
    typed = f"`{cluster_name}` does not match the --name of the etcd member on this host; " if cluster_name else ""
    repair = advice("run `sudo backstay doctor` to fix this or to get instructions; ") if facts.has_alarm else ""
    what = f"the cluster of `{facts.cluster_name}` {'is still available' if facts.has_alarm else 'is healthy'}"
    if facts.choice.own_data is Data.NONE or facts.old.was_emptied:
        what = f"etcd on `{facts.cluster_name}` is running as a new cluster"
    raise errors.ClusterHealthy(
        what,
        where=facts.etcd.endpoint,
        why=f"{typed}{facts.why_healthy}",
        next_step=f"{repair}to replace its data anyway, add {fragment('--cluster-name {}', facts.cluster_name)}",
    )
