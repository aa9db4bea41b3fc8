"""Takes a backup at the end of a recovery.

The new WAL cannot be replayed onto any older backup, so without a new backup a second failure would lose all later
writes.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.backups.agent.record_spool import send_entries
from backstay.backups.agent.repository_destination import RepositoryCopy
from backstay.backups.create.live_snapshot import ReadCluster, read_cluster
from backstay.config.model import Cluster
from backstay.errors.suggest import OWN, Command, suggest
from backstay.host import Host
from backstay.host.discovery import discover
from backstay.jobs.backup.destinations import ConfiguredCopy, Wiring, promised_to
from backstay.jobs.recovery.own_backups import possible_clusters
from backstay.recover.host.facts import files_of
from backstay.repository.record.entries import Entry
from backstay.resolve.clusters import reach
from backstay.resolve.configured_backups import (
    clusters_at,
    host_configuration,
    silent_repositories,
)
from backstay.resolve.login import configured_connection
from backstay.resolve.repositories import Access
from backstay.resolve.sources import Sources
from backstay.runtime.workers import ThreadedWorkers, outcome
from backstay.telemetry import Reporter, SilentReporter

_LEAST_SECONDS = 60.0
_SLOW_BYTES_PER_SECOND = 2e6
_RECORDING_SECONDS = 5.0


@dataclass(frozen=True, slots=True)
class RecoveryBackup:
    """The backups taken after a recovery, each as REPO@BACKUP, and an error message for each one that failed."""

    saved: tuple[str, ...] = ()
    problems: tuple[str, ...] = ()


def back_up_recovered(sources: Sources, host: Host, reporter: Reporter, data_dir: Path | None = None) -> RecoveryBackup:
    """Back up this host's etcd to each of its repositories in backstay.toml.

    Errors are returned instead of raised, because the recovery itself has succeeded.
    """
    result = outcome(partial(_back_up, sources, host, reporter, data_dir))
    return RecoveryBackup(problems=(str(result),)) if isinstance(result, errors.BackstayError) else result


def backup_commands(sources: Sources, host: Host) -> list[Command]:
    """Return the commands for taking the post-recovery backups later, if etcd is not running yet."""
    configured = outcome(partial(_configured, sources, host, None))
    if isinstance(configured, errors.BackstayError):
        return []
    access, clusters = configured
    if access.configuration is not None and len(access.configuration.clusters) == len(clusters) == 1:
        return [suggest(OWN, "backstay run --now")]
    return [suggest(OWN, "backstay run --now --cluster {}", cluster.name) for cluster in clusters]


def record_recovery(sources: Sources, host: Host, entry: Entry, data_dir: Path | None = None) -> None:
    """Add `entry` to the audit log of each repository configured for this host's etcd. Errors are ignored."""

    def send() -> None:
        access, clusters = _configured(sources, host, data_dir)
        wiring = Wiring.of(access, SilentReporter())
        for cluster in clusters:
            silent = silent_repositories(cluster, host)
            jobs = {
                copy.name: partial(send_entries, copy, [entry])
                for copy in wiring.copies(cluster, promised_to(cluster))
                if isinstance(copy, RepositoryCopy) and copy.name not in silent
            }
            ThreadedWorkers().work(jobs, _RECORDING_SECONDS)

    outcome(send)


def _back_up(sources: Sources, host: Host, reporter: Reporter, data_dir: Path | None) -> RecoveryBackup:
    access, clusters = _configured(sources, host, data_dir)
    results = [_back_up_cluster(cluster, sources, access, host, reporter) for cluster in clusters]
    return RecoveryBackup(
        saved=tuple(name for result in results for name in result.saved),
        problems=tuple(line for result in results for line in result.problems),
    )


def _configured(sources: Sources, host: Host, data_dir: Path | None) -> tuple[Access, Sequence[Cluster]]:
    """Return the `Access` for writing to the repositories, and the clusters in backstay.toml that match this host's etcd."""
    access = sources.access.for_recovery(host.root)
    located = host_configuration(access.config, access.environment, host)
    if located is None:
        return access, ()
    _, configuration = located
    etcd = discover(host.root, files=files_of(host, None), data_dir=data_dir).chosen
    urls = (*etcd.client_urls, etcd.lasting_url) if etcd is not None else ()
    is_only = len(configuration.clusters) == 1
    clusters = possible_clusters(configuration, urls, host, access) if is_only else clusters_at(configuration, urls)
    # Drop the private key, because taking a backup does not require it. The user may also have supplied it through a
    # pipe that cannot be read a second time.
    return replace(access.of(configuration), identity_files=(), passphrase=""), clusters


def _back_up_cluster(
    cluster: Cluster, sources: Sources, access: Access, host: Host, reporter: Reporter
) -> RecoveryBackup:
    wiring = Wiring.of(access, reporter)
    tools, copies = wiring.tools, wiring.copies(cluster, promised_to(cluster))
    connection = configured_connection(cluster, sources.connection, access.environment)
    options = reach(sources.complete(connection), root=host.root).options
    silent = silent_repositories(cluster, host)
    taken = tools.clock.now()

    def store(copy: ConfiguredCopy, source: ReadCluster) -> str:
        if copy.name in silent:
            raise errors.StorageUnreachable("the file server is not responding")
        with copy.open() as opened:
            return opened.store(source, taken).point

    try:
        with read_cluster(
            options, tools.spill, state=access.state_directory, clock=tools.clock, progress=tools.progress
        ) as source:
            tools.progress.begin("backing up the recovered cluster", None)
            max_wait = _LEAST_SECONDS + source.saved.size / _SLOW_BYTES_PER_SECOND
            results = ThreadedWorkers().work({copy.name: partial(store, copy, source) for copy in copies}, max_wait)
    finally:
        tools.progress.finish()
    return RecoveryBackup(
        saved=tuple(f"{name}@{result}" for name, result in results.items() if isinstance(result, str)),
        problems=tuple(f"{name}: {result}" for name, result in results.items() if not isinstance(result, str)),
    )
