"""Determines what `doctor` examines: either the specified files, or this host's etcd and the backups that backstay.toml
lists for it.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from datetime import datetime
from functools import partial
from operator import methodcaller
from pathlib import Path
from time import monotonic

from backstay import errors
from backstay.backups.agent.backup_times import backup_times
from backstay.backups.create.host_state import furthest_point
from backstay.config.model import Cluster
from backstay.doctor.probes.gather import Search
from backstay.doctor.probes.machine import started_by_hand, unmanaged_etcd
from backstay.doctor.vitals.history import read_history
from backstay.durable.state_directory import StateDirectory
from backstay.errors.findings import Finding
from backstay.errors.suggest import NO_COMMAND, advice
from backstay.errors.unknown import Unknown
from backstay.etcd.connection_options import ConnectionOptions, share_an_endpoint
from backstay.history.fingerprint import Fingerprint
from backstay.history.holds import Suspicion, warnings_among
from backstay.history.key_loss import KeyCount
from backstay.history.last_backups import LastBackup
from backstay.host import Host, LocalHost
from backstay.host.discovery import EtcdHost, Installation, InstallationKind, discover
from backstay.host.probe import PROGRAM_SECONDS, Probe
from backstay.jobs.recovery.own_backups import former_members, own_backups, remembered_members
from backstay.jobs.recovery.saved_files import last_report, read_saved_backups
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.recover.host.facts import files_of
from backstay.resolve.clusters import Reached, reach
from backstay.resolve.configured_backups import (
    ConfiguredBackups,
    find_configured_backups,
    silent_repositories,
)
from backstay.resolve.connection_options import ConnectionSettings
from backstay.resolve.login import configured_connection, with_configured_login
from backstay.resolve.manual_etcd import configured_clusters, host_for
from backstay.resolve.repositories import Access
from backstay.runtime import file_status
from backstay.runtime.workers import ThreadedWorkers
from backstay.telemetry import SilentReporter
lazy from backstay.jobs.backup.destinations import ConfiguredCopy, Wiring, promised_to
lazy from backstay.jobs.status.configured import cluster_status
lazy from backstay.jobs.status.remembered import remembered_problems

_BREAKS_SECONDS = 6.0


def host_to_examine(connection: ConnectionSettings, environment: Mapping[str, str]) -> LocalHost:
    """Call `host_for` with a deadline and fall back to the local host on timeout. A hung file system is reported later
    by the checks.
    """
    access = Access.from_arguments((), environment)
    find = partial(host_for, access, endpoints=connection.endpoints or (), only_examines=True)
    try:
        host = Probe("the etcd process", find, monotonic() + PROGRAM_SECONDS, NO_COMMAND).result_or_error()
    except errors.InstallationUnclear as problem:
        if configured_clusters(access) and not connection.names_etcd:
            problem.next_step = "select one with --data-dir DIR, or select a running one with --endpoints URL"
            raise
        return LocalHost(access.root)
    return LocalHost(access.root) if isinstance(host, Unknown) or connection.discovery_srv else host


def search_for(
    connection: ConnectionSettings,
    data_dir: Path | None,
    snapshot: Path | None,
    backups: tuple[Path, ...],
    host: Host,
    environment: Mapping[str, str],
    *,
    selects: bool = False,
    identities: tuple[str, ...] = (),
) -> Search:
    """Determine what `doctor` examines. The `looked_at` field of the result explains the choice.

    `data_dir` normally makes `doctor` examine only the files in that directory. If the host has several etcd instances
    or `selects` is true, it instead selects the instance that uses that directory.

    `identities` are the private keys given with `--identity`, which decrypt the control-plane files in the backups.
    """
    if data_dir is not None and snapshot is not None:
        raise errors.Usage(
            "--data-dir and --snapshot cannot be used together", next_step="run the command separately for each"
        )
    if snapshot is not None:
        return Search(snapshot=_existing(snapshot))
    discovery = discover(host.root, files=files_of(host, None), data_dir=data_dir, endpoints=connection.endpoints or ())
    if data_dir is not None and not (discovery.is_selected and (selects or discovery.selector)):
        if selects:
            raise errors.InstallationUnclear(f"`{data_dir}` is not an etcd data directory on this host")
        if data_dir.name == "member" and not file_status.exists(_existing(data_dir) / "member"):
            data_dir = data_dir.parent
        beside = find_configured_backups((), environment, host)
        return Search(data_dir=_existing(data_dir), repositories=beside.repositories)
    own_urls = discovery.chosen.client_urls if discovery.chosen is not None and not connection.names_etcd else ()
    connection = with_configured_login(connection, own_urls, environment)
    options: ConnectionOptions | None = None
    notes: tuple[str, ...] = discovery.reasons
    try:
        reached = _reach(connection, discovery, host, environment)
        options, notes = reached.options, reached.reasons
        if discovery.chosen is None and reached.installation is not None and reached.installation.process:
            discovery = replace(discovery, found=(reached.installation,), chosen=reached.installation)
    except errors.Usage:
        raise
    except errors.NoEtcdFound:
        pass
    except errors.BackstayError as problem:
        notes = (*notes, f"the members were not queried: {problem}")
    etcd, urls = _examined(discovery, connection, options, host)
    places = _backups_of(etcd, urls, environment, host)
    if places.repositories:
        notes = (
            *notes,
            advice(
                "according to backstay.toml, the backups are in {}; check them with `backstay status`",
                ", ".join(places.repositories),
            ),
        )
    access = Access.from_arguments(identities, environment).for_recovery(host.root)
    if places.configuration is not None:
        access = access.of(places.configuration)
    cluster = places.cluster
    remembered = own_backups(etcd, access, host, cluster.name if cluster else "")
    last_backups = tuple(backups[-1] for backups in remembered) or _before_upgrade(cluster, access)
    if connection.names_etcd and discovery.chosen is not None and not _reaches(options, discovery.chosen):
        last_backups = ()  # The user specified a different etcd.
    search = Search(
        discovery,
        options=options,
        looked_at=notes,
        backup_directories=tuple(places.folders),
        named_backups=backups,
        repositories=places.repositories,
        last_backups=last_backups,
        remembered_members=remembered_members(remembered),
        former_members=former_members(remembered),
        accepted_codes=cluster.accept_warnings if cluster else (),
        max_key_loss=cluster.max_key_loss if cluster else MAX_KEY_LOSS,
        samples=read_history(StateDirectory(access.state_directory).cluster(cluster.name).etcd_history).samples
        if cluster
        else (),
        backup_times=backup_times(access.state_directory, cluster.name) if cluster else None,
        read_breaks=partial(_proven_breaks, cluster, access, host) if cluster else tuple,
        read_released=partial(_ask_copies, cluster, access, host, methodcaller("released")) if cluster else tuple,
        counts_since=partial(_counts_since, cluster, access, host),
        read_problems=partial(_read_problems, places, last_backups, access, host),
    )
    if cluster is None:
        return search
    read_backups = partial(read_saved_backups, cluster, access, silent_repositories(cluster, host))
    return replace(
        search, last_report=last_report(cluster, access), read_backups=read_backups, given_up=cluster.given_up
    )


def _backups_of(
    etcd: Installation | None, urls: tuple[str, ...], environment: Mapping[str, str], host: Host
) -> ConfiguredBackups:
    """Find the configured backups of `etcd`.

    If etcd's manifest is missing, its address is only a guess based on kubeadm's default. When that address matches no
    cluster, fall back to the only cluster in backstay.toml.
    """
    places = find_configured_backups(urls, environment, host) if etcd or urls else ConfiguredBackups()
    if places.cluster is None and etcd is not None and etcd.kind is InstallationKind.KUBEADM_FILES:
        return find_configured_backups((), environment, host)
    return places


def _reach(connection: ConnectionSettings, discovery: EtcdHost, host: Host, environment: Mapping[str, str]) -> Reached:
    """Determine how to connect to etcd. If this host has no etcd and backstay.toml defines exactly one cluster, connect
    to that cluster instead of etcd's default address.
    """
    if discovery.chosen is None and discovery.server is None and not discovery.findings:
        clusters = configured_clusters(Access.from_arguments((), environment))
        if len(clusters) == 1:
            connection = configured_connection(clusters[0], connection, environment)
    return reach(connection, root=host.root, discovery=discovery)


def _examined(
    discovery: EtcdHost, connection: ConnectionSettings, options: ConnectionOptions | None, host: Host
) -> tuple[Installation | None, tuple[str, ...]]:
    """Return the etcd installation that `doctor` examines, and the client URLs to check. The installation is None if
    etcd runs on another host. The URLs are returned even then, because this host may hold backups of that etcd.
    """
    if etcd := discovery.chosen or unmanaged_etcd(discovery, options, host):
        return etcd, etcd.client_urls
    asked = connection.endpoints or (tuple(map(str, options.endpoints)) if options is not None else ())
    etcd = next((each for each in started_by_hand(host) if share_an_endpoint(asked, each.client_urls)), None)
    return etcd, (*asked, *(etcd.client_urls if etcd is not None else ()))


def _existing(path: Path) -> Path:
    if not file_status.exists(path):
        raise errors.SourceNotFound(f"`{path}` does not exist", where=str(path))
    return path


def _reaches(options: ConnectionOptions | None, etcd: Installation) -> bool:
    return options is not None and share_an_endpoint([str(options.endpoints[0])], etcd.client_urls)


def _proven_breaks(cluster: Cluster, access: Access, host: Host) -> tuple[Finding, ...]:
    breaks: tuple[Finding, ...] = _ask_copies(cluster, access, host, methodcaller("breaks"))
    return tuple(finding for finding in warnings_among(breaks) if not isinstance(finding, Suspicion))


def _counts_since(cluster: Cluster | None, access: Access, host: Host, time: datetime) -> Iterator[KeyCount]:
    if cluster is not None:
        yield from _ask_copies(cluster, access, host, methodcaller("key_counts", time))


def _read_problems(
    places: ConfiguredBackups, last_backups: Iterable[LastBackup], access: Access, host: Host
) -> tuple[Finding, ...]:
    """Return findings about problems with the backups. If the cluster is configured, destinations that have been
    removed from the configuration are ignored.
    """
    if (cluster := places.cluster) is None:
        return remembered_problems(last_backups, access, host)
    wiring = replace(Wiring.of(access, SilentReporter()), reads_only_new=True)
    silence = errors.StorageUnreachable("the file server is not responding")
    silent = dict.fromkeys(silent_repositories(cluster, host), silence)
    return cluster_status(cluster, promised_to(cluster), wiring, unreachable=silent).problems


def _before_upgrade(cluster: Cluster | None, access: Access) -> tuple[LastBackup, ...]:
    """Reconstruct the record of this host's last backup after an upgrade from backstay 0.3.0 or earlier.

    Those versions did not store a fingerprint (the revisions and hashes of the backed-up data), so the result has only
    a revision to compare.
    """
    point = furthest_point(access.state_directory, cluster.name) if cluster else None
    if cluster is None or point is None:
        return ()
    last = LastBackup(
        id="",
        name=f"the backup of {point.time:%Y-%m-%d}",
        cluster=cluster.name,
        location=cluster.repositories[0].name,
        time=point.time,
        members=(),
        state=Fingerprint(revision=point.revision),
    )
    return (last,)


def _ask_copies[T](cluster: Cluster, access: Access, host: Host, ask: Callable[[object], Iterable[T]]) -> tuple[T, ...]:
    """Call `ask` on each repository that responds in time and return the combined results. `backstay status` reports
    the unreachable repositories.
    """

    def read(copy: ConfiguredCopy) -> tuple[T, ...]:
        with copy.open() as opened:
            return tuple(ask(opened))

    copies = Wiring.of(access, SilentReporter()).copies(cluster, promised_to(cluster))
    silent = silent_repositories(cluster, host)
    copies = [copy for copy in copies if copy.name not in silent]
    answers = ThreadedWorkers().work({copy.name: partial(read, copy) for copy in copies}, _BREAKS_SECONDS)
    return tuple(found for answer in answers.values() if isinstance(answer, tuple) for found in answer)
