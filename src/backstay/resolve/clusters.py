"""Determine how to connect to etcd, completing the user's options with settings discovered on this host.

Most commands that connect to etcd use this module:

    reached = reach(connection, root=...)                          selects the client options
    reached = reach_and_report(connection, reporter, root=...)     also reports the reasons

The following rules apply in order:

* Flags and environment variables are used unchanged.
* A discovery domain is looked up in DNS.
* Endpoints given without a certificate use the certificates of the installation to which they belong.
* If no endpoints are given, discovery selects an etcd installation on this host.
* If there is none, etcdctl's default address is used if a server is listening there.
* Otherwise, a manually started etcd process is used if there is exactly one.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
lazy import socket

from backstay import errors
from backstay.errors.suggest import READ_ONLY, ROUTINE, fragment, suggest
from backstay.etcd.connection_options import CONTAINER_DOMAIN, ConnectionOptions, Credentials, Endpoint
from backstay.resolve.connection_options import ConnectionSettings
from backstay.resolve.host_root import host_root as host_root
from backstay.runtime import machine
from backstay.telemetry import Reporter
lazy from backstay.etcd.srv_records import endpoints_in_dns
lazy from backstay.host import LocalHost
lazy from backstay.host.discovery import Discovery, HostFiles, Installation, discover, docker, microk8s
lazy from backstay.host.discovery.etcd_flags import hosts_of_cluster
lazy from backstay.host.discovery.listen_addresses import addresses_with_server
lazy from backstay.host.discovery.urls import host_of
lazy from backstay.host.manual import trusted_etcds
lazy from backstay.recover.bootstrap.old_cluster import members_on_disk
lazy from backstay.telemetry.details import log_detail

# A dataclass would trigger the lazy import if this type appeared directly in its annotations. The type alias prevents
# that.
type _Installation = Installation | None

_PROBE_SECONDS = 0.3
_UNVERIFIED = (
    "the server certificate is not being verified (--insecure-skip-tls-verify), so anyone on the network path can "
    "read and modify all traffic"
)


@dataclass(frozen=True, slots=True)
class Reached:
    """The selected client options and the reasons for them. `installation` is None if no local etcd installation was used."""

    options: ConnectionOptions
    reasons: tuple[str, ...]
    installation: _Installation = None
    container_urls: tuple[str, ...] = ()
    is_doubtful: bool = False
    """Whether the selected etcd may not be the one that the user meant. This is true if discovery found several
    installations, could not read an etcd configuration, or fell back to a manually started process.
    """

    def report(self, reporter: Reporter) -> None:
        """Report how the connection options were chosen.

        The reasons are shown as notes if the user may have meant another etcd, and are otherwise only logged as
        details. The warning about an unverified server certificate is always a note.
        """
        for reason in self.reasons:
            if self.is_doubtful or reason == _UNVERIFIED:
                reporter.note(reason)
            else:
                log_detail(reason)

    @property
    def lasting_urls(self) -> list[str]:
        """The endpoints to write to backstay.toml. A container is identified by name because its address can change."""
        return list(self.container_urls or map(str, self.options.endpoints))


def listens(endpoint: Endpoint) -> bool:
    """Check whether a server accepts connections at `endpoint`."""
    try:
        socket.create_connection((endpoint.host, endpoint.port), timeout=_PROBE_SECONDS).close()
    except OSError:
        return False
    return True


def reach_and_report(connection: ConnectionSettings, reporter: Reporter, *, root: Path | None = None) -> Reached:
    """Select the options for connecting to etcd (see `reach`), and report where they came from."""
    for remark in connection.remarks:
        reporter.warn(remark)
    reached = reach(connection, root=root)
    reached.report(reporter)
    return reached


def reach(
    connection: ConnectionSettings,
    *,
    root: Path | None = None,
    listens: Callable[[Endpoint], bool] = listens,
    discovery: Discovery | None = None,
) -> Reached:
    """Return the options for connecting to the etcd that the user intends. Pass `discovery` if this host has already
    been searched.

    Raises `NoEtcdFound` (listing the locations searched), `CredentialsUnreadable` (listing the users who can read the
    files), or `Usage` for conflicting settings.
    """
    reached = _choose(connection, root or machine.root(), listens, discovery)
    if connection.insecure_skip_tls_verify:
        return replace(reached, reasons=(*reached.reasons, _UNVERIFIED))
    return reached


def _choose(
    connection: ConnectionSettings, root: Path, listens: Callable[[Endpoint], bool], discovery: Discovery | None
) -> Reached:
    if connection.discovery_srv is not None:
        connection = _found_in_dns(connection, connection.discovery_srv)
    if connection.endpoints is not None:
        return _use_given_endpoints(connection, root)
    discovery = discovery or discover(root)
    if discovery.chosen is None:
        return _use_default_endpoint(connection, discovery, listens, root)
    return _use_installation(connection, discovery.chosen, discovery)


def _use_installation(connection: ConnectionSettings, installation: Installation, discovery: Discovery) -> Reached:
    credentials, is_found = _complete_credentials(connection, installation.credentials)
    if is_found and installation.problem is not None:
        raise installation.problem
    endpoints = installation.client_urls if installation.data_dir is None else (installation.endpoint,)
    named = (installation.lasting_url,) if installation.lasting_url else ()
    is_doubtful = len(discovery.found) > 1 or bool(discovery.findings)
    return Reached(_options(endpoints, credentials, connection), discovery.reasons, installation, named, is_doubtful)


def _found_in_dns(connection: ConnectionSettings, domain: str) -> ConnectionSettings:
    """Return the connection settings with the endpoints found in DNS for `domain`. Raises `EndpointsNotInDns`."""
    needs_tls = connection.insecure_discovery is False
    endpoints = endpoints_in_dns(domain, connection.discovery_srv_name or "", needs_tls=needs_tls)
    origin = f"DNS, via {connection.origin('discovery_srv')}"
    return replace(connection, endpoints=endpoints, origins={**connection.origins, "endpoints": origin})


def _use_given_endpoints(connection: ConnectionSettings, root: Path) -> Reached:
    endpoints = connection.endpoints or ()
    origin = connection.origin("endpoints")
    given, _ = _complete_credentials(connection, Credentials())
    reasons: tuple[str, ...] = (f"etcd: {', '.join(endpoints)} (from {origin})",)
    plain = _options(endpoints, given, connection)
    if any(endpoint.host.endswith(CONTAINER_DOMAIN) for endpoint in plain.endpoints):
        return Reached(_with_container_addresses(plain, root), reasons, container_urls=endpoints)
    if _gives_certificates(connection) or not any(endpoint.is_tls for endpoint in plain.endpoints):
        return Reached(plain, reasons)
    installation = discover(root, endpoints=endpoints).chosen
    if installation is None or installation.problem is not None or not installation.credentials.cert:
        return Reached(plain, reasons)
    if not _has_members_on(installation, {endpoint.host for endpoint in plain.endpoints}):
        return Reached(plain, reasons)
    credentials, _ = _complete_credentials(connection, installation.credentials)
    reasons = (*reasons, f"using the certificates of {installation}, which belongs to this cluster")
    return Reached(_options(endpoints, credentials, connection), reasons, installation)


def _has_members_on(etcd: Installation, hosts: set[str]) -> bool:
    """Check whether all `hosts` belong to the same cluster as `etcd`.

    The member list on disk is also checked because etcd's flags list only the members that existed when it first
    started.
    """
    unnamed = hosts - hosts_of_cluster(etcd.flags) - {Endpoint.parse(url).host for url in etcd.client_urls}
    if not unnamed or etcd.data_dir is None:
        return not unnamed
    return unnamed <= {host_of(url) for one in members_on_disk(etcd) for url in (*one.peer_urls, *one.client_urls)}


def _with_container_addresses(options: ConnectionOptions, root: Path) -> ConnectionOptions:
    """Return `options` with each container name replaced by the container's current address."""
    endpoints, credentials = [], options.credentials
    for endpoint in options.endpoints:
        name = endpoint.host.removesuffix(CONTAINER_DOMAIN)
        etcd = docker.find_container(HostFiles(root), name) if name != endpoint.host else None
        endpoints.append(endpoint if etcd is None else Endpoint.parse(etcd.endpoint))
        if etcd is not None:
            credentials = replace(credentials, server_name=etcd.credentials.server_name)
    return replace(options, endpoints=tuple(endpoints), credentials=credentials)


def _use_default_endpoint(
    connection: ConnectionSettings, discovery: Discovery, listens: Callable[[Endpoint], bool], root: Path
) -> Reached:
    endpoint = machine.default_endpoint()
    if endpoint is None:
        raise _no_etcd(discovery, "etcd is not installed on this host")
    credentials, _ = _complete_credentials(connection, Credentials())
    options = _options((endpoint,), credentials, connection)
    if listens(options.endpoints[0]):
        reason = f"etcd: {options.endpoints[0]} (a server is listening at etcd's default address)"
        reasons = (*discovery.reasons[1:], reason)  # Drop the first reason, which is "no etcd was found".
        return Reached(options, reasons, is_doubtful=bool(discovery.findings))
    if (reached := _use_running_process(connection, discovery, root)) is not None:
        return reached
    elsewhere = addresses_with_server(options.endpoints[0].port)
    if elsewhere:
        raise errors.NoEtcdFound(
            f"no etcd endpoint was specified, and the default address {options.endpoints[0].address} is not responding",
            why=f"a server on this host is listening on {', '.join(elsewhere)} instead",
            next_step=f"if that server is your etcd, add `{fragment('--endpoints {}', elsewhere[0])}`",
        )
    raise _no_etcd(discovery, f"etcd is not installed on this host, and {options.endpoints[0]} is not responding")


def _use_running_process(connection: ConnectionSettings, discovery: Discovery, root: Path) -> Reached | None:
    """Fall back to a manually started etcd process on this host, as `doctor` and `recover` do. Raises
    `InstallationUnclear` if several such processes are running.
    """
    if discovery.server is not None or discovery.findings:
        return None
    running = [found.etcd for found in trusted_etcds(LocalHost(root))]
    if not running:
        return None
    if len(running) > 1:
        raise errors.InstallationUnclear(
            f"no etcd endpoint was specified, and {len(running)} manually started etcd processes are running on this host",
            why="; ".join(f"process {etcd.process} is listening on {etcd.endpoint}" for etcd in running),
            next_step=f"choose one, for example with `{fragment('--endpoints {}', running[0].endpoint)}`",
        )
    reason = f"etcd: {running[0].endpoint} (manually started process {running[0].process})"
    reached = _use_installation(connection, running[0], discovery)
    return replace(reached, reasons=(reason,), is_doubtful=True)


def _no_etcd(discovery: Discovery, usual_reason: str) -> errors.BackstayError:
    passed_over = "; ".join(str(finding) for finding in discovery.findings)
    why, step = _without_etcd(discovery)
    return errors.NoEtcdFound(
        "no etcd endpoint was specified, and etcd was not found on this host",
        why=passed_over or why or usual_reason,
        next_step="" if passed_over else step,
        details=f"looked for etcd in {', '.join(discovery.looked_at)}",
    )


def _without_etcd(discovery: Discovery) -> tuple[str, str]:
    """Return the reason why this Kubernetes host does not run etcd, and a suggested next step. Both strings are empty
    if it is not recognised as a Kubernetes host.
    """
    if discovery.has_dqlite:
        return microk8s.WHY, microk8s.NEXT_STEP
    server = discovery.server
    if server is None:
        return docker.hint_about_node(discovery.cluster_node) if discovery.cluster_node else ("", "")
    restart = suggest(ROUTINE, "sudo systemctl restart {}", server.unit)
    if server.has_etcd:
        log = suggest(READ_ONLY, "journalctl -u {}", server.unit)
        return (
            f"{server.program} is configured to use etcd but has not yet been started with that configuration",
            f"run `{restart}`; if that fails, check `{log}` for the cause",
        )
    why = f"this {server.program} server stores Kubernetes objects in {server.datastore}"
    if server.database is None:
        return why, "take backups on the hosts that run that database"
    return (
        f"{why} ({server.database}), and backstay only backs up etcd",
        f"to migrate from SQLite to etcd, add `cluster-init: true` to {server.configuration} and run `{restart}`. The "
        "migration cannot be undone. If you keep using SQLite, back it up by stopping k3s and copying `db` and "
        f"`token` from {server.directory}",
    )


def given_credentials(connection: ConnectionSettings) -> Credentials:
    """Return only the credentials specified in `connection`, with absolute paths so that they can be stored in a journal."""
    given, _ = _complete_credentials(connection, Credentials())
    cacert, cert, key = (str(Path(path).absolute()) if path else "" for path in (given.cacert, given.cert, given.key))
    return replace(given, cacert=cacert, cert=cert, key=key)


def _gives_certificates(connection: ConnectionSettings) -> bool:
    given = (connection.cacert, connection.cert, connection.key, connection.insecure_skip_tls_verify)
    return any(value is not None for value in given)


def _complete_credentials(connection: ConnectionSettings, found: Credentials) -> tuple[Credentials, bool]:
    """Return the given credentials with missing values filled in from `found`, and whether any certificate from `found`
    was used.
    """
    has_own = connection.cert is not None or connection.key is not None
    credentials = Credentials(
        cacert=connection.cacert if connection.cacert is not None else found.cacert,
        cert=(connection.cert or "") if has_own else found.cert,
        key=(connection.key or "") if has_own else found.key,
        user=connection.user or "",
        password=connection.password or "" if connection.user else "",
        token=connection.auth_jwt_token or "",
        insecure_skip_tls_verify=bool(connection.insecure_skip_tls_verify),
        # As in etcdctl, `--insecure-discovery=false` requires the server certificate to be valid for the domain.
        server_name=connection.discovery_srv or "" if connection.insecure_discovery is False else found.server_name,
    )
    is_found = bool(found.cert and not has_own) or bool(found.cacert and connection.cacert is None)
    return credentials, is_found


def _options(endpoints: tuple[str, ...], credentials: Credentials, connection: ConnectionSettings) -> ConnectionOptions:
    if connection.insecure_transport is False:  # As in etcdctl, use TLS unless the endpoint begins with http://.
        endpoints = tuple(str(Endpoint.parse(text, default_scheme="https")) for text in endpoints)
    options = ConnectionOptions.of(endpoints, credentials)
    timeouts = {
        "dial_timeout_seconds": connection.dial_timeout_seconds or None,  # A timeout of 0 selects the default.
        "command_timeout_seconds": connection.command_timeout_seconds,
        "keepalive_interval_seconds": connection.keepalive_time_seconds,
        "keepalive_timeout_seconds": connection.keepalive_timeout_seconds,
    }
    seconds: dict[str, Any] = {name: value for name, value in timeouts.items() if value is not None}
    return replace(options, **seconds)
