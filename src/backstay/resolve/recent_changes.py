"""Saves the changes since the timer's last run, for a command that needs them or that is about to compact them."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import cache
from typing import TYPE_CHECKING

from backstay import errors
from backstay.config.model import Cluster, Configuration
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions, share_an_endpoint
from backstay.resolve.recovery.configured_backups import clusters_at
from backstay.resolve.repositories import Access
from backstay.telemetry import Reporter, SilentReporter

if TYPE_CHECKING:
    from backstay.backups.agent.timer_archive import TimerArchive
    from backstay.backups.archive.status_files import ArchiveReport
    from backstay.backups.create.live_snapshot import ReadCluster

Connect = Callable[[], ConnectionOptions]


def save_recent_changes(cluster: Cluster, access: Access, connect: Connect) -> Mapping[str, ArchiveReport]:
    """Let the archive catch up, as a run of the timer does. This makes no backup, and raises nothing.

    Returns the report of each repository; none without `keep_changes`. A repository has every change up to the `revision` of its
    report. That is 0 while another host keeps the archive. `paused` says why a repository lacks later changes.
    """
    if cluster.tier.changes is None:
        return {}
    return _archive_of(cluster, access, cache(connect)).catch_up(waits=True)


def save_before_compaction(options: ConnectionOptions, environment: Mapping[str, str], reporter: Reporter) -> None:
    """Save the history of this etcd, if backstay.toml keeps its changes. Every compaction by backstay begins with this.

    A failure is only a warning: an etcd that has reached its quota must be compacted, also while a storage is away.
    """
    access = Access.from_arguments((), environment)
    configuration = access.find_configuration()
    if configuration is None:
        return
    for cluster in _archived_clusters(configuration, options):
        reporter.note(f"saving the last changes of {cluster.name} before the compaction")
        for copy, reason in _save_history(cluster, access.of(configuration), options, reporter).items():
            reporter.warn(f"the compaction drops changes that are not saved in {copy}: {reason}")


def _archived_clusters(configuration: Configuration, options: ConnectionOptions) -> list[Cluster]:
    """The clusters with `keep_changes` that may be this etcd. The user may have named another of its members."""
    if all(cluster.tier.changes is None for cluster in configuration.clusters.values()):
        return []
    urls = [str(endpoint) for endpoint in options.endpoints]
    with suppress(errors.BackstayError), Client(options) as client:
        urls += [url for member in client.cluster.members(linearizable=False).members for url in member.client_urls]
    return [cluster for cluster in clusters_at(configuration, urls) if cluster.tier.changes is not None]


def _save_history(
    cluster: Cluster, access: Access, options: ConnectionOptions, reporter: Reporter
) -> Mapping[str, str]:
    from backstay.backups.create.live_snapshot import read_cluster
    from backstay.resolve.deletions import note_deletions, reach_configured

    @cache
    def connect() -> ConnectionOptions:
        """Only an endpoint of backstay.toml is read. Another etcd may advertise that address too, and have the same id."""
        if share_an_endpoint(map(str, options.endpoints), cluster.endpoints):
            return options
        return reach_configured(cluster, access)

    state = access.state_directory
    archive = _archive_of(cluster, access, connect)

    @contextmanager
    def open_source() -> Iterator[ReadCluster]:
        progress = reporter.watch()
        with read_cluster(connect(), access.scratch(), state=state, clock=archive.clock, progress=progress) as source:
            yield source

    note_deletions(cluster, state, connect)  # only the history tells when a namespace was deleted
    return archive.save_history(open_source)


def _archive_of(cluster: Cluster, access: Access, connect: Connect) -> TimerArchive:
    from backstay.backups.agent.repository_destination import RepositoryCopy
    from backstay.backups.agent.timer_archive import TimerArchive
    from backstay.resolve.destinations import Wiring, promised_to
    from backstay.runtime.workers import ThreadedWorkers

    wiring = Wiring.of(access, SilentReporter())
    promised = promised_to(cluster)
    return TimerArchive(
        promised=promised,
        copies=[copy for copy in wiring.copies(cluster, promised) if isinstance(copy, RepositoryCopy)],
        state=access.state_directory,
        connect=connect,
        clock=wiring.tools.clock,
        workers=ThreadedWorkers(),
        pass_on=lambda _: None,
    )
