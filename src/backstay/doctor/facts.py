"""All facts that the checks use, as one value.

Only `gather` reads the host, the files and the network. Every step has a short deadline, so that `doctor` takes seconds even if
nothing answers. An unknown fact is None, often with the reason in a field beside it.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from enum import Enum
from pathlib import Path
from types import MappingProxyType

from backstay import errors
from backstay.cluster.certificates.inspect import CertificateFile
from backstay.doctor.start_facts import NOTHING_SEEN, StartFacts
from backstay.errors import BackstayError
from backstay.errors.findings import Finding, Severity
from backstay.etcd.health import EndpointHealth
from backstay.etcd.messages.results import HashKV, Member
from backstay.host import ClockState, Connection, DiskSpace, Listener, Process, UnitState
from backstay.host.discovery import Discovery, Installation, InstallationKind
from backstay.host.service_commands import ServiceManager
from backstay.host.silent_mounts import Mount
from backstay.recover.bootstrap.survivors import Survivor
from backstay.restore.backup_files import BackupFacts as BackupFacts
from backstay.restore.backup_files import BackupFile as BackupFile
from backstay.snapshot.inspect import Inspection
from backstay.text.values import hex_id

_SERVERS = ("k3s", "k3s-server", "rke2")
_HOLDERS = ("etcd", "k3s", "k3s-server")
"""The names of processes in which etcd runs. `rke2` is not one of them, because RKE2 starts etcd as a separate process."""


@dataclass(frozen=True, slots=True)
class PathFact:
    """One file or directory whose owner and mode matter."""

    path: Path
    what: str
    mode: int
    uid: int
    wanted_mode: int


@dataclass(frozen=True, slots=True)
class StoredFacts:
    """The store of a member that does not run, or a snapshot: the inspection, and the findings about the database and the log.

    If it could not be opened, `problem` has the reason and `inspection` is None.
    """

    path: Path
    inspection: Inspection | None
    findings: tuple[Finding, ...] = ()
    log_findings: tuple[Finding, ...] = ()
    problem: BackstayError | None = None

    @property
    def is_absent(self) -> bool:
        """Whether the database file is missing."""
        return self.problem is not None and self.problem.kind is errors.SOURCE_NOT_FOUND

    @property
    def is_damaged(self) -> bool:
        """Whether damage prevents etcd from starting with this store. False while etcd uses the store."""
        if self.problem is not None:
            return self.problem.kind is not errors.DIRECTORY_IN_USE
        return any(finding.severity is Severity.ERROR for finding in (*self.findings, *self.log_findings))


@dataclass(frozen=True, slots=True)
class LiveFacts:
    """The answers of the members. `hashes` has each member's hash of the data at the same revision, by endpoint.

    `members` is None if no member sent a list of members.
    """

    healths: tuple[EndpointHealth, ...]
    members: tuple[Member, ...] | None = None
    hashes: Mapping[str, HashKV] = field(default_factory=lambda: MappingProxyType({}))
    hash_problem: str = ""
    compact_lag: int | None = None
    """Revisions since the last compaction; None if unknown."""
    by_endpoint: tuple[OtherMember, ...] = ()
    """The cluster of each endpoint that answers, if the user has specified several."""

    @property
    def answers(self) -> bool:
        """Whether any member answered."""
        return any(health.status is not None for health in self.healths)

    @property
    def serves(self) -> bool:
        """Whether any member serves linearizable reads."""
        return any(health.status is not None and health.problem is None for health in self.healths)

    @property
    def is_split(self) -> bool:
        """Whether a member has no leader, although another member has one and serves."""
        voters = [health for health in self.healths if health.status is not None and not health.status.is_learner]
        has_leader = [bool(voter.status.leader) for voter in voters if voter.status is not None]
        return self.serves and any(has_leader) and not all(has_leader)


@dataclass(frozen=True, slots=True)
class EarlierHistory:
    """The data of this installation from before its disk was emptied.

    `source` is the backup file with `revision`; None if the backup is in the repository that backstay.toml names. `why` explains
    how doctor has recognised the data of this installation.
    """

    revision: int
    source: Path | None
    why: str


class Rest(Enum):
    """The parts of a member's data that remain."""

    ALL = "database and log"
    DATABASE = "the database alone"
    LOG = "the log alone"
    LOG_WITH_SNAPSHOTS = "the log, and raft snapshots, which keep etcd from rebuilding its database"


@dataclass(frozen=True, slots=True)
class RestoreSource:
    """A source for a restore, and the revision that it restores.

    If only the log can be used, the damaged database must be moved away.
    """

    source: Path
    revision: int
    rest: Rest = Rest.ALL


@dataclass(frozen=True, slots=True)
class OtherStore:
    """A data directory that no etcd of this host uses."""

    directory: Path
    revision: int


@dataclass(frozen=True, slots=True)
class LargeKey:
    """A live key with a large value: the key as text, the bytes of the value, and the file in which it was found."""

    key: str
    size: int
    found_in: Path


@dataclass(frozen=True, slots=True)
class OtherMember:
    """A member on another host, found in manifests, the store or an earlier recovery.

    `lists` has the ids of all members of its cluster, as this member reports them, and `names` has their names. If the member does
    not answer, both are empty, and `cluster_id` and `revision` are 0. `is_unstarted`: it was added, but has never joined.
    """

    name: str
    url: str
    is_running: bool = False
    serves: bool = False
    lists: frozenset[int] = frozenset()
    cluster_id: int = 0
    revision: int = 0
    names: tuple[str, ...] = ()
    is_unstarted: bool = False

    def is_in_other_cluster_than(self, other: OtherMember) -> bool:
        """Whether the two belong to different clusters.

        A recovered cluster may have the same id as the old cluster, but it has other members. Hosts that each restored a backup
        without --initial-cluster even have the same ids: then only the names of their members differ.
        """
        if not (self.lists and other.lists):
            return False
        has_other_id = 0 not in (self.cluster_id, other.cluster_id) and self.cluster_id != other.cluster_id
        has_other_names = bool(self.names and other.names) and set(self.names).isdisjoint(other.names)
        return has_other_id or has_other_names or self.lists.isdisjoint(other.lists)


@dataclass(frozen=True, slots=True)
class ApiServerFacts:
    """The API server of this host, from its static pod or its `unit`.

    `manifest` is the file of the pod or the unit, and `sources` are all files with settings of the unit. `paths` has the files in
    its flags, by flag. `ready` is the HTTP status of /readyz, None without an answer. `problem` is the reason if the manifest
    cannot be parsed. `trusts_etcd`: the CA of --etcd-cafile has signed the certificate of this host's etcd; None if unknown.
    """

    manifest: Path
    etcd_servers: tuple[str, ...] = ()
    paths: Mapping[str, Path] = field(default_factory=lambda: MappingProxyType({}))
    ready: int | None = None
    is_running: bool = False
    problem: str = ""
    unit: str = ""
    sources: tuple[Path, ...] = ()
    trusts_etcd: bool | None = None


@dataclass(frozen=True, slots=True)
class Facts:
    """The facts about a host, a data directory or a snapshot. Times are UTC."""

    now: datetime
    root: Path = Path("/")
    discovery: Discovery | None = None
    installation: Installation | None = None
    data_dir: Path | None = None
    data_disk: DiskSpace | None = None
    wal_disk: DiskSpace | None = None
    quota_bytes: int | None = None
    processes: tuple[Process, ...] = ()
    listeners: tuple[Listener, ...] = ()
    connections: tuple[Connection, ...] = ()
    clock: ClockState | None = None
    paths: tuple[PathFact, ...] = ()
    certificates: tuple[CertificateFile, ...] = ()
    stored: StoredFacts | None = None
    live: LiveFacts | None = None
    backups: tuple[BackupFacts, ...] = ()
    repositories: tuple[str, ...] = ()
    """The repositories in backstay.toml with backups of this etcd, as arguments for `backstay restore`."""
    api_server: ApiServerFacts | None = None
    large_keys: tuple[LargeKey, ...] = ()
    sync_seconds: tuple[float, ...] = ()
    """Latencies of the fsync probe; empty without --probe."""
    own_way_back: RestoreSource | None = None
    """The restore that is possible from the member's own files. The files are examined only if etcd cannot start with them."""
    unreadable: tuple[Path, ...] = ()
    """Manifests and data that this user may not read."""
    other_stores: tuple[OtherStore, ...] = ()
    moved_manifest: Path | None = None
    unfinished_recovery: str = ""
    units: Mapping[str, UnitState] = field(default_factory=lambda: MappingProxyType({}))
    """The services that run etcd on this host, with their states; empty without a service manager."""
    services: ServiceManager = ServiceManager.SYSTEMD
    """The service manager of this host. Suggested commands start and stop services with it."""
    others: tuple[OtherMember, ...] = ()
    member_id: int = 0
    """The id of this host's member from its log; 0 if the member serves clients, or if no other member is known."""
    survivors: tuple[Survivor, ...] = ()
    """The remaining data of members, this host's first. Empty unless the user gave lines from other hosts with --seen."""
    missing_programs: frozenset[str] = frozenset()
    """Programs that suggested commands use and that this host lacks."""
    cluster_id: int = 0
    """The cluster id from this host's member, else from its log; 0 if unknown."""
    earlier: EarlierHistory | None = None
    """Set if etcd serves a new cluster on an emptied disk, and a backup has far more history."""
    start: StartFacts = NOTHING_SEEN
    server_log: tuple[str, ...] = ()
    """The newest lines of the journal of k3s or RKE2, oldest first; empty if its etcd serves."""
    masked_unit: str = ""
    """The name of etcd's systemd unit if somebody has masked it, else ""."""
    strangers: frozenset[int] = frozenset()
    """The PIDs of other etcds on this host, which do not use `data_dir`."""
    silent_mounts: tuple[Mount, ...] = ()
    is_blocked: bool = False
    """Whether doctor has waited in vain for one of `silent_mounts`. Then there are no other facts."""

    @property
    def has_no_data(self) -> bool:
        """Whether etcd would start as a new member: it has no log and no readable database."""
        if self.start.own.node_id or self.stored is None:
            return False
        return self.stored.inspection is None or self.stored.inspection.current_revision <= 1

    @property
    def is_blank(self) -> bool:
        """Whether this member has joined or created a cluster, but its store has never been written."""
        return bool(self.start.own.node_id) and not self.serves and (self.revision or 0) <= 1

    @property
    def is_new(self) -> bool:
        """Whether etcd has probably never run here, because there is no trace of earlier data.

        On a Kubernetes host, it is more likely that the data was lost.
        """
        words, kind = self.start.last_words, self.installation.kind if self.installation is not None else None
        has_source = any(member.serves for member in self.others) or self.own_backups or self.repositories
        is_plain = kind in (InstallationKind.SYSTEMD, InstallationKind.CONTAINER, InstallationKind.SETTINGS_FILE)
        return is_plain and self.has_no_data and not has_source and not (words is not None and words.has_served)

    @property
    def serves(self) -> bool:
        """Whether any member serves linearizable reads."""
        return self.live is not None and self.live.serves

    @property
    def disks(self) -> tuple[DiskSpace, ...]:
        """The disks under the data and under the log."""
        return tuple(disk for disk in (self.data_disk, self.wal_disk) if disk is not None)

    @property
    def own_backups(self) -> tuple[BackupFile, ...]:
        """The backups of all directories, oldest first, without those whose record names another cluster."""
        ids = ("", hex_id(self.cluster_id))
        files = (file for found in self.backups for file in found.files if not self.cluster_id or file.cluster in ids)
        return tuple(sorted(files, key=lambda file: file.modified))

    @property
    def etcd_processes(self) -> tuple[Process, ...]:
        """The processes of the examined etcd. For k3s, which runs etcd inside its own process, the processes of k3s."""
        return tuple(process for process in self._called(_HOLDERS) if process.pid not in self.strangers)

    @property
    def server_processes(self) -> tuple[Process, ...]:
        """The processes of k3s and RKE2."""
        return self._called(_SERVERS)

    def _called(self, names: tuple[str, ...]) -> tuple[Process, ...]:
        own = (process for process in self.processes if not process.is_workload)
        return tuple(process for process in own if process.name in names or Path(process.arguments[0]).name in names)

    @property
    def is_of_snapshot(self) -> bool:
        """Whether these are the facts about a snapshot alone, without a member or its data directory."""
        return self.stored is not None and self.data_dir is None

    @property
    def own_member(self) -> OtherMember:
        """This host's member, in the same form as the members in `others`."""
        members = self.live.members if self.live is not None else None
        ids = frozenset(member.member_id for member in members or ())
        found = [
            health.status.header for health in (self.live.healths if self.live else ()) if health.status is not None
        ]
        cluster_id = found[0].cluster_id if found else 0
        names = tuple(member.name or hex_id(member.member_id) for member in members or ())
        return OtherMember("this host", "", bool(found), bool(found), ids, cluster_id, self.revision or 0, names)

    @property
    def revision(self) -> int | None:
        """The newest revision of this member, from its answer or else from its database; None if unknown."""
        if self.live is not None and self.live.answers:
            return max(health.status.header.revision for health in self.live.healths if health.status is not None)
        if self.stored is None or any(finding.severity is Severity.ERROR for finding in self.stored.findings):
            return None
        if self.stored.inspection is not None:
            return self.stored.inspection.current_revision
        return 0 if self.stored.is_absent else None
