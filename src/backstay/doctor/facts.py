"""All facts that checks and rules use, as one value. `probes/` gathers it.

None means that a fact does not apply to this host, or was not needed. A fact that a probe may fail to get has the type `Maybe`.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from enum import Enum, auto
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.doctor.vitals.history import Sample
from backstay.doctor.vitals.member import Vitals
from backstay.errors import BackstayError
from backstay.errors.findings import Finding, Severity, worst
from backstay.errors.unknown import Maybe, Unknown, known
from backstay.etcd.connection_options import ConnectionOptions
from backstay.etcd.messages.results import Member, MemberStatus
from backstay.formats.membership import Member as StoredMember
from backstay.history.last_backups import LastBackup
from backstay.host import ClockState, Connection, DiskSpace, Listener, LockHolder, Process, UnitState
from backstay.host.discovery import EtcdHost, Installation, InstallationKind, KubernetesServer
from backstay.host.discovery.identity import is_from_other_etcd
from backstay.host.logs import Log
from backstay.recover.host.eligibility import can_replace_data
from backstay.snapshot.inspect import Inspection
from backstay.text.values import hex_id
from backstay.verdict.state import FIRST_REVISION, ClusterState, DataHash
from backstay.verdict.verdicts import Verdict
lazy from backstay.backups.folder.survey import Survey
lazy from backstay.backups.restore.backup_files import BackupFacts, BackupFile
lazy from backstay.cluster.certificates.inspect import CertificateFile
lazy from backstay.cluster.peer_handshake import FailedHandshake
lazy from backstay.doctor.saved_backup import SavedBackup
lazy from backstay.etcd.health import EndpointHealth
lazy from backstay.formats.wal import Metadata
lazy from backstay.host.api_server_readiness import is_working
lazy from backstay.host.container_exit import ContainerExit
lazy from backstay.host.control_plane import API_SERVER
lazy from backstay.host.images import ImageState
lazy from backstay.host.member.kubelet import ClientCertificate
lazy from backstay.host.member.processes import RemovedFile
lazy from backstay.host.service_commands import ServiceManager
lazy from backstay.host.silent_mounts import Mount
lazy from backstay.kube.encryption.readability import ValueGroup
lazy from backstay.recover.bootstrap.survivors import NO_LOG, LogEnd, Survivor
lazy from backstay.recover.host.admin_kubeconfig import KubectlResult

_PODS = (InstallationKind.STATIC_POD, InstallationKind.OPENSHIFT, InstallationKind.KUBEADM_FILES)
_WITHOUT_KUBERNETES = (
    InstallationKind.SYSTEMD,
    InstallationKind.CONTAINER,
    InstallationKind.SETTINGS_FILE,
    InstallationKind.MANUAL,
)


@dataclass(frozen=True, slots=True)
class Answer:
    """What a member reports about itself and its cluster. `serves`: it answers linearizable reads, which need a quorum."""

    name: str
    url: str
    serves: bool
    cluster_id: int
    revision: int
    raft_index: int
    members: tuple[Member, ...]
    member_id: int = 0
    is_proxy: bool = False
    """Whether a proxy has passed the questions on. It does not tell which members there are."""

    @property
    def ids(self) -> frozenset[int]:
        """The ids of all members of its cluster."""
        return frozenset(member.member_id for member in self.members)

    @property
    def names(self) -> tuple[str, ...]:
        """The names of all members, as --gone takes them."""
        return tuple(member.name or hex_id(member.member_id) for member in self.members)

    @property
    def is_restored(self) -> bool:
        """Whether the cluster began with a restore: every other revision needs an entry in the raft log."""
        return self.raft_index < self.revision


@dataclass(frozen=True, slots=True)
class Peer:
    """A member on another host. `listens`: one of its ports accepts connections. `url` is "" if it serves only its own host."""

    name: str
    host: str
    url: str
    listens: bool
    answer: Maybe[Answer]
    is_unstarted: bool = False
    peer_url: str = ""


@dataclass(frozen=True, slots=True)
class LiveFacts:
    """The health of each member, and the answers of the endpoints that were specified or found on this host."""

    healths: tuple[EndpointHealth, ...]
    answers: tuple[Answer, ...] = ()
    was_late: bool = False
    """Whether all have answered, but only after seconds."""

    @property
    def statuses(self) -> list[tuple[EndpointHealth, MemberStatus]]:
        """The members that have sent their status."""
        return [(health, health.status) for health in self.healths if health.status is not None]

    @property
    def members(self) -> tuple[Member, ...]:
        """The cluster's list of members; empty if nobody has sent one."""
        return self.answers[0].members if self.answers else ()

    @property
    def serves(self) -> bool:
        """Whether any member serves linearizable reads."""
        return any(health.problem is None for health, _ in self.statuses)

    @property
    def cut_off(self) -> list[EndpointHealth]:
        """The voters without a leader, in a cluster that serves."""
        voters = ((health, status) for health, status in self.statuses if not status.is_learner)
        return [health for health, status in voters if not status.leader] if self.serves else []


class Part(Enum):
    """The part of a member's files that a restore can use. A log that begins with its first entry has all data."""

    ALL = auto()
    DATABASE = auto()
    LOG = auto()


class RestoreSource(NamedTuple):
    """A backup or a member's files, and the revision that a restore of them reaches."""

    path: Path
    revision: int
    part: Part = Part.ALL


@dataclass(frozen=True, slots=True)
class StoredFacts:
    """A snapshot, or the files of a member that does not serve. If the database could not be opened, `problem` has the reason.

    `source` is the part of the files that a restore can use. `other_log` is a newer log of this member in another directory.
    """

    path: Path
    inspection: Inspection | None
    findings: tuple[Finding, ...] = ()
    log_findings: tuple[Finding, ...] = ()
    problem: BackstayError | None = None
    log: LogEnd = NO_LOG
    source: RestoreSource | None = None
    other_log: Path | None = None

    @property
    def is_damaged(self) -> bool:
        """Whether damage prevents etcd from starting with these files. False while etcd writes to them."""
        if self.problem is not None:
            return not isinstance(self.problem, errors.DirectoryInUse)
        return worst((*self.findings, *self.log_findings)) is Severity.ERROR

    @property
    def revision(self) -> int | None:
        """The revision of the database; 0 if there is no database, and None if it cannot be read."""
        if self.inspection is not None:
            return self.inspection.current_revision if worst(self.findings) is not Severity.ERROR else None
        return 0 if self.problem is not None and isinstance(self.problem, errors.SourceNotFound) else None

    @property
    def members(self) -> tuple[StoredMember, ...]:
        """The members in the database."""
        return tuple(self.inspection.contents.members) if self.inspection is not None else ()

    @property
    def removed_members(self) -> tuple[int, ...]:
        """The ids of the members that have left the cluster for good."""
        return tuple(self.inspection.contents.removed_members) if self.inspection is not None else ()


class History(NamedTuple):
    """Content of the data that other releases of etcd may refuse. `old_entry` is the index of an entry in the format of 3.5."""

    storage_version: str = ""
    cluster_version: str = ""
    v2_keys: tuple[str, ...] = ()
    old_entry: int = 0
    learners: tuple[str, ...] = ()
    v2_entry: int = 0
    """The index of the newest request of a client of the v2 API that etcd would replay."""
    unread: str = ""
    """Why a part of what etcd reads at its start was not checked."""
    members: tuple[StoredMember, ...] = ()
    """The list in the database, which etcd uses from 3.6 on."""


class OtherStore(NamedTuple):
    """A data directory that no etcd uses. `is_restored`: a restore has raised its revision, which says nothing about its data."""

    directory: Path
    revision: int
    is_restored: bool = False
    members: tuple[StoredMember, ...] = ()


class EarlierHistory(NamedTuple):
    """A backup that the running cluster does not continue, or whose keys it has lost. `why` has the evidence."""

    revision: int
    source: Path | str
    why: str
    suspected: str = ""
    """The backup as --from takes it, if only the number of keys has fallen. That is no proof of a loss."""


class OtherEtcd(NamedTuple):
    """A further etcd of this host, and the verdict on its cluster."""

    installation: Installation
    verdict: Verdict


class MissingFile(NamedTuple):
    """A control-plane file that this host has lost, and the `programs` that need it. `path` is as the host sees it."""

    path: str
    is_manifest: bool
    programs: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class LostKeys:
    """The values that the EncryptionConfiguration at `path` cannot decrypt. `path` is empty if the API server has none."""

    path: str
    etcd_prefix: str
    is_file_missing: bool = False
    unreadable: tuple[ValueGroup, ...] = ()
    backup: Maybe[SavedBackup] | None = None
    """The backup that contains the missing keys, or that probably contains them if it cannot be decrypted."""
    text: str = field(default="", repr=False)
    """The current configuration with the keys from the backups."""
    still_unreadable: tuple[ValueGroup, ...] = ()
    has_same_names: bool = False
    """Whether two aescbc keys in `text` have the same name."""
    shadowed: int = 0
    """If no key is missing, the number of values that the API server decrypts with the wrong one of two such keys."""


class Refusal(NamedTuple):
    """Why `recover` would refuse this host, and what it would advise."""

    why: str
    next_step: str


class LargeKey(NamedTuple):
    """A key with the size of its value, and the file in which it was found."""

    key: str
    size: int
    found_in: Path


class PrivatePath(NamedTuple):
    """A file or directory that only its owner should read. It `is_shielded` if other users gain nothing from its mode."""

    path: Path
    what: str
    mode: int
    is_shielded: bool = False


class ClosedPath(NamedTuple):
    """A file or directory that etcd's user cannot use. A parent only has to be passed, so its owner stays."""

    path: Path
    uid: int
    gid: int
    mode: int
    is_parent: bool = False
    is_missing: bool = False


@dataclass(frozen=True, slots=True)
class ApiServerFacts:
    """The API server of this host. `settings` are its flags for etcd, or the reason why they cannot be read.

    `ready` is the HTTP status of /readyz, None without an answer. `trusts_etcd`: its CA has signed the certificate of this host's
    etcd; None if one of the two files is missing.
    """

    manifest: Path
    settings: Maybe[Installation]
    is_running: bool = False
    ready: int | None = None
    unit: str = ""
    trusts_etcd: bool | None = None
    failed_checks: tuple[str, ...] = ()
    """The checks that /readyz names as failed."""
    log: Log | None = None
    """The end of its log, unless it works."""
    starter: UnitState | None = None
    """The state of its unit or of the kubelet, if it does not run."""
    kubectl: KubectlResult | None = None

    @property
    def why_kubectl_fails(self) -> str:
        """Empty if kubectl works, or was not tried."""
        return self.kubectl.problem if self.kubectl is not None else ""


@dataclass(frozen=True, slots=True)
class Facts:
    """The facts about a host, a data directory or a snapshot. Times are UTC."""

    now: datetime
    root: Path = Path("/")
    looked_at: tuple[str, ...] = ()
    options: ConnectionOptions | None = None
    upgrade_to: str = ""
    host_names: tuple[str, ...] = ()
    hosts_with_setup: tuple[str, ...] = ()
    """With --hosts: their names, and those that have backstay.toml."""
    examined_hosts: int = 1
    """How many hosts this command examines."""
    silent_mounts: tuple[Mount, ...] = ()
    blocked: Unknown | None = None
    """Set if the host itself could not be read in time. Then there are no other facts."""

    # The installation
    discovery: EtcdHost | None = None
    installation: Installation | None = None
    data_dir: Path | None = None
    release: str = ""
    changed: datetime | None = None
    """When somebody last changed etcd's settings, its certificates, its program or the owner of its data."""
    changed_file: Path | None = None
    unresolved_names: tuple[str, ...] = ()
    """The names in --advertise-client-urls that this host cannot resolve."""
    newer_files: tuple[Path, ...] = ()
    """The settings and certificates that have changed since etcd's process began."""
    program_problem: str = ""
    masked_unit: Path | None = None
    moved_manifest: Path | None = None
    moved_api_manifest: Path | None = None
    differing_manifests: Mapping[str, tuple[Path, ...]] = field(default_factory=dict)
    """By program: its moved manifests, if they have different contents."""
    missing_files: tuple[MissingFile, ...] = ()
    backup_with_files: Maybe[SavedBackup] | None = None
    """This host's newest backup that contains the `missing_files`."""
    open_recovery: str = ""
    """The option of `recover` that finishes an unfinished recovery."""
    lacks_saved_pki: bool = False
    """Whether a recovery has left the keys of a new installation in place."""
    is_pki_half_changed: bool = False
    open_repair: str = ""
    """The title of an unfinished repair."""
    api_server: ApiServerFacts | None = None
    lost_keys: Maybe[LostKeys] | None = None
    certificates: tuple[CertificateFile, ...] = ()
    expired_kubelet_certificate: ClientCertificate | None = None
    outdated_pods: tuple[str, ...] = ()
    """The static pods that have started before their certificates were renewed."""

    refusal: Refusal | None = None
    """What `recover` says about this host. It is asked only if the cluster is not healthy."""

    # The machine
    machine: str = ""
    processes: tuple[Process, ...] = ()
    strangers: frozenset[int] = frozenset()
    """The PIDs of other etcds on this host, which do not use `data_dir`."""
    listeners: tuple[Listener, ...] = ()
    connections: tuple[Connection, ...] = ()
    addresses: frozenset[str] = frozenset()
    clock: ClockState | None = None
    services: ServiceManager = ServiceManager.SYSTEMD
    units: Maybe[Mapping[str, UnitState]] = field(default_factory=dict)
    missing_programs: frozenset[str] = frozenset()
    images: Maybe[ImageState] | None = None
    has_other_cgroup_driver: bool = False

    # The disks
    data_disk: DiskSpace | None = None
    wal_disk: DiskSpace | None = None
    unmounted: Path | None = None
    """A mount point of /etc/fstab or of a unit, at or above the data directory, where nothing is mounted."""
    is_log_mounted: bool = False
    is_system_disk: bool = False
    disk_error: str = ""
    forbids_writing: str = ""
    """A line in etcd's unit or container that makes directories read-only."""
    sync_seconds: Maybe[tuple[float, ...]] = ()
    private_paths: tuple[PrivatePath, ...] = ()
    closed: tuple[ClosedPath, ...] = ()
    lacks_credentials: bool = False
    """Whether a certificate of `options` does not exist."""
    unreadable: tuple[Path, ...] = ()
    """Manifests and data that doctor's own user may not read."""
    lock: LockHolder | None = None
    removed_file: RemovedFile | None = None
    uncovered_entries: Maybe[range] = range(0)
    """The raft entries between the newest raft snapshot and the beginning of the log, while etcd serves."""

    # The data
    stored: Maybe[StoredFacts] | None = None
    history: Maybe[History] = field(default_factory=History)
    other_stores: Maybe[tuple[OtherStore, ...]] = ()
    large_keys: Maybe[tuple[LargeKey, ...]] = ()
    backups: Maybe[tuple[BackupFacts, ...]] = ()
    named_backups: tuple[Path, ...] = ()
    """The directories of --backups, which `recover` does not search."""
    accepted_codes: tuple[str, ...] = ()
    named_files: Maybe[tuple[tuple[Path, Survey], ...]] = ()
    """The verification of each file in these directories."""
    backup_problems: Maybe[tuple[Finding, ...]] = ()
    """The troubles that `backstay status` shows for the cluster of this etcd."""
    repositories: tuple[str, ...] = ()
    earlier: Maybe[EarlierHistory | None] = None
    is_empty: Maybe[bool] | None = None
    """Whether an etcd whose data is not mounted has only what a control plane writes by itself."""
    last_backups: tuple[LastBackup, ...] = ()
    """The newest backup that this host has made of its etcd, for each destination."""
    former_members: frozenset[str] = frozenset()
    """The names of those `remembered_members` that have left the cluster."""
    remembered_members: tuple[StoredMember, ...] = ()
    breaks: Maybe[tuple[Finding, ...]] = ()
    """The breaks in the backups about which nobody has decided."""

    # The members
    live: LiveFacts | None = None
    hashes: Maybe[Mapping[str, DataHash]] = field(default_factory=dict)
    peers: tuple[Peer, ...] = ()
    wrong_certificates: tuple[FailedHandshake, ...] = ()
    """The connections to other members that fail because of their peer certificates."""
    unused_peer_port: int | None = None
    """The port on which this host's etcd serves the other members, if nobody is connected to it."""
    dropping_rule: str = ""
    """The rule of this host's firewall against new connections from the other members. Only the fact sheet shows it."""
    lost_connections: Maybe[Mapping[str, int]] = field(default_factory=dict)
    """By the name of a member: how many of doctor's attempts to connect were lost, although others succeeded."""
    compared: Maybe[ClusterState] | None = None
    """The data of this host's member and of the others, if they serve without it."""
    saved: Maybe[ClusterState] | None = None
    """The files of a member that does not serve and its newest backup, if doctor has to name one of them."""
    other_etcds: Maybe[tuple[OtherEtcd, ...]] = ()
    survivors: tuple[Survivor, ...] = ()
    """This host's member, and those in the lines of --seen. Empty without such lines."""
    vitals: tuple[Vitals, ...] = ()
    """The vital signs of the members that have answered."""
    backup_times: tuple[float, ...] | None = None
    """When the recent backups began; None if the cluster has no change archive."""
    samples: tuple[Sample, ...] = ()
    """What `run` has measured earlier, oldest first."""

    # The logs
    log: Maybe[Log] | None = None
    kubelet_log: Maybe[Log] | None = None
    server_log: Maybe[Log] | None = None
    probe_failure: str = ""
    """The kubelet's Event about the probe for which it has just ended etcd."""
    last_exit: ContainerExit | None = None
    """How etcd's container has last ended. It is read only if etcd does not serve, or has restarted in the last hour."""
    has_no_container: bool = False
    """Whether other pods have logs on this host, but etcd has none."""

    @property
    def unknowns(self) -> list[Unknown]:
        """The probes that have given no result."""
        values = (getattr(self, name) for name in self.__dataclass_fields__ if name != "blocked")
        return [value for value in values if isinstance(value, Unknown)]

    @property
    def kind(self) -> InstallationKind | None:
        """How etcd was installed."""
        return self.installation.kind if self.installation is not None else None

    @property
    def has_own_etcd(self) -> bool:
        """Whether the examined etcd has its data on this host."""
        return self.data_dir is not None and self.installation is not None

    @property
    def flags(self) -> Mapping[str, str]:
        """etcd's settings."""
        return self.installation.flags if self.installation is not None else {}

    @property
    def server(self) -> KubernetesServer | None:
        """The k3s or RKE2 of this host."""
        return self.discovery.server if self.discovery is not None else None

    @property
    def selected_dir(self) -> Path | None:
        """On a host with several etcds, the data directory of the examined one. The journals of the others do not count."""
        if self.kind is InstallationKind.MANUAL:
            return self.data_dir
        return self.data_dir if self.discovery is not None and self.discovery.selector else None

    @property
    def has_several_etcds(self) -> bool:
        """Whether `recover` needs --data-dir on this host."""
        found = self.discovery.found if self.discovery is not None else ()
        return sum(etcd.data_dir is not None for etcd in found) > 1

    @property
    def is_data_unmounted(self) -> bool:
        """Whether etcd's data exists only inside its container."""
        return self.installation is not None and "data-dir" in self.installation.unmounted

    @property
    def is_recoverable(self) -> bool:
        """Whether `recover` works with an installation of this kind. `refusal` says whether it accepts the host now."""
        etcd = self.installation
        if etcd is None or (etcd.kind is InstallationKind.MANUAL and (etcd.member_count > 1 or self.peers)):
            return False
        # A host that stands by has no manifest.
        return can_replace_data(etcd) or etcd.kind is InstallationKind.KUBEADM_FILES

    @property
    def lacks_api_server(self) -> bool:
        """Whether etcd is a static pod as with kubeadm, and no API server runs or is installed beside it."""
        if self.kind is not InstallationKind.STATIC_POD or self.discovery is None or self.api_server is not None:
            return False
        return not self.discovery.pods_running(API_SERVER) and not self.processes_of(API_SERVER)

    @property
    def is_pod(self) -> bool:
        """Whether a kubelet runs etcd as a static pod."""
        return self.kind in _PODS

    @property
    def etcd_processes(self) -> tuple[Process, ...]:
        """The processes of the examined etcd. k3s runs etcd inside its own process."""
        found = self.processes_of("etcd", "k3s", "k3s-server")
        return tuple(process for process in found if process.pid not in self.strangers)

    @property
    def server_runs(self) -> bool:
        """Whether k3s or RKE2 runs."""
        return bool(self.processes_of("k3s", "k3s-server", "rke2"))

    @property
    def kubelet_runs(self) -> bool:
        """Whether a kubelet runs, also as a subcommand of another program."""
        return bool(self.processes_of("kubelet")) or any("kubelet" in found.arguments[1:2] for found in self.processes)

    def processes_of(self, *programs: str) -> tuple[Process, ...]:
        """The processes of these programs, without those in users' pods."""
        return tuple(process for process in self.processes if process.runs(*programs))

    @property
    def disks(self) -> tuple[DiskSpace, ...]:
        """The disks under the data and under the log."""
        return tuple(dict.fromkeys(disk for disk in (self.data_disk, self.wal_disk) if disk is not None))

    @property
    def sample(self) -> Sample:
        """The measurements of this moment, as `run` keeps them."""
        return Sample(
            time=self.now.timestamp(),
            readings={member.id: member.reading for member in self.vitals if member.reading is not None},
            free_bytes={disk.mount_point: disk.available for disk in self.disks},
        )

    @property
    def lines(self) -> tuple[str, ...]:
        """The known lines of etcd's log since it last served."""
        return self.log.lines if isinstance(self.log, Log) else ()

    @property
    def serves(self) -> bool:
        """Whether a member that was asked serves linearizable reads."""
        return self.live is not None and self.live.serves

    @property
    def is_start_pending(self) -> bool:
        """Whether etcd serves, but systemd does not count its unit as started. systemd then ends it at the start timeout."""
        unit = self.installation.unit if self.installation is not None and self.kind is InstallationKind.SYSTEMD else ""
        return self.serves and not isinstance(self.units, Unknown) and self.units.get(unit) is UnitState.CHANGING

    @property
    def own_answer(self) -> Answer | None:
        """The answer of this host's member, or of the first endpoint that the user has specified."""
        return self.live.answers[0] if self.live is not None and self.live.answers else None

    @property
    def peer_answers(self) -> list[Answer]:
        """The answers of the members on other hosts. Nothing is known about the data of a member without an answer."""
        return [peer.answer for peer in self.peers if isinstance(peer.answer, Answer)]

    @property
    def serving_peers(self) -> list[Answer]:
        """The members on other hosts that have a quorum."""
        return [answer for answer in self.peer_answers if answer.serves]

    @property
    def is_of_snapshot(self) -> bool:
        """Whether these are the facts about a snapshot alone."""
        return self.stored is not None and self.data_dir is None

    @property
    def identity(self) -> Metadata:
        """The ids of this member and its cluster, from its log; both are 0 if the log was not read."""
        return (self.stored.log if isinstance(self.stored, StoredFacts) else NO_LOG).owner

    @property
    def revision(self) -> int | None:
        """The newest revision, from the answers or else from the database; None if neither has one."""
        if self.live is not None and self.live.statuses:
            return max(status.header.revision for _, status in self.live.statuses)
        return self.stored.revision if isinstance(self.stored, StoredFacts) else None

    @property
    def has_no_data(self) -> bool:
        """Whether etcd is known to have neither a log nor a key, so that it would start as a new member."""
        if not isinstance(self.stored, StoredFacts) or self.identity.node_id:
            return False
        return self.stored.revision is not None and self.stored.revision <= FIRST_REVISION

    @property
    def is_new(self) -> bool:
        """Whether etcd has never run here: there is no trace of earlier data. On a Kubernetes host, the data was rather lost."""
        if isinstance(self.backups, Unknown) or isinstance(self.other_stores, Unknown):
            return False
        return self.kind in _WITHOUT_KUBERNETES and self.has_no_data and not self.has_trace_of_data

    @property
    def has_trace_of_data(self) -> bool:
        """Whether something outside etcd's directory shows that its cluster has had data."""
        has_served = isinstance(self.log, Log) and self.log.has_served
        stores = known(self.other_stores)
        return bool(has_served or self.serving_peers or self.own_backups or self.repositories or stores)

    @property
    def has_no_log(self) -> bool:
        """Whether etcd is known to have no write-ahead log. It then begins a new cluster, even beside an old database."""
        return isinstance(self.stored, StoredFacts) and not self.identity.node_id

    @property
    def is_api_server_down(self) -> bool:
        """Whether this host has an API server that does not work. What etcd serves has then not reached the nodes."""
        if self.api_server is None:
            return self.moved_api_manifest is not None
        return not is_working(self.api_server.ready)

    @property
    def own_backups(self) -> list[BackupFile]:
        """The known backups, oldest first, without those whose record names another cluster."""
        cluster_id = self.own_answer.cluster_id if self.own_answer is not None else self.identity.cluster_id
        files = (file for directory in known(self.backups) for file in directory.files)
        own = (file for file in files if not cluster_id or file.cluster in ("", hex_id(cluster_id)))
        own = (file for file in own if not is_from_other_etcd(file.endpoint, self.installation, self.addresses))
        return sorted(own, key=lambda file: file.modified)

    @property
    def newest_backup(self) -> BackupFile | None:
        """The newest of `own_backups` that has passed the quick check."""
        return next((file for file in reversed(self.own_backups) if not file.problem), None)
