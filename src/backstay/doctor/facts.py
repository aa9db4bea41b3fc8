"""The facts that `doctor`'s checks and rules operate on, collected by `probes/` into a single value.

None usually means that a fact does not apply or was not needed. Most facts that a probe can fail to determine have the
type `Maybe`.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from enum import Enum, auto
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.doctor.live_facts import Answer, LiveFacts, Peer
from backstay.doctor.vitals.history import Sample
from backstay.doctor.vitals.member import Vitals
from backstay.errors import BackstayError
from backstay.errors.findings import Finding, Severity, worst
from backstay.errors.unknown import Maybe, Unknown, known
from backstay.etcd.connection_options import ConnectionOptions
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


class Part(Enum):
    """The part of a member's data that can be used for a restore: all files, only the database or only the WAL. The WAL
    alone is sufficient if it starts at the first Raft entry.
    """

    ALL = auto()
    DATABASE = auto()
    LOG = auto()


class RestoreSource(NamedTuple):
    """A backup or a member's files, and the revision that restoring them would reach."""

    path: Path
    revision: int
    part: Part = Part.ALL


@dataclass(frozen=True, slots=True)
class StoredFacts:
    """Facts about a snapshot, or about the files of a member that is not serving requests. If the database could not be
    opened, `problem` contains the error.

    `source` is the part of the files that can be restored. `other_log` is a newer WAL for this member in another
    directory.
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
        """Whether the files are corrupt, missing or unreadable, rather than merely in use by etcd."""
        if self.problem is not None:
            return not isinstance(self.problem, errors.DirectoryInUse)
        return worst((*self.findings, *self.log_findings)) is Severity.ERROR

    @property
    def revision(self) -> int | None:
        """The revision of the database: 0 if there is no database, or None if it cannot be read."""
        if self.inspection is not None:
            return self.inspection.current_revision if worst(self.findings) is not Severity.ERROR else None
        return 0 if self.problem is not None and isinstance(self.problem, errors.SourceNotFound) else None

    @property
    def members(self) -> tuple[StoredMember, ...]:
        """The members recorded in the database."""
        return tuple(self.inspection.contents.members) if self.inspection is not None else ()

    @property
    def removed_members(self) -> tuple[int, ...]:
        """The IDs of the members that have been permanently removed from the cluster."""
        return tuple(self.inspection.contents.removed_members) if self.inspection is not None else ()


class History(NamedTuple):
    """Properties of the stored data that other etcd versions may reject. `old_entry` is the index of a WAL entry in the
    3.5 format.
    """

    storage_version: str = ""
    cluster_version: str = ""
    v2_keys: tuple[str, ...] = ()
    old_entry: int = 0
    learners: tuple[str, ...] = ()
    v2_entry: int = 0
    """The index of the latest v2 API client request that etcd would replay."""
    unread: str = ""
    """The reason why some of the data that etcd reads at startup was not checked."""
    members: tuple[StoredMember, ...] = ()
    """The member list in the database, which etcd uses from 3.6 onwards."""


class OtherStore(NamedTuple):
    """A data directory that no etcd is using. `is_restored` means that a restore may have bumped its revision, so the
    data may be older than the revision suggests.
    """

    directory: Path
    revision: int
    is_restored: bool = False
    members: tuple[StoredMember, ...] = ()


class EarlierHistory(NamedTuple):
    """A backup with data that the running cluster has lost. The loss is detected either because the cluster's revision
    history does not continue from the backup, or because keys are missing. `why` describes the evidence.
    """

    revision: int
    source: Path | str
    why: str
    suspected: str = ""
    """The `--from` argument that selects this backup. It is set only for a suspected loss, where the only evidence is a
    drop in the key count.
    """


class OtherEtcd(NamedTuple):
    """Another etcd instance on this host, and the health assessment of its cluster."""

    installation: Installation
    verdict: Verdict


class MissingFile(NamedTuple):
    """A control-plane file that is missing from this host, and the components (`programs`) that need it. `path` is the
    path as seen from the host.
    """

    path: str
    is_manifest: bool
    programs: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class LostKeys:
    """The values that the EncryptionConfiguration at `path` cannot decrypt. `path` is empty if the API server has no
    EncryptionConfiguration.
    """

    path: str
    etcd_prefix: str
    is_file_missing: bool = False
    unreadable: tuple[ValueGroup, ...] = ()
    backup: Maybe[SavedBackup] | None = None
    """The backup that contains the missing encryption keys. If the backup cannot be decrypted, this is the one that
    probably contains them.
    """
    text: str = field(default="", repr=False)
    """The current EncryptionConfiguration with the missing keys added from the backups."""
    still_unreadable: tuple[ValueGroup, ...] = ()
    has_same_names: bool = False
    """Whether two aescbc keys in `text` have the same name."""
    shadowed: int = 0
    """The number of values that the API server decrypts with the wrong key because two encryption keys have the same
    name. This is set only if no encryption key is missing.
    """


class Refusal(NamedTuple):
    """The reason why `recover` would refuse to run on this host, and its suggested next step."""

    why: str
    next_step: str


class LargeKey(NamedTuple):
    """An etcd key, the size of its value and the file in which it was found."""

    key: str
    size: int
    found_in: Path


class PrivatePath(NamedTuple):
    """A file or directory that should be readable only by its owner. `is_shielded` is true if other users cannot access
    it in practice, whatever its mode.
    """

    path: Path
    what: str
    mode: int
    is_shielded: bool = False


class ClosedPath(NamedTuple):
    """A file or directory that the etcd user cannot access. Parent directories only need to be traversable, so their
    ownership is left unchanged.
    """

    path: Path
    uid: int
    gid: int
    mode: int
    is_parent: bool = False
    is_missing: bool = False


@dataclass(frozen=True, slots=True)
class ApiServerFacts:
    """Facts about this host's API server. `settings` contains its etcd-related flags, or the reason why they could not
    be read.

    `ready` is the HTTP status of /readyz, or None if there was no response. `trusts_etcd` indicates whether the API
    server's etcd CA signed the certificate of this host's etcd, and is None if either file is missing.
    """

    manifest: Path
    settings: Maybe[Installation]
    is_running: bool = False
    ready: int | None = None
    unit: str = ""
    trusts_etcd: bool | None = None
    failed_checks: tuple[str, ...] = ()
    """The checks that /readyz reports as failed."""
    log: Log | None = None
    """The tail of the API server's log, read only if the API server is unhealthy."""
    starter: UnitState | None = None
    """The state of the API server's systemd unit or of the kubelet, set only if the API server is not running."""
    kubectl: KubectlResult | None = None

    @property
    def why_kubectl_fails(self) -> str:
        """The reason why kubectl's API server address does not work, or an empty string."""
        return self.kubectl.problem if self.kubectl is not None else ""


@dataclass(frozen=True, slots=True)
class Facts:
    """The facts collected about a host, data directory or snapshot. Times are in UTC."""

    now: datetime
    root: Path = Path("/")
    looked_at: tuple[str, ...] = ()
    options: ConnectionOptions | None = None
    upgrade_to: str = ""
    host_names: tuple[str, ...] = ()
    hosts_with_setup: tuple[str, ...] = ()
    """The hosts given with `--hosts` that have a backstay.toml."""
    examined_hosts: int = 1
    """The number of hosts that this command examines."""
    silent_mounts: tuple[Mount, ...] = ()
    blocked: Unknown | None = None
    """Set if reading the host timed out, in which case only `now`, `root` and `silent_mounts` are available."""

    # etcd installation
    discovery: EtcdHost | None = None
    installation: Installation | None = None
    data_dir: Path | None = None
    release: str = ""
    changed: datetime | None = None
    """The time of the last change to etcd's settings, certificates, binary or data directory ownership."""
    changed_file: Path | None = None
    unresolved_names: tuple[str, ...] = ()
    """The host names in `--advertise-client-urls` that this host cannot resolve."""
    newer_files: tuple[Path, ...] = ()
    """The configuration, certificate and binary files modified since the etcd process started."""
    program_problem: str = ""
    masked_unit: Path | None = None
    moved_manifest: Path | None = None
    moved_api_manifest: Path | None = None
    differing_manifests: Mapping[str, tuple[Path, ...]] = field(default_factory=dict)
    """The static pod manifests that were moved out of the manifest directory, by component. A component is listed only
    if it has several such manifests with different contents.
    """
    missing_files: tuple[MissingFile, ...] = ()
    backup_with_files: Maybe[SavedBackup] | None = None
    """This host's latest backup that contains the `missing_files`."""
    open_recovery: str = ""
    """The `recover` option that completes an unfinished recovery."""
    lacks_saved_pki: bool = False
    """Whether a recovery left the PKI keys of a fresh installation in place instead of restoring the keys from the backup."""
    is_pki_half_changed: bool = False
    open_repair: str = ""
    """The title of an unfinished repair, if there is one."""
    api_server: ApiServerFacts | None = None
    lost_keys: Maybe[LostKeys] | None = None
    certificates: tuple[CertificateFile, ...] = ()
    expired_kubelet_certificate: ClientCertificate | None = None
    outdated_pods: tuple[str, ...] = ()
    """The static pods that were started before their certificates were renewed."""

    refusal: Refusal | None = None
    """The reason why `recover` would refuse to run on this host. This is checked only if the cluster is unhealthy."""

    # Host and processes
    machine: str = ""
    processes: tuple[Process, ...] = ()
    strangers: frozenset[int] = frozenset()
    """The PIDs of other etcd processes on this host that do not use `data_dir`."""
    listeners: tuple[Listener, ...] = ()
    connections: tuple[Connection, ...] = ()
    addresses: frozenset[str] = frozenset()
    clock: ClockState | None = None
    services: ServiceManager = ServiceManager.SYSTEMD
    units: Maybe[Mapping[str, UnitState]] = field(default_factory=dict)
    missing_programs: frozenset[str] = frozenset()
    images: Maybe[ImageState] | None = None
    has_other_cgroup_driver: bool = False

    # Disks and file permissions
    data_disk: DiskSpace | None = None
    wal_disk: DiskSpace | None = None
    unmounted: Path | None = None
    """A mount point from /etc/fstab or a systemd unit, at or above the data or WAL directory, with nothing mounted."""
    is_log_mounted: bool = False
    is_system_disk: bool = False
    disk_error: str = ""
    forbids_writing: str = ""
    """A setting in etcd's systemd unit or container definition that makes directories read-only."""
    sync_seconds: Maybe[tuple[float, ...]] = ()
    private_paths: tuple[PrivatePath, ...] = ()
    closed: tuple[ClosedPath, ...] = ()
    lacks_credentials: bool = False
    """Whether a certificate file referenced by `options` is missing."""
    unreadable: tuple[Path, ...] = ()
    """The manifests and data files that the user running `doctor` does not have permission to read."""
    lock: LockHolder | None = None
    removed_file: RemovedFile | None = None
    uncovered_entries: Maybe[range] = range(0)
    """The Raft entries missing between the latest Raft snapshot and the start of the WAL. Checked only while etcd is
    serving requests.
    """

    # Stored data and backups
    stored: Maybe[StoredFacts] | None = None
    history: Maybe[History] = field(default_factory=History)
    other_stores: Maybe[tuple[OtherStore, ...]] = ()
    large_keys: Maybe[tuple[LargeKey, ...]] = ()
    backups: Maybe[tuple[BackupFacts, ...]] = ()
    named_backups: tuple[Path, ...] = ()
    """The directories given with `--backups`. Unlike `doctor`, `recover` does not search them for backups."""
    accepted_codes: tuple[str, ...] = ()
    named_files: Maybe[tuple[tuple[Path, Survey], ...]] = ()
    """The verification results for the files in the `--backups` directories."""
    backup_problems: Maybe[tuple[Finding, ...]] = ()
    """The backup problems that `backstay status` reports for this etcd's cluster."""
    repositories: tuple[str, ...] = ()
    earlier: Maybe[EarlierHistory | None] = None
    is_empty: Maybe[bool] | None = None
    """Whether etcd is effectively empty, meaning that it contains only the keys that a new control plane creates. This
    is checked only if etcd's data directory is not mounted from the host.
    """
    last_backups: tuple[LastBackup, ...] = ()
    """This host's latest backup of its etcd at each destination."""
    former_members: frozenset[str] = frozenset()
    """The names of the `remembered_members` that have since left the cluster."""
    remembered_members: tuple[StoredMember, ...] = ()
    breaks: Maybe[tuple[Finding, ...]] = ()
    """The history breaks in the backups that an operator has not yet reviewed."""

    # Cluster members
    live: LiveFacts | None = None
    hashes: Maybe[Mapping[str, DataHash]] = field(default_factory=dict)
    peers: tuple[Peer, ...] = ()
    wrong_certificates: tuple[FailedHandshake, ...] = ()
    """The connections to other members that fail because of their peer certificates."""
    unused_peer_port: int | None = None
    """The peer port of this host's etcd, set only if no other member is connected to it."""
    dropping_rule: str = ""
    """A firewall rule on this host that blocks new connections from the other members. It appears only in `doctor`'s
    table of readings.
    """
    lost_connections: Maybe[Mapping[str, int]] = field(default_factory=dict)
    """The number of failed connection attempts to each member, by name, for members that are only intermittently reachable."""
    compared: Maybe[ClusterState] | None = None
    """A comparison of this host's member with the other members, made if they are serving requests without it."""
    saved: Maybe[ClusterState] | None = None
    """The state of this member's files and of its latest backup. It is collected only if the member is not serving
    requests and `doctor` has to recommend one of the two as the restore source.
    """
    other_etcds: Maybe[tuple[OtherEtcd, ...]] = ()
    survivors: tuple[Survivor, ...] = ()
    """This host's member and the members described by the `--seen` lines. Empty if `--seen` was not given."""
    vitals: tuple[Vitals, ...] = ()
    """The health metrics and recent log events of the members that responded."""
    backup_times: tuple[float, ...] | None = None
    """The start times of recent backups, or None if no change archive is known."""
    samples: tuple[Sample, ...] = ()
    """Earlier measurements taken by `backstay run`, oldest first."""

    # Logs
    log: Maybe[Log] | None = None
    kubelet_log: Maybe[Log] | None = None
    server_log: Maybe[Log] | None = None
    probe_failure: str = ""
    """The message of the kubelet Event, if the kubelet has just killed etcd because a probe failed."""
    last_exit: ContainerExit | None = None
    """The last exit of etcd's container. This is read only if etcd is not serving requests or has restarted within the
    last hour.
    """
    has_no_container: bool = False
    """Whether this host has logs for other pods but none for etcd."""

    @property
    def unknowns(self) -> list[Unknown]:
        """The facts that could not be determined because their probes returned no result."""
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
        """etcd's configuration flags."""
        return self.installation.flags if self.installation is not None else {}

    @property
    def server(self) -> KubernetesServer | None:
        """The k3s or RKE2 server on this host, if any."""
        return self.discovery.server if self.discovery is not None else None

    @property
    def selected_dir(self) -> Path | None:
        """The data directory of the examined etcd, used to ignore the journals of other etcd instances. It is None
        unless etcd was started manually or the host has several instances.
        """
        if self.kind is InstallationKind.MANUAL:
            return self.data_dir
        return self.data_dir if self.discovery is not None and self.discovery.selector else None

    @property
    def has_several_etcds(self) -> bool:
        """Whether this host has several etcd instances, so that `recover` requires `--data-dir`."""
        found = self.discovery.found if self.discovery is not None else ()
        return sum(etcd.data_dir is not None for etcd in found) > 1

    @property
    def is_data_unmounted(self) -> bool:
        """Whether etcd's data exists only inside its container."""
        return self.installation is not None and "data-dir" in self.installation.unmounted

    @property
    def is_recoverable(self) -> bool:
        """Whether `recover` supports this kind of installation in general. To find out whether it would accept the host
        in its current state, use `refusal`.
        """
        etcd = self.installation
        if etcd is None or (etcd.kind is InstallationKind.MANUAL and (etcd.member_count > 1 or self.peers)):
            return False
        # A host that is standing by during a recovery has no etcd manifest.
        return can_replace_data(etcd) or etcd.kind is InstallationKind.KUBEADM_FILES

    @property
    def lacks_api_server(self) -> bool:
        """Whether etcd is a kubeadm-style static pod on a host where no API server is running or installed."""
        if self.kind is not InstallationKind.STATIC_POD or self.discovery is None or self.api_server is not None:
            return False
        return not self.discovery.pods_running(API_SERVER) and not self.processes_of(API_SERVER)

    @property
    def is_pod(self) -> bool:
        """Whether a kubelet runs etcd as a static pod."""
        return self.kind in _PODS

    @property
    def etcd_processes(self) -> tuple[Process, ...]:
        """The processes of the examined etcd. With k3s, this is the k3s process, which embeds etcd."""
        found = self.processes_of("etcd", "k3s", "k3s-server")
        return tuple(process for process in found if process.pid not in self.strangers)

    @property
    def server_runs(self) -> bool:
        """Whether k3s or RKE2 is running."""
        return bool(self.processes_of("k3s", "k3s-server", "rke2"))

    @property
    def kubelet_runs(self) -> bool:
        """Whether a kubelet is running, either standalone or as a subcommand of another binary."""
        return bool(self.processes_of("kubelet")) or any("kubelet" in found.arguments[1:2] for found in self.processes)

    def processes_of(self, *programs: str) -> tuple[Process, ...]:
        """Return the processes that run one of the given binaries, excluding processes in user pods."""
        return tuple(process for process in self.processes if process.runs(*programs))

    @property
    def disks(self) -> tuple[DiskSpace, ...]:
        """The disks that contain the data directory and the WAL."""
        return tuple(dict.fromkeys(disk for disk in (self.data_disk, self.wal_disk) if disk is not None))

    @property
    def sample(self) -> Sample:
        """The current measurements, in the form in which `backstay run` stores them."""
        return Sample(
            time=self.now.timestamp(),
            readings={member.id: member.reading for member in self.vitals if member.reading is not None},
            free_bytes={disk.mount_point: disk.available for disk in self.disks},
        )

    @property
    def lines(self) -> tuple[str, ...]:
        """The available lines of etcd's log since it last served requests."""
        return self.log.lines if isinstance(self.log, Log) else ()

    @property
    def serves(self) -> bool:
        """Whether any queried member serves linearizable reads."""
        return self.live is not None and self.live.serves

    @property
    def is_start_pending(self) -> bool:
        """Whether etcd is serving requests while systemd still considers its unit to be starting. systemd will kill it
        when the start timeout expires.
        """
        unit = self.installation.unit if self.installation is not None and self.kind is InstallationKind.SYSTEMD else ""
        return self.serves and not isinstance(self.units, Unknown) and self.units.get(unit) is UnitState.CHANGING

    @property
    def own_answer(self) -> Answer | None:
        """The response from this host's member, or from the first specified endpoint that responded."""
        return self.live.answers[0] if self.live is not None and self.live.answers else None

    @property
    def peer_answers(self) -> list[Answer]:
        """The responses from members on other hosts. Members that did not respond are omitted, and the state of their
        data is unknown.
        """
        return [peer.answer for peer in self.peers if isinstance(peer.answer, Answer)]

    @property
    def serving_peers(self) -> list[Answer]:
        """The responses from those members on other hosts that are serving requests, which shows that they have quorum."""
        return [answer for answer in self.peer_answers if answer.serves]

    @property
    def is_of_snapshot(self) -> bool:
        """Whether these facts describe only a snapshot file."""
        return self.stored is not None and self.data_dir is None

    @property
    def identity(self) -> Metadata:
        """The member ID and cluster ID from the WAL. Both are 0 if the WAL was not read."""
        return (self.stored.log if isinstance(self.stored, StoredFacts) else NO_LOG).owner

    @property
    def revision(self) -> int | None:
        """The latest revision reported by the members, falling back to the database's revision. None if neither is available."""
        if self.live is not None and self.live.statuses:
            return max(status.header.revision for _, status in self.live.statuses)
        return self.stored.revision if isinstance(self.stored, StoredFacts) else None

    @property
    def has_no_data(self) -> bool:
        """Whether etcd has no readable WAL and no keys, so that it may start as a new member."""
        if not isinstance(self.stored, StoredFacts) or self.identity.node_id:
            return False
        return self.stored.revision is not None and self.stored.revision <= FIRST_REVISION

    @property
    def is_new(self) -> bool:
        """Whether etcd appears never to have run on this host, because there is no trace of earlier data. This is
        always false for pods, k3s and RKE2, where data loss is more likely.
        """
        if isinstance(self.backups, Unknown) or isinstance(self.other_stores, Unknown):
            return False
        return self.kind in _WITHOUT_KUBERNETES and self.has_no_data and not self.has_trace_of_data

    @property
    def has_trace_of_data(self) -> bool:
        """Whether there is evidence outside etcd's data directory that the cluster has had data."""
        has_served = isinstance(self.log, Log) and self.log.has_served
        stores = known(self.other_stores)
        return bool(has_served or self.serving_peers or self.own_backups or self.repositories or stores)

    @property
    def has_no_log(self) -> bool:
        """Whether no readable WAL was found. Without a WAL, etcd bootstraps a new cluster, even if an old database exists."""
        return isinstance(self.stored, StoredFacts) and not self.identity.node_id

    @property
    def is_api_server_down(self) -> bool:
        """Whether this host's API server is down or unhealthy. In that case, etcd's current data has not yet reached the nodes."""
        if self.api_server is None:
            return self.moved_api_manifest is not None
        return not is_working(self.api_server.ready)

    @property
    def own_backups(self) -> list[BackupFile]:
        """The known backup files, oldest first, excluding backups whose metadata identifies another cluster."""
        cluster_id = self.own_answer.cluster_id if self.own_answer is not None else self.identity.cluster_id
        files = (file for directory in known(self.backups) for file in directory.files)
        own = (file for file in files if not cluster_id or file.cluster in ("", hex_id(cluster_id)))
        own = (file for file in own if not is_from_other_etcd(file.endpoint, self.installation, self.addresses))
        return sorted(own, key=lambda file: file.modified)

    @property
    def newest_backup(self) -> BackupFile | None:
        """The latest backup in `own_backups` that passed the quick integrity check."""
        return next((file for file in reversed(self.own_backups) if not file.problem), None)
