"""The results of a search: `EtcdHost` for the whole host and an `Installation` for each etcd on it.

The other modules of this package make them; the command line, `doctor` and `cluster` read them. Their paths begin with the root
that was searched, so this process can open them.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

from backstay.errors import BackstayError
from backstay.errors.findings import Finding
from backstay.etcd.connection_options import Credentials


class InstallationKind(Enum):
    """How this etcd was installed. If several are found, the first kind in this order is chosen."""

    STATIC_POD = "static pod"
    OPENSHIFT = "OpenShift"
    RKE2 = "RKE2"
    K3S = "k3s"
    SYSTEMD = "systemd unit"
    CONTAINER = "docker container"
    STATEFULSET = "pod of a StatefulSet"
    K0S = "k0s without a systemd unit"
    SETTINGS_FILE = "settings file"
    MANUAL = "etcd that was started by hand"
    KUBEADM_FILES = "kubeadm files"
    EXTERNAL = "external etcd of the API server"


@dataclass(frozen=True, slots=True)
class Installation:
    """One etcd on this host, or (EXTERNAL) the etcd elsewhere that this host's API server uses.

    Where it was found:
    `found_in`      the file or directory that shows that this etcd exists
    `manifest`      the file of its static pod, if the kubelet runs it
    `unit`          the systemd service that runs it, if the kubelet does not
    `sources`       all files that its settings come from

    Its settings:
    `flags`         etcd's flags by name without dashes; their paths are as etcd sees them
    `paths`         the files and directories that `flags` name, as this process sees them
    `unmounted`     the flags whose paths exist only inside the container
    `mounted`       the paths inside a container that docker runs, at which directories of the host are mounted
    `typed`         the flags that are on the command line
    `set_twice`     the flags that are on the command line and also set by a variable
    `strays`        words among the flags that are neither flags nor their values
    `settings_problem`  why the file of --config-file cannot be read
    `data_dir`      the data directory; None if etcd runs on another host
    `told_in`       the file that contains the path of the data directory; None if no file has it literally

    How it runs:
    `image`, `version`  empty if they are not known
    `user`, `group`     name or number that the unit or the manifest sets, else empty
    `container`         the name of its container, if docker runs it without a unit
    `start_problem`     the reason why docker could not start that container
    `stop_problem`      why that container or its volume would be gone after a stop
    `lasting_url`       what backstay.toml must have in place of `endpoint`, if that changes when the container starts
    `run_again`         the arguments of `docker run` that create the same container
    `process`           the id of its process, if somebody has started it by hand
    `start_command`     the line with which a shell starts such an etcd again
    `is_store`          whether such an etcd, or that of a unit, is `backstay serve`
    `store_keys`        the --encryption-config of a store that was started by hand
    `has_own_network`   whether that container cannot use the addresses of the host
    `liveness_url`      the address that the kubelet asks to see whether a static pod is alive
    `is_enabled`        whether systemd starts its unit at boot
    `program`, `working_directory`, `open_files` (LimitNOFILE=), `service_type` (Type=), `output` (the log, if it is a file)
                        only for a unit

    `problem` says why this user cannot read a file of `credentials`.
    """

    kind: InstallationKind
    name: str
    found_in: Path
    client_urls: tuple[str, ...]
    credentials: Credentials
    data_dir: Path | None = None
    manifest: Path | None = None
    image: str = ""
    version: str = ""
    flags: Mapping[str, str] = frozendict()
    paths: Mapping[str, Path] = frozendict()
    problem: BackstayError | None = None
    unit: str = ""
    configured_in: Path | None = None
    unmounted: tuple[str, ...] = ()
    mounted: tuple[str, ...] = ()
    user: str = ""
    group: str = ""
    typed: frozenset[str] = frozenset()
    set_twice: tuple[str, ...] = ()
    settings_problem: str = ""
    program: Path | None = None
    open_files: str = ""
    working_directory: Path | None = None
    output: Path | None = None
    service_type: str = ""
    strays: tuple[str, ...] = ()
    container: str = ""
    start_problem: str = ""
    run_again: tuple[str, ...] = ()
    has_own_network: bool = False
    process: int = 0
    is_enabled: bool = True
    sources: tuple[Path, ...] = ()
    stop_problem: str = ""
    lasting_url: str = ""
    start_command: str = ""
    is_store: bool = False
    store_keys: Path | None = None
    liveness_url: str = ""

    @property
    def endpoint(self) -> str:
        """The best address to use from this host. For an etcd on this host, all `client_urls` are addresses of the same member."""
        return self.client_urls[0]

    @property
    def wal_dir(self) -> Path | None:
        """The directory of the write-ahead log if --wal-dir is set; None if the log is in the data directory."""
        return self.paths.get("wal-dir")

    @property
    def uses_host_network(self) -> bool:
        """Whether etcd is known to have the addresses and the DNS of this process."""
        is_in_container = self.image and self.manifest is None and not self.container
        return not (self.has_own_network or is_in_container or self.kind is InstallationKind.STATEFULSET)

    @property
    def member_count(self) -> int:
        """The number of members with which etcd would start if it had no data. The cluster may have grown since."""
        return max(1, self.flags.get("initial-cluster", "").count("="))

    def __str__(self) -> str:
        return f"{self.kind.value} ({self.found_in})"


@dataclass(frozen=True, slots=True)
class StaticPod:
    """A manifest that the kubelet runs as a pod. `programs` are the names of its containers and of the programs in them."""

    path: Path
    name: str
    programs: frozenset[str]


@dataclass(frozen=True, slots=True)
class KubernetesServer:
    """A k3s or RKE2 server on this host.

    `directory` is its `server` directory, which has tls/ and db/. `datastore` is where it keeps Kubernetes' objects: `etcd`,
    `SQLite` (then `database` is the file), or a description of another database. `configuration` is its settings file, which
    may not exist. `told_in` is the file that sets --data-dir, or None. `joins` is the address of the server whose
    cluster it joins, empty if it starts a new cluster.
    """

    kind: InstallationKind
    unit: str
    directory: Path
    datastore: str
    database: Path | None = None
    snapshots: Path | None = None
    configuration: Path | None = None
    configured_in: Path | None = None
    joins: str = ""

    @property
    def program(self) -> str:
        """The name of the command: `k3s` or `rke2`."""
        return "k3s" if self.kind is InstallationKind.K3S else "rke2"

    @property
    def has_etcd(self) -> bool:
        """Whether it runs its own etcd."""
        return self.datastore == ETCD_DATASTORE


@dataclass(frozen=True, slots=True)
class K0sController:
    """A k0s controller on this host. Unlike the other results, it has its paths as the host sees them.

    `configuration` may not exist. `arguments` are those of `k0s controller`, and `sources` the files of its unit or script.
    `peer_address` is empty if it is not known. `has_etcd` is also true if the data of its etcd is gone.
    """

    data_dir: str
    configuration: str
    arguments: tuple[str, ...] = ()
    sources: tuple[str, ...] = ()
    peer_address: str = ""
    has_etcd: bool = True
    has_unit: bool = False
    variables: tuple[tuple[str, str], ...] = ()
    """The environment that its unit sets."""

    @property
    def programs(self) -> str:
        """The directory into which k0s unpacks etcd and the programs of Kubernetes."""
        return f"{self.data_dir}/bin"


ETCD_DATASTORE = "etcd"
CONTROL_PLANE = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler")


@dataclass(frozen=True, slots=True)
class EtcdHost:
    """Everything that was found on one host about its etcd.

    `found` are all installations, and `chosen` is the one that commands use, None if there is none. `reasons` are sentences for
    the user: which one was chosen, why, and what else was found. `looked_at` are the paths that were searched, and `findings`
    the files that could not be read or understood. `manifests` is the directory of the kubelet's static pods, and `static_pods`
    are all of them, including forgotten copies. `server` is the k3s or RKE2 server, and `k0s` the k0s controller, if one is
    installed. `has_dqlite` is true for MicroK8s with its default database. `is_selected` is true if the user has named `chosen`.
    """

    found: tuple[Installation, ...]
    chosen: Installation | None
    reasons: tuple[str, ...]
    looked_at: tuple[str, ...]
    findings: tuple[Finding, ...] = ()
    static_pods: tuple[StaticPod, ...] = ()
    server: KubernetesServer | None = None
    manifests: Path = Path("/etc/kubernetes/manifests")
    k0s: K0sController | None = None
    has_dqlite: bool = False
    cluster_node: str = ""
    """On a host without an etcd: a container that is a control-plane node."""
    is_selected: bool = False
    neighbours: frozenset[Path] = frozenset()
    """Beside an etcd that was started by hand: the data directories of other etcds, which are not in `found`."""

    def others_than(self, etcd: Installation) -> tuple[Installation, ...]:
        """The other etcds that this host runs. Old settings for the same endpoint, such as a copy of a manifest, do not count."""
        local = (other for other in self.found if other.data_dir not in (None, etcd.data_dir))
        return tuple(
            other for other in local if other.container or etcd.container or other.endpoint not in etcd.client_urls
        )

    def directories_of_others(self, etcd: Installation | None) -> frozenset[Path]:
        """The data directories of the other etcds that this host starts. Even while those are down, they are not for `etcd`."""
        others = self.others_than(etcd) if etcd is not None else ()
        return self.neighbours.union(
            other.data_dir for other in others if other.data_dir and other.is_enabled and other.flags
        )

    @property
    def selector(self) -> str:
        """The value of --data-dir with which other commands get `chosen`; "" if this host has no other etcd."""
        return str(self.chosen.data_dir or "") if self.chosen is not None and self.others_than(self.chosen) else ""

    @property
    def is_standalone(self) -> bool:
        """Whether the user has named an etcd that neither the kubelet nor a distribution of Kubernetes runs."""
        kinds = (InstallationKind.SYSTEMD, InstallationKind.CONTAINER, InstallationKind.MANUAL)
        return self.is_selected and self.chosen is not None and self.chosen.kind in kinds and self.k0s is None

    def pods_running(self, program: str) -> tuple[StaticPod, ...]:
        """The static pods that run `program`. A pod whose manifest has the usual file name comes first."""
        return tuple(pod for pod in self.static_pods if program in pod.programs)

    def copies(self) -> tuple[StaticPod, ...]:
        """The manifests that run a second instance of a control plane program, such as backup copies in the directory."""
        copies: dict[StaticPod, None] = {}
        for program in CONTROL_PLANE:
            if pods := self.pods_running(program):
                chosen = self.chosen.manifest if self.chosen is not None and program == "etcd" else None
                copies.update(dict.fromkeys(self.rivals_of(chosen or pods[0].path, program)))
        return tuple(copies)

    @property
    def unread_manifest(self) -> Finding | None:
        """The finding about a file that has the name of etcd's manifest but cannot be understood; None if there is none."""
        return next((finding for finding in self.findings if finding.subject.startswith(f"{self.manifests}/")), None)

    def rivals_of(self, manifest: Path, program: str) -> tuple[StaticPod, ...]:
        """The copies and backups of `manifest` that the kubelet runs in addition to `manifest`, or in its place.

        A second etcd with its own name and its own data is not a copy.
        """
        names = {pod.name for pod in self.static_pods if pod.path == manifest} or {program}
        of_their_own = {installation.manifest for installation in self.found if installation.manifest != manifest}
        others = (pod for pod in self.pods_running(program) if pod.path != manifest)
        return tuple(pod for pod in others if pod.name in names or pod.path not in of_their_own)


Discovery = EtcdHost
"""The name of `EtcdHost` in the first release."""
