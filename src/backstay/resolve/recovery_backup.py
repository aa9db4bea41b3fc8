"""Ends a recovery with a backup. The new log continues no older backup, so a second accident would lose all later writes."""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.backup.live_snapshot import CompanionOptions, ReadCluster, read_cluster
from backstay.config.model import Cluster
from backstay.durable import LocalDisk
from backstay.host import Host
from backstay.host.discovery import discover
from backstay.resolve.clusters import reach
from backstay.resolve.configured_backups import (
    clusters_at,
    host_configuration,
    possible_clusters,
    silent_repositories,
    with_saved_variables,
)
from backstay.resolve.destinations import ConfiguredCopy, Wiring, promised_to, usual_tools
from backstay.resolve.repositories import Access
from backstay.resolve.repository_names import connection_to
from backstay.resolve.sources import Sources
from backstay.runtime.workers import ThreadedWorkers, outcome
from backstay.telemetry import Reporter

_LEAST_SECONDS = 60.0
_SLOW_BYTES_PER_SECOND = 2e6


@dataclass(frozen=True, slots=True)
class RecoveryBackup:
    """The new backups, each as REPO@BACKUP, and a line for each one that failed."""

    saved: tuple[str, ...] = ()
    problems: tuple[str, ...] = ()


def back_up_recovered(sources: Sources, host: Host, reporter: Reporter, data_dir: Path | None = None) -> RecoveryBackup:
    """Save this host's etcd to each repository that backstay.toml has for it. Raises nothing: the cluster is recovered anyway."""
    result = outcome(partial(_back_up, sources, host, reporter, data_dir))
    return RecoveryBackup(problems=(str(result),)) if isinstance(result, errors.BackstayError) else result


def _back_up(sources: Sources, host: Host, reporter: Reporter, data_dir: Path | None) -> RecoveryBackup:
    access = replace(sources.access, environment=with_saved_variables(sources.access.environment, host))
    located = host_configuration(access.config, access.environment, host)
    if located is None:
        return RecoveryBackup()
    _, configuration = located
    etcd = discover(host.root, data_dir=data_dir).chosen
    urls = (*etcd.client_urls, etcd.lasting_url) if etcd is not None else ()
    is_only = len(configuration.clusters) == 1
    clusters = possible_clusters(configuration, urls, host) if is_only else clusters_at(configuration, urls)
    # A backup needs no identity, and the user's may have come through a pipe.
    writing = replace(access.of(configuration), identity_files=(), passphrase="")
    results = [_back_up_cluster(cluster, sources, writing, host, reporter) for cluster in clusters]
    return RecoveryBackup(
        saved=tuple(name for result in results for name in result.saved),
        problems=tuple(line for result in results for line in result.problems),
    )


def _back_up_cluster(
    cluster: Cluster, sources: Sources, access: Access, host: Host, reporter: Reporter
) -> RecoveryBackup:
    tools = usual_tools(access, reporter)
    copies = Wiring(access, reporter, tools).copies(cluster, promised_to(cluster))
    options = reach(sources.complete(connection_to(cluster, sources.connection)), root=host.root).options
    companions = CompanionOptions(host.root, cluster.companions, cluster.companion_recipients)
    silent = silent_repositories(cluster, host)
    taken = tools.clock.now()

    def store(copy: ConfiguredCopy, source: ReadCluster) -> str:
        if copy.name in silent:
            raise errors.STORAGE_UNREACHABLE.error("the server of its file system does not answer")
        with copy.open() as opened:
            return opened.store(source, taken).point

    try:
        with read_cluster(
            options, tools.spill, disk=LocalDisk(), clock=tools.clock, progress=tools.progress, companions=companions
        ) as source:
            tools.progress.begin("backing up the recovered cluster", None)
            patience = _LEAST_SECONDS + source.saved.size / _SLOW_BYTES_PER_SECOND
            results = ThreadedWorkers().work({copy.name: partial(store, copy, source) for copy in copies}, patience)
    finally:
        tools.progress.finish()
    return RecoveryBackup(
        saved=tuple(f"{name}@{result}" for name, result in results.items() if isinstance(result, str)),
        problems=tuple(f"{name}: {result}" for name, result in results.items() if not isinstance(result, str)),
    )
