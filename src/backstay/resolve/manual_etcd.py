"""Determine whether a command targets a manually started etcd, and save that etcd's command line when it is backed up."""

import logging
import os
import socket
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from backstay import errors
from backstay.config.model import Cluster
from backstay.durable.state_directory import StateDirectory
from backstay.errors.suggest import OWN, Command, advice, fragment, suggest
from backstay.etcd.connection_options import ConnectionOptions, Credentials, share_an_endpoint
from backstay.host import Host, LocalHost, Process
from backstay.host.discovery import EtcdHost, HostFiles, Installation, discover
from backstay.host.discovery.docker import first_process_of
from backstay.host.discovery.systemd import SETTINGS_FILES
from backstay.host.last_backed_up import LastBackedUp, forget_backed_up, last_backed_up, save_backed_up
from backstay.host.manual import ManualEtcd, ManualHost, hidden_etcds, save_start, saved_etcds, trusted_etcds
from backstay.resolve.host_root import host_root
from backstay.resolve.repositories import Access
from backstay.resolve.repository_names import named_cluster
from backstay.runtime import file_status, machine
lazy from backstay.cluster.api_server import read_api_server
lazy from backstay.host.control_plane import is_locked
lazy from backstay.host.discovery.urls import EVERYWHERE, host_of, port_of, urls_of
lazy from backstay.https.loopback import is_loopback

_log = logging.getLogger(__name__)

_DATABASE = "member/snap/db"


def remember_start(options: ConnectionOptions, environment: Mapping[str, str], configuration: str) -> bool:
    """Check whether the etcd that `options` connects to was started manually on this host, and if so, save its command
    line.

    `configuration` is the resolved path of the backstay.toml used to back up this etcd, or an empty string.
    """
    state = machine.state_directory(environment)
    host = LocalHost(host_root(environment))
    urls = [str(endpoint) for endpoint in options.endpoints]
    running = [found for found in trusted_etcds(host) if _listens_at(found.etcd, urls, host)]
    hidden = [process for process in hidden_etcds(host) if _may_listen_at(process, urls, host)]
    last = last_backed_up(state, configuration, urls)
    if not (running or hidden or last):
        return False
    discovery = discover(host.root)
    installed = _installed(discovery, host)
    by_hand = next((found for found in running if found.data_directory not in installed), None)
    supervised = _supervised_processes(discovery, host)
    if by_hand is not None:
        save_start(_with_configurations(by_hand, saved_etcds(state), configuration), state)
    if by_hand is not None and by_hand.etcd.process not in supervised:
        save_backed_up(state, configuration, urls, by_hand.data_directory)
    elif any(_is_in_use(etcd.data_dir) for etcd in _installed_at(discovery, urls, host)):
        if last is not None:
            forget_backed_up(last)
    elif hidden := [process for process in hidden if process.pid not in supervised]:
        save_backed_up(state, configuration, urls, _directory_in_use(hidden, saved_etcds(state), urls, host))
    return by_hand is not None


def configuration_in_use(access: Access) -> str:
    """Return the resolved path of backstay.toml, or an empty string if there is none."""
    try:
        return os.path.realpath(access.configuration_file())
    except errors.BackstayError, OSError:
        return ""


def host_for(
    access: Access,
    *,
    data_dir: Path | None = None,
    cluster: str = "",
    endpoints: Sequence[str] = (),
    saves: bool = False,
    only_examines: bool = False,
) -> LocalHost:
    """Return the host that `doctor` or `recover` should work on. The result is a `ManualHost` if the target is a
    manually started single-member etcd.

    The target is identified by `data_dir`, by `endpoints` or by the endpoints in backstay.toml, in that order. Without
    any of these, every manually started etcd may be a candidate. If both a manually started etcd and an installed one
    match, `only_examines` selects one without raising an error.

    Set `saves` to save etcd's command line before the operator is asked to stop etcd.

    May raise `InstallationUnclear` if several instances match, or if the last backup was taken from another etcd.
    """
    host = LocalHost(access.root)
    state = machine.state_directory(access.environment)
    known = _known(host, state)
    if not known and not os.path.exists(StateDirectory(state).manual_starts):
        return host
    found = _Found(host, state, known, discover(host.root))
    clusters = configured_clusters(access, cluster)
    file = configuration_in_use(access) if clusters else ""
    urls = endpoints or [url for one in clusters for url in one.endpoints]

    last = None
    if data_dir is not None:
        fitting = _with_directory(found, data_dir)
    else:
        if len(clusters) <= 1:
            last = _last_backed_up(found, file, urls, is_named=bool(cluster), only_examines=only_examines)
        fitting = _at_address(found, last, urls)
    if endpoints or not file:
        fitting = _running_if_any(fitting)
    if last is not None:
        fitting = _with_last_first(fitting, last, found.installed)
    if not fitting:
        return host

    _refuse_unknown_cluster(access, cluster)
    if file and data_dir is None and not endpoints:
        fitting = _of_configuration(fitting, file)
    chosen = _only_one(fitting, file)
    if saves:
        _save_if_running(found, chosen, last, file)
    return _host_of(found, chosen, last, file, clusters)


class _Found:
    """The etcd instances on a host.

    `known` lists all manually started instances. `singles` lists only the single-member clusters among them that
    `doctor` and `recover` can operate on.
    """

    def __init__(self, host: LocalHost, state: Path, known: Sequence[ManualEtcd], discovery: EtcdHost) -> None:
        self.host = host
        self.state = state
        self.known = known
        self.discovery = discovery
        self.installed = _installed(discovery, host)
        self.has_installation = _has_installation(discovery, host)
        self.singles = [one for one in known if one.data_directory not in self.installed and one.etcd.member_count == 1]


def _with_directory(found: _Found, data_dir: Path) -> list[ManualEtcd]:
    """Return the manually started single-member etcd instances whose data directory is `data_dir`.

    An empty result is normally not an error, because the directory may belong to an installed etcd. However,
    `InstallationUnclear` is raised for a non-root user on a host that has only manually started instances.
    """
    fitting = [one for one in found.singles if one.data_directory == data_dir.resolve()]
    if found.known and not fitting and not found.has_installation and os.geteuid() != 0:
        raise errors.InstallationUnclear(
            f"`{data_dir}` is not the data directory of a manually started single-member etcd",
            why=f"known data directories: {', '.join(dict.fromkeys(str(one.data_directory) for one in found.known))}",
            next_step="correct or omit --data-dir",
        )
    return fitting


def _last_backed_up(
    found: _Found, file: str, urls: Sequence[str], *, is_named: bool, only_examines: bool
) -> LastBackedUp | None:
    """Return the manually started etcd that was last backed up with the configuration `file`, or None if there is none
    or the command should not target it. May raise `InstallationUnclear` for an ambiguous target.
    """
    installed_urls = [url for etcd in found.discovery.found for url in etcd.client_urls]
    last = last_backed_up(found.state, file, urls or installed_urls)
    if last is None:
        return None
    if any(one.data_directory == last.directory and one not in found.singles for one in found.known):
        return None  # Since that backup, this etcd has become a managed installation or gained other members.
    if not found.has_installation:
        return last
    may_ask = bool(file) and not only_examines
    if _displaces_installation(last, found.discovery, found.host, is_named=is_named, may_ask=may_ask):
        return last
    return None


def _at_address(found: _Found, last: LastBackedUp | None, urls: Sequence[str]) -> list[ManualEtcd]:
    """Return the manually started single-member etcd instances that the command may be meant for.

    They are matched against the address from which the last backup was taken, or else against `urls`. If neither is
    known, all instances match.

    On a host that also has an installed etcd, the installation is the default target. If there is no previous backup,
    the result is then empty unless a non-root user gives `urls`.
    """
    if last is not None:
        return [one for one in found.singles if _listens_at(one.etcd, last.endpoints, found.host)]
    if found.has_installation and (os.geteuid() == 0 or not urls):
        return []  # A manually started test instance must not be selected instead of the control plane's etcd.
    if urls:
        return [one for one in found.singles if _listens_at(one.etcd, urls, found.host)]
    return found.singles


def _running_if_any(fitting: list[ManualEtcd]) -> list[ManualEtcd]:
    return [one for one in fitting if one.etcd.process] or fitting


def _refuse_unknown_cluster(access: Access, cluster: str) -> None:
    """Reject an unknown cluster name so that a typo does not select the only etcd instance."""
    if cluster and (configuration := access.find_configuration()) is not None and configuration.clusters:
        named_cluster(configuration, cluster, access.configuration_file())


def _save_if_running(found: _Found, chosen: ManualEtcd, last: LastBackedUp | None, file: str) -> None:
    """Save the command line of the chosen etcd instance, if it is running.

    A backup normally records which configuration file an instance belongs to when it saves the command line. If the
    last backup could not do so, also associate the instance with `file` now.
    """
    if not chosen.etcd.process:
        return
    if last is not None and not _is_saved(last, found.known):
        chosen = _with_configurations(chosen, found.known, file)
    save_start(chosen, found.state)


def _host_of(
    found: _Found, chosen: ManualEtcd, last: LastBackedUp | None, file: str, clusters: Sequence[Cluster]
) -> ManualHost:
    """Return the `ManualHost` for the selected etcd. Data directories that this etcd used earlier may serve as recovery
    sources, but the directories of other etcd instances may not.
    """
    others = [one.data_directory for one in found.known if not _is_same(one, chosen, file)]
    neighbours = frozenset(filter(None, (*found.installed, *others)))
    used = {one.data_directory for one in found.known}
    if last is not None and last.directory:
        used.add(last.directory)
    former = sorted(used - neighbours - {chosen.data_directory})
    etcd = _as_configured(chosen.etcd, clusters, found.host)
    return ManualHost(found.host.root, etcd, found.state, neighbours, former)


def refuse_member_of_several(host: Host, source: str) -> None:
    """Raise `LayoutUnsupported` if this host's only etcd is a manually started member of a multi-member cluster.

    `recover` cannot stop and start the other members, so the error includes the command that restores `source` for all
    of them.
    """
    if isinstance(host, ManualHost):
        return
    members = [found.etcd for found in trusted_etcds(host) if found.etcd.member_count > 1]
    if not members or _has_installation(discover(host.root), host):
        return
    etcd = members[0]
    restore = suggest(
        OWN,
        "backstay restore {} --all-members --initial-cluster {} --to restored/",
        source or Command("SOURCE"),
        etcd.flags["initial-cluster"],
    )
    raise errors.LayoutUnsupported(
        "recover does not support manually started members of a multi-member cluster",
        where=str(etcd.data_dir),
        why=f"process {etcd.process} is member {etcd.name} of a {etcd.member_count}-member cluster and is not managed "
        "by a systemd unit or manifest",
        next_step=advice(
            "to restore the whole cluster, run `{}`, which creates a new data directory for each member. Then stop "
            "all members and start each one with --data-dir set to its new directory. If the other members are "
            "healthy, remove this member and add it again instead",
            restore,
        ),
    )


def refuse_unknown_start(host: Host, access: Access) -> None:
    """Raise `NoEtcdFound` if backstay.toml specifies a local etcd whose command line and data directory are unknown.

    Without this check, `recover` would assume that it is setting up a new control plane and ask for root privileges.
    The check applies only to a non-root user with one configured cluster that does not back up control-plane files.
    """
    if isinstance(host, ManualHost) or os.geteuid() == 0:
        return
    clusters = configured_clusters(access)
    if (
        len(clusters) != 1
        or clusters[0].companions
        or not all(is_loopback(host_of(url)) for url in clusters[0].endpoints)
    ):
        return
    if not _has_installation(discover(host.root), host):
        raise errors.NoEtcdFound(
            f"cannot determine how the etcd at {clusters[0].endpoints[0]} is started or where its data is stored",
            why="backstay did not find a single-member etcd running as the current user at that address, and no "
            "backup run has recorded the etcd command line on this host",
            next_step="start etcd as usual, even if its data directory is empty (rename a corrupt directory first), "
            "then run the same command again. If etcd runs as another user, run the command as that user",
        )


def configured_clusters(access: Access, name: str = "") -> list[Cluster]:
    """Return the clusters in backstay.toml, or only the cluster called `name`. The result is empty if the file is
    missing or invalid.
    """
    configuration = access.find_configuration()
    clusters = configuration.clusters.values() if configuration is not None else ()
    return [cluster for cluster in clusters if name in ("", cluster.name)]


def _known(host: Host, state: Path) -> list[ManualEtcd]:
    """Return the manually started etcd instances. Running instances come first, followed by the instances saved in the
    state directory. Of the saved instances, those that have been backed up come first.
    """
    saved = sorted(saved_etcds(state), key=lambda one: not one.configurations)
    return [*(_with_configurations(one, saved) for one in trusted_etcds(host)), *saved]


def _with_configurations(running: ManualEtcd, saved: Iterable[ManualEtcd], new: str = "") -> ManualEtcd:
    earlier = (file for one in saved if one.data_directory == running.data_directory for file in one.configurations)
    return running._replace(configurations=frozenset(filter(None, (*earlier, new))))


def _of_configuration(fitting: Sequence[ManualEtcd], file: str) -> list[ManualEtcd]:
    """Return the etcd instances that belong to the configuration `file` or do not belong to any configuration. Raises
    `InstallationUnclear` if there are none.

    A matching address is not enough to identify an instance, because different instances may use etcd's default port at
    different times.
    """
    if own := [one for one in fitting if file in one.configurations or not one.configurations]:
        return own
    other = fitting[0]
    raise errors.InstallationUnclear(
        f"the configuration `{file}` has never been used to back up the etcd instance in `{other.data_directory}`",
        why="that etcd instance uses the same address, but its backups are configured in "
        f"{', '.join(sorted(other.configurations))}",
        next_step=f"to use that etcd, add {fragment('--data-dir {}', other.data_directory)}. Otherwise, start your "
        "etcd as usual, even if its data directory is empty, and run the same command again",
    )


def _installed(discovery: EtcdHost, host: Host) -> set[Path | None]:
    """Return the data directories of the etcd installations found on this host. A remote installation is represented by
    None.

    A settings file alone does not count as an installation, because it does not start etcd.
    """
    settings = set(map(host.path, SETTINGS_FILES))
    return {etcd.data_dir and etcd.data_dir.resolve() for etcd in discovery.found if etcd.found_in not in settings}


def _installed_at(discovery: EtcdHost, urls: Sequence[str], host: Host) -> list[Installation]:
    directories = _installed(discovery, host) - {None}
    local = (etcd for etcd in discovery.found if etcd.data_dir and etcd.data_dir.resolve() in directories)
    return [etcd for etcd in local if _listens_at(etcd, urls, host)]


def _supervised_processes(discovery: EtcdHost, host: Host) -> set[int | None]:
    """Return the PIDs of static pods and of the systemd units and containers that discovery found."""
    units = {etcd.unit for etcd in discovery.found if etcd.unit}
    files = HostFiles(host.root)
    in_docker = {first_process_of(files, etcd.container) for etcd in discovery.found if etcd.container}
    return in_docker | {process.pid for process in host.processes() if process.static_pod or process.unit in units}


def _is_in_use(directory: Path | None) -> bool:
    return directory is not None and is_locked(directory / _DATABASE)


def _may_listen_at(hidden: Process, urls: Sequence[str], host: Host) -> bool:
    """Check whether an etcd process may be listening at one of `urls`, given that its environment cannot be read.

    If the process has no `--listen-client-urls` flag, an environment variable could set any local address, so every
    local URL counts as a match.
    """
    if listening := hidden.flag("listen-client-urls"):
        ports = set(map(port_of, listening.split(",")))
        urls = [url for url in urls if port_of(url) in ports]
    return any(_leads_here(host_of(url), host) for url in urls)


def _directory_in_use(
    hidden: Sequence[Process], saved: Iterable[ManualEtcd], urls: Sequence[str], host: Host
) -> Path | None:
    """Infer the data directory of the etcd at `urls` when the process's working directory cannot be read.

    The candidates are directories saved earlier and absolute `--data-dir` paths. Return the candidate whose database is
    locked, or None unless there is exactly one.
    """
    earlier = [one.data_directory for one in saved if _listens_at(one.etcd, urls, host)]
    typed = [Path(named).resolve() for one in hidden if (named := one.flag("data-dir") or "").startswith("/")]
    in_use = {directory for directory in (*earlier, *typed) if _is_in_use(directory)}
    return in_use.pop() if len(in_use) == 1 else None


def _displaces_installation(
    last: LastBackedUp, discovery: EtcdHost, host: Host, *, is_named: bool, may_ask: bool
) -> bool:
    """Check whether the command should target the etcd that was last backed up, rather than an etcd installed on this
    host.

    If the target is ambiguous and `may_ask` is set, `InstallationUnclear` is raised.
    """
    if _is_unused_since(last.since, discovery, host):
        return True
    rivals = _installed_at(discovery, last.endpoints, host)
    if rivals and may_ask:
        raise _two_etcds(last, rivals[0])
    return is_named and not rivals


def _is_saved(last: LastBackedUp, known: Iterable[ManualEtcd]) -> bool:
    return any(one.data_directory == last.directory and not one.etcd.process for one in known)


def _with_last_first(
    fitting: Sequence[ManualEtcd], last: LastBackedUp, installed: set[Path | None]
) -> list[ManualEtcd]:
    """Sort the manually started etcd instances so that outdated ones come last. An instance is up to date if it is
    running, was the last one to be backed up, or has been seen after `last.since`.

    Raises `InstallationUnclear` if the only candidates are outdated instances or locally installed ones, because the
    last backup was then taken from a different etcd.
    """

    def is_current(one: ManualEtcd) -> bool:
        return bool(one.etcd.process) or one.data_directory == last.directory or one.saved_at > last.since

    older = [*(one.data_directory for one in fitting), *filter(None, installed)]
    if older and not any(map(is_current, fitting)):
        raise _start_unknown(last, older)
    return sorted(fitting, key=lambda one: not is_current(one))


def _is_unused_since(since: float, discovery: EtcdHost, host: Host) -> bool:
    """Check whether the installed etcd has been unused since the given time. For example, a package may have left
    behind a unit that is never started.

    This relies on etcd writing to its database on every start.
    """
    if discovery.findings or discovery.server or discovery.k0s or discovery.static_pods:
        return False
    try:
        if read_api_server(discovery, HostFiles(host.root)) is not None:
            return False
        databases = [directory / _DATABASE for directory in _installed(discovery, host) if directory is not None]
        return not any(is_locked(one) or one.stat().st_mtime >= since for one in databases if file_status.exists(one))
    except OSError, ValueError:
        return False


def _two_etcds(last: LastBackedUp, installed: Installation) -> errors.BackstayError:
    choices = (fragment("--data-dir {}", directory) for directory in (installed.data_dir, last.directory) if directory)
    return errors.InstallationUnclear(
        f"the last backup of {last.endpoints[0]} was taken from a different etcd instance, not from the etcd that is "
        "installed on this host",
        why="the backed-up instance was started manually and stores its data in "
        f"{last.directory or 'an unknown directory'}, whereas the {installed} uses {installed.data_dir}",
        next_step="choose one: " + " or ".join(choices),
    )


def _start_unknown(last: LastBackedUp, others: Sequence[Path]) -> errors.BackstayError:
    place = f"stores its data in {last.directory}" if last.directory else "stores its data in an unknown directory"
    return errors.InstallationUnclear(
        f"the etcd instance that was backed up last {place}, but backstay cannot determine how to start that instance",
        why="the backup process did not have permission to read the etcd settings. These data directories were "
        f"recorded earlier and may be out of date: {', '.join(map(str, others))}",
        next_step="start etcd as usual. If etcd fails to start, rename its data directory and try again with an "
        "empty directory. Then rerun this command. To use a different directory, add "
        f"{fragment('--data-dir {}', others[0])}",
    )


def _has_installation(discovery: EtcdHost, host: Host) -> bool:
    return bool(_installed(discovery, host) or discovery.findings or discovery.server or discovery.k0s)


def _only_one(fitting: Sequence[ManualEtcd], file: str) -> ManualEtcd:
    """Return the first etcd instance in the list, after checking that all other entries describe the same etcd. Raises
    `InstallationUnclear` if they do not.
    """
    chosen = fitting[0]
    others = [one for one in fitting if not _is_same(one, chosen, file)]
    if not others:
        return chosen
    choices = {one.data_directory: one.etcd.endpoint for one in (chosen, *others)}
    raise errors.InstallationUnclear(
        f"this host has {len(choices)} manually started etcd instances",
        why="; ".join(f"{url} stores its data in {directory}" for directory, url in choices.items()),
        next_step="choose one: " + " or ".join(fragment("--data-dir {}", directory) for directory in choices),
    )


def _is_same(one: ManualEtcd, other: ManualEtcd, file: str) -> bool:
    """Check whether two entries describe the same etcd instance.

    Entries with the same data directory always do. Entries with different data directories do if they share a client
    address and their only recorded configuration is `file`.
    """
    if one.data_directory == other.data_directory:
        return True
    is_one_project = one.configurations | other.configurations == {file}
    return is_one_project and share_an_endpoint(one.etcd.client_urls, other.etcd.client_urls)


def _as_configured(etcd: Installation, clusters: Iterable[Cluster], host: Host) -> Installation:
    """Return `etcd` with the address and certificates that are configured for its backups."""
    for cluster in clusters:
        if urls := [url for url in cluster.endpoints if _listens_at(etcd, [url], host)]:
            cacert, cert, key = (str(path or "") for path in (cluster.cacert, cluster.cert, cluster.key))
            credentials = Credentials(cacert=cacert, cert=cert, key=key).with_defaults(etcd.credentials)
            whole = (url for url in urls if "://" in url)
            return replace(etcd, client_urls=tuple(dict.fromkeys((*whole, *etcd.client_urls))), credentials=credentials)
    return etcd


def _listens_at(etcd: Installation, urls: Sequence[str], host: Host) -> bool:
    if share_an_endpoint(urls, etcd.client_urls):
        return True
    open_ports = {port_of(url) for url in urls_of(etcd.flags, "listen-client-urls") if host_of(url) in EVERYWHERE}
    return any(port_of(url) in open_ports and _leads_here(host_of(url), host) for url in urls)


def _leads_here(name: str, host: Host) -> bool:
    try:
        addresses = {str(address[0]) for *_, address in socket.getaddrinfo(name, None)}
    except (OSError, ValueError) as problem:
        _log.info("cannot resolve %s: %s", name, problem)
        return False
    return any(is_loopback(address) or address in host.addresses() for address in addresses)
