"""The results of discovery: an `EtcdHost` for the host and an `Installation` for each etcd on it.

They are created by the other modules in this package and used by the CLI, `doctor` and `cluster`. Their `Path` values
are prefixed with the discovery root, so this process can open them.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

from backstay.errors import BackstayError
from backstay.errors.findings import Finding
from backstay.etcd.connection_options import Credentials
from backstay.host.discovery.urls import initial_cluster


class InstallationKind(Enum):
    """The method by which etcd was installed, in order of preference when several installations are found."""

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
    """An etcd installation on this host or, for `EXTERNAL`, the remote etcd that this host's API server uses.

    Where it was found:

        found_in           the file or directory from which it was discovered
        manifest           the static pod manifest, if the kubelet runs it
        unit               the systemd service that runs it, if the kubelet does not
        sources            the main files that define its settings

    Its settings:

        flags              etcd's flags by name, without leading dashes; paths are as etcd sees them
        paths              the files and directories in `flags`, as this process sees them
        unmounted          the flags whose paths exist only inside the container
        mounted            the paths in a Docker container at which host directories are mounted
        typed              the flags on the command line of a unit or static pod
        set_twice          the flags in `typed` that are also set as environment variables
        strays             arguments that are neither flags nor flag values
        settings_problem   why the --config-file cannot be parsed
        data_dir           the data directory, or None if it is unknown or etcd runs on another host
        configured_in      the file that specifies the data directory, or None if no file contains the literal path

    How it runs:

        image, version     empty if unknown
        user, group        the name or ID that etcd runs as, or empty if it is not specified
        output             the log file, if any
        container          the container name, if Docker runs it without a unit
        start_problem      why Docker could not start the container
        stop_problem       why stopping the container would remove it or its volume
        lasting_url        the stable URL to use in backstay.toml, if `endpoint` changes when the container starts
        run_again          the `docker run` arguments that re-create the container
        process            the PID, if etcd was started manually
        start_command      the shell command that restarts a manually started etcd
        is_store           whether a manually started process or a unit runs `backstay serve`
        store_keys         the --encryption-config of a manually started `backstay serve`
        has_own_network    whether `container` does not use the host network
        liveness_url       the URL of the static pod's liveness probe
        is_enabled         whether systemd starts the unit at boot

    The following are set only for a unit: `program`, `working_directory`, `open_files` (LimitNOFILE=) and
    `service_type` (Type=).

    `problem` explains why the current user cannot read one of the files in `credentials`.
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
        """The preferred client URL from this host. For a local etcd, all `client_urls` refer to the same member."""
        return self.client_urls[0]

    @property
    def wal_dir(self) -> Path | None:
        """The WAL directory if `--wal-dir` is set, or None if the WAL is in the data directory."""
        return self.paths.get("wal-dir")

    @property
    def uses_host_network(self) -> bool:
        """Whether etcd appears to share this process's network addresses and DNS configuration."""
        is_in_container = self.image and self.manifest is None and not self.container
        return not (self.has_own_network or is_in_container or self.kind is InstallationKind.STATEFULSET)

    @property
    def member_count(self) -> int:
        """The number of members in `--initial-cluster`. The cluster may have grown since it was bootstrapped."""
        return max(1, len({name for name, _ in initial_cluster(self.flags)}))

    def __str__(self) -> str:
        return f"{self.kind.value} ({self.found_in})"


@dataclass(frozen=True, slots=True)
class StaticPod:
    """A static pod manifest. `programs` contains the names of its containers and of the binaries that they run."""

    path: Path
    name: str
    programs: frozenset[str]


@dataclass(frozen=True, slots=True)
class KubernetesServer:
    """A k3s or RKE2 server on this host.

    * `directory`: the `server` directory, which contains tls/ and db/
    * `datastore`: `etcd`, `SQLite` or a description of another database that stores the Kubernetes objects
    * `database`: the SQLite file, if any
    * `configuration`: the configuration file, which may not exist
    * `configured_in`: the file that sets `--data-dir`, if any
    * `joins`: the address of the server to join, or empty if this server starts a new cluster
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
        """The command name: `k3s` or `rke2`."""
        return "k3s" if self.kind is InstallationKind.K3S else "rke2"

    @property
    def has_etcd(self) -> bool:
        """Whether the server runs its own etcd."""
        return self.datastore == ETCD_DATASTORE


@dataclass(frozen=True, slots=True)
class K0sController:
    """A k0s controller on this host. Unlike other discovery results, it contains paths as seen on the host.

    * `configuration`: the configuration file, which may not exist
    * `arguments`: the arguments of `k0s controller`
    * `sources`: the files that define its systemd unit or init script
    * `peer_address`: etcd's peer address, or empty if unknown
    * `has_etcd`: whether the controller uses etcd, even if etcd's data has been deleted
    """

    data_dir: str
    configuration: str
    arguments: tuple[str, ...] = ()
    sources: tuple[str, ...] = ()
    peer_address: str = ""
    has_etcd: bool = True
    has_unit: bool = False
    variables: tuple[tuple[str, str], ...] = ()
    """The environment variables set by the controller's systemd unit."""

    @property
    def programs(self) -> str:
        """The directory into which k0s extracts the etcd and Kubernetes binaries."""
        return f"{self.data_dir}/bin"


ETCD_DATASTORE = "etcd"
CONTROL_PLANE = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler")


@dataclass(frozen=True, slots=True)
class EtcdHost:
    """The result of discovering etcd on one host.

    * `found`: all etcd installations
    * `chosen`: the installation that commands use, if any
    * `is_selected`: whether the user specified that installation
    * `reasons`: messages that explain the choice and list what else was found
    * `looked_at`: the paths that were searched
    * `findings`: the files that could not be read or parsed
    * `manifests`: the kubelet's static pod directory
    * `static_pods`: every pod in that directory, including leftover copies
    * `server`, `k0s`: the k3s or RKE2 server and the k0s controller; may be None unless they run the chosen etcd
    * `has_dqlite`: whether the host runs MicroK8s with its default datastore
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
    """The name of a container that is a kind or minikube control-plane node. Set only if the host itself has no etcd."""
    is_selected: bool = False
    neighbours: frozenset[Path] = frozenset()
    """The data directories of other etcd instances on this host. Set only for a manually started etcd, for which
    `found` does not list the other instances.
    """

    def others_than(self, etcd: Installation) -> tuple[Installation, ...]:
        """Return the other etcd instances on this host, ignoring stale configurations for the same endpoint, such as a
        copy of a manifest.
        """
        local = (other for other in self.found if other.data_dir not in (None, etcd.data_dir))
        return tuple(
            other for other in local if other.container or etcd.container or other.endpoint not in etcd.client_urls
        )

    def directories_of_others(self, etcd: Installation | None) -> frozenset[Path]:
        """Return the data directories of the other etcd instances that are configured to run on this host. `etcd` must
        not use these directories, even while those instances are down.
        """
        others = self.others_than(etcd) if etcd is not None else ()
        return self.neighbours.union(
            other.data_dir for other in others if other.data_dir and other.is_enabled and other.flags
        )

    @property
    def selector(self) -> str:
        """The `--data-dir` value that makes other commands select `chosen`, or an empty string if it is the only etcd
        on this host.
        """
        return str(self.chosen.data_dir or "") if self.chosen is not None and self.others_than(self.chosen) else ""

    @property
    def is_standalone(self) -> bool:
        """Whether the user selected a standalone etcd that runs as a systemd unit, in Docker or manually."""
        kinds = (InstallationKind.SYSTEMD, InstallationKind.CONTAINER, InstallationKind.MANUAL)
        return self.is_selected and self.chosen is not None and self.chosen.kind in kinds and self.k0s is None

    def pods_running(self, program: str) -> tuple[StaticPod, ...]:
        """Return the static pods that run `program`, starting with any whose manifest has the standard file name."""
        return tuple(pod for pod in self.static_pods if program in pod.programs)

    def copies(self) -> tuple[StaticPod, ...]:
        """Return the static pods that duplicate a control-plane component, for example because a backup copy of a
        manifest was left in the kubelet's directory.
        """
        copies: dict[StaticPod, None] = {}
        for program in CONTROL_PLANE:
            if pods := self.pods_running(program):
                chosen = self.chosen.manifest if self.chosen is not None and program == "etcd" else None
                copies.update(dict.fromkeys(self.rivals_of(chosen or pods[0].path, program)))
        return tuple(copies)

    @property
    def unread_manifests(self) -> list[Finding]:
        """The findings for the static pod manifests that could not be read or parsed."""
        return [finding for finding in self.findings if finding.subject.startswith(f"{self.manifests}/")]

    @property
    def unread_etcd_manifest(self) -> Finding | None:
        """The finding for an unreadable manifest that may be etcd's, or None. Files that are named after another
        control-plane component are excluded.
        """
        others = set(CONTROL_PLANE) - {"etcd"}
        return next((finding for finding in self.unread_manifests if Path(finding.subject).stem not in others), None)

    def rivals_of(self, manifest: Path, program: str) -> tuple[StaticPod, ...]:
        """Return the static pods that duplicate the pod in `manifest`. The kubelet may run a duplicate alongside the
        original or instead of it.

        A second etcd with its own name and data is not a duplicate.
        """
        names = {pod.name for pod in self.static_pods if pod.path == manifest} or {program}
        of_their_own = {installation.manifest for installation in self.found if installation.manifest != manifest}
        others = (pod for pod in self.pods_running(program) if pod.path != manifest)
        return tuple(pod for pod in others if pod.name in names or pod.path not in of_their_own)


Discovery = EtcdHost
"""An alias for `EtcdHost`, which had this name in the first release."""
