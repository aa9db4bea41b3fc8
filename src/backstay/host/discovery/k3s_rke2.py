"""Discovers a k3s or RKE2 server, its datastore, and its etcd if it has one.

k3s uses SQLite by default but still generates etcd certificates, so only the `db/etcd` directory shows that etcd is in
use. RKE2 runs etcd as a static pod, and k3s embeds it in its own process. Both write etcd's settings to a file in
etcd's data directory.
"""

import posixpath
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from backstay.host.discovery.host_files import HostFiles, Presence
from backstay.host.discovery.installation import ETCD_DATASTORE, Installation, InstallationKind, KubernetesServer
lazy from backstay.formats.go_yaml import load_yaml
lazy from backstay.host.discovery import credentials, etcd_flags, systemd_unit
lazy from backstay.host.discovery.credentials import Pair

DEFAULT_ENDPOINT = "https://127.0.0.1:2379"

_SQLITE = "SQLite"
_DATABASES = {"mysql": "MySQL", "postgres": "PostgreSQL", "nats": "NATS", "sqlite": _SQLITE}
"""Database names, keyed by the prefix of `--datastore-endpoint`."""


class Distribution(NamedTuple):
    """The names and default paths of a distribution (k3s or RKE2)."""

    kind: InstallationKind
    program: str
    unit: str

    @property
    def usual_directory(self) -> str:
        """The default value of `--data-dir`."""
        return f"/var/lib/rancher/{self.program}"


K3S = Distribution(InstallationKind.K3S, "k3s", "k3s.service")
RKE2 = Distribution(InstallationKind.RKE2, "rke2", "rke2-server.service")


class Server(NamedTuple):
    """A k3s or RKE2 server and its settings, keyed by flag name. All paths are as seen on the host.

    * `sources`: the files that can contain settings: configuration files, then the unit and its environment files
    * `joined_in`: the configuration files that set `server:`, the address of a server to join
    * `unreadable`: the error for each configuration file that could not be read, and so is not in `settings`
    * `arguments`: the arguments after `server` in the unit's command line
    * `variables`: the settings from the unit's environment
    """

    distribution: Distribution
    unit: str
    settings: Mapping[str, str]
    data_dir: str
    sources: Sequence[str]
    joined_in: Sequence[str]
    unreadable: Mapping[str, OSError | ValueError]
    arguments: Sequence[str]
    variables: Mapping[str, str]
    is_installed: bool
    """Whether a systemd unit runs the server."""

    @property
    def joins(self) -> str:
        """The address of the existing server to join when this server starts without data, or an empty string if it
        starts a new cluster.
        """
        return next((url for name in ("server", "s", "url") if (url := self.settings.get(name))), "")

    @property
    def directory(self) -> str:
        """The server directory, which contains `db/` and `tls/`."""
        return f"{self.data_dir}/server"

    @property
    def etcd_directory(self) -> str:
        return f"{self.directory}/db/etcd"

    @property
    def etcd_manifest(self) -> str:
        """The path of etcd's static pod manifest, which exists only on RKE2."""
        return f"{self.data_dir}/agent/pod-manifests/etcd.yaml"


def find_servers(files: HostFiles) -> list[Server]:
    """Return the k3s and RKE2 servers on this host. There is at most one, unless files remain from an earlier installation."""
    return [server for distribution in (RKE2, K3S) if (server := find_server(files, distribution)) is not None]


def find_server(files: HostFiles, distribution: Distribution) -> Server | None:
    """Return this host's server for `distribution`, or None if it has neither a unit nor a server directory."""
    server = read_server(files, distribution)
    return server if files.may_exist(server.directory) or server.is_installed else None


def read_server(files: HostFiles, distribution: Distribution) -> Server:
    """Read the server's settings from its systemd unit and configuration files, using the defaults if there are none."""
    unit, service = _started_as(files, distribution)
    words = (service.arguments_of(distribution.program) if service is not None else None) or []
    variables = _variables(distribution, service.variables if service is not None else {})
    configurations = _configurations(files, distribution, variables | etcd_flags.of_words(words))
    configured, unreadable = _read_configurations(files, configurations)
    given = {
        name: value for settings in configured.values() for name, value in settings.items()
    }  # Later files override earlier ones.
    given |= variables | etcd_flags.of_words(words)
    data_dir = posixpath.normpath(given.get("data-dir") or given.get("d") or distribution.usual_directory)
    sources = [*configurations, *(service.files if service is not None else ())]
    joined_in = [path for path, settings in configured.items() if "server" in settings]
    arguments = words[words.index("server") + 1 :] if words else []
    return Server(
        distribution, unit, given, data_dir, sources, joined_in, unreadable, arguments, variables, bool(words)
    )


def describe(files: HostFiles, server: Server) -> KubernetesServer:
    """Build the description of the server that other packages use, including its datastore."""
    datastore = _datastore(files, server)
    database = f"{server.directory}/db/state.db" if datastore == _SQLITE else ""
    return KubernetesServer(
        kind=server.distribution.kind,
        unit=server.unit,
        directory=files.path(server.directory),
        datastore=datastore,
        database=files.path(database) if database else None,
        snapshots=files.path(server.settings.get("etcd-snapshot-dir") or f"{server.directory}/db/snapshots"),
        configuration=files.path(server.sources[0]),
        configured_in=files.last_with(server.sources, server.data_dir)
        if server.settings.keys() & {"data-dir", "d"}
        else None,
        joins=server.joins,
    )


def read_etcd(files: HostFiles, server: Server) -> Installation:
    """Read the server's own etcd installation from etcd's configuration file. Raises `ValueError` if the file cannot be parsed."""
    tls, data = f"{server.directory}/tls/etcd", server.etcd_directory
    settings = (
        etcd_flags.of_yaml(files.read_bytes(f"{data}/config")) if files.why_unreadable(f"{data}/config") is None else {}
    )
    pairs = [Pair(f"{tls}/{name}.crt", f"{tls}/{name}.key") for name in ("client", "server-client")]
    choice = credentials.choose(files, f"{tls}/server-ca.crt", pairs)
    return Installation(
        kind=server.distribution.kind,
        name=settings.get("name", ""),
        found_in=files.path(data),
        client_urls=etcd_flags.client_urls(settings) if "listen-client-urls" in settings else (DEFAULT_ENDPOINT,),
        credentials=choice.credentials,
        data_dir=files.path(settings.get("data-dir") or data),
        flags=settings,
        paths=etcd_flags.paths(files, settings),
        problem=choice.problem,
        unit=server.unit,
    )


def read_external_etcd(files: HostFiles, server: Server) -> Installation:
    """Return the external etcd specified by `--datastore-endpoint`."""
    configured = server.settings
    pair = Pair(configured.get("datastore-certfile", ""), configured.get("datastore-keyfile", ""))
    choice = credentials.choose(
        files, configured.get("datastore-cafile", ""), [pair] if pair.certificate and pair.key else []
    )
    return Installation(
        kind=InstallationKind.EXTERNAL,
        name="",
        found_in=files.path(server.directory),
        client_urls=tuple(url.strip() for url in configured["datastore-endpoint"].split(",") if url.strip()),
        credentials=choice.credentials,
        problem=choice.problem,
        unit=server.unit,
    )


def uses_external_etcd(server: Server) -> bool:
    """Check whether `--datastore-endpoint` points to an etcd cluster."""
    return server.settings.get("datastore-endpoint", "").startswith(("http://", "https://"))


def _datastore(files: HostFiles, server: Server) -> str:
    endpoint = server.settings.get("datastore-endpoint", "")
    if uses_external_etcd(server):
        return "an external etcd"
    if endpoint:
        return next((name for begin, name in _DATABASES.items() if endpoint.startswith(begin)), "another database")
    if files.presence(server.etcd_directory) is not Presence.ABSENT:
        return ETCD_DATASTORE
    if server.settings.get("disable-etcd") == "true":
        return "etcd on other servers"
    will_have_etcd = server.distribution is RKE2 or server.settings.keys() & {"cluster-init", "server"}
    return ETCD_DATASTORE if will_have_etcd else _SQLITE


def _started_as(files: HostFiles, distribution: Distribution) -> tuple[str, systemd_unit.UnitService | None]:
    """Return the name and contents of the systemd unit that runs the server, or the default unit name and None if there
    is no such unit.
    """
    for name in sorted(
        systemd_unit.unit_names(files, f"{distribution.program}*.service"),
        key=lambda unit_name: unit_name != distribution.unit,
    ):
        path = systemd_unit.find_unit(files, name)
        try:
            service = systemd_unit.read_service(files, path) if path is not None else None
            words = service.arguments_of(distribution.program) if service is not None else None
        except OSError, ValueError:
            continue
        if words is not None and "server" in words:
            return name, service
    return distribution.unit, None


def _configurations(files: HostFiles, distribution: Distribution, given: Mapping[str, str]) -> list[str]:
    """Return the paths of the main configuration file and the files in its `config.yaml.d` drop-in directory."""
    named = (given.get(name) for name in ("config", "c", "config-file"))
    main = next(filter(None, named), f"/etc/rancher/{distribution.program}/config.yaml")
    return [main, *(path for path in files.names(f"{main}.d") if path.lower().endswith((".yaml", ".yml")))]


def _read_configurations(
    files: HostFiles, paths: Sequence[str]
) -> tuple[dict[str, dict[str, str]], dict[str, OSError | ValueError]]:
    """Return the settings in each configuration file, and the error for each file that cannot be read. Missing or empty
    files are not errors.
    """
    configured: dict[str, dict[str, str]] = {}
    unreadable: dict[str, OSError | ValueError] = {}
    for path in paths:
        try:
            content = files.read_bytes(path)
            configured[path] = etcd_flags.of_yaml(content) if load_yaml(content) is not None else {}
        except FileNotFoundError, NotADirectoryError:
            continue
        except (OSError, ValueError) as problem:
            unreadable[path] = problem
    return configured, unreadable


def _variables(distribution: Distribution, variables: Mapping[str, str]) -> dict[str, str]:
    """Convert environment variables to settings. For example, `K3S_DATA_DIR` sets `--data-dir`."""
    prefix = f"{distribution.program.upper()}_"
    return {
        name.removeprefix(prefix).lower().replace("_", "-"): value
        for name, value in variables.items()
        if name.startswith(prefix)
    }
