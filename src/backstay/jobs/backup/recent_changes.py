"""Saves the changes since the timer's last run, for a command that needs them or that is about to compact them."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import cache

from backstay import errors
from backstay.config.model import Cluster, Configuration
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions, share_an_endpoint
from backstay.resolve.clusters import host_root
from backstay.resolve.configured_backups import clusters_at
from backstay.resolve.repositories import Access
from backstay.runtime.clock import SystemClock
from backstay.telemetry import Reporter, SilentReporter
lazy from backstay.backups.agent.repository_destination import RepositoryCopy
lazy from backstay.backups.agent.service_archive import save_service_history
lazy from backstay.backups.agent.timer_archive import TimerArchive
lazy from backstay.backups.archive.saved_history import is_history_saved
lazy from backstay.backups.archive.status_files import ArchiveReport
lazy from backstay.backups.create.live_snapshot import ReadCluster, read_cluster
lazy from backstay.defragment.urgency import find_urgency
lazy from backstay.jobs.backup.deletions import note_deletions, reach_configured
lazy from backstay.jobs.backup.destinations import Wiring, promised_to
lazy from backstay.runtime.workers import ThreadedWorkers

Connect = Callable[[], ConnectionOptions]
ALLOWED_BY_OPTION = "--allow-unsaved was specified"
"""The `override` of `save_before_compaction` for a command with that option."""


def save_recent_changes(cluster: Cluster, access: Access, connect: Connect) -> Mapping[str, ArchiveReport]:
    """Let the archive catch up, as a run of the timer does. This makes no backup, and raises nothing.

    Returns the report of each repository; none without `keep_changes`. A repository has every change up to the `revision` of its
    report. That is 0 while another host keeps the archive. `paused` says why a repository lacks later changes.
    """
    if cluster.tier.changes is None:
        return {}
    return _archive_of(cluster, access, cache(connect)).catch_up(waits=True)


def save_before_compaction(
    options: ConnectionOptions,
    revision: int,
    environment: Mapping[str, str],
    reporter: Reporter,
    *,
    override: str = "",
) -> None:
    """Save the history of this etcd, if backstay.toml archives its changes. Every compaction by backstay begins with this.

    Raises `CompactionRefused` if no repository has the changes up to `revision`. That is only a warning if etcd is running out of
    space, or if the caller gives another reason in `override`.
    """
    access = Access.from_arguments((), environment)
    configuration = access.find_configuration()
    if configuration is None:
        return
    for cluster in _archived_clusters(configuration, options):
        reporter.note(f"archiving the latest changes in {cluster.name} before compaction")
        own = access.of(configuration)
        reasons, is_saved = _save_history(cluster, own, options, reporter)
        if not reasons:
            continue
        if not is_saved and not _was_saved_before(cluster, own, options, revision):
            why = override or find_urgency(options, SystemClock(), host_root(environment))
            if not why:
                raise errors.CompactionRefused(
                    f"etcd was not compacted because the latest changes in {cluster.name} could not be saved to any repository",
                    why="; ".join(f"{copy}: {reason}" for copy, reason in reasons.items()),
                )
            reporter.warn(
                f"compacting even though the latest changes have not been saved to any repository, because {why}"
            )
        for copy, reason in reasons.items():
            reporter.warn(f"the latest changes could not be saved to {copy} before compaction: {reason}")


def _was_saved_before(cluster: Cluster, access: Access, options: ConnectionOptions, revision: int) -> bool:
    """Check whether an earlier run of this host has saved `revision`, so that the compaction drops no unsaved change."""
    state = access.state_directory
    return is_history_saved(state, cluster.name, options, revision, clock=SystemClock(), scratch=access.scratch())


def _is_archived(cluster: Cluster) -> bool:
    return cluster.tier.changes is not None or cluster.tier.archive is not None


def _archived_clusters(configuration: Configuration, options: ConnectionOptions) -> list[Cluster]:
    """The clusters with an archive that may be this etcd. The user may have named another of its members."""
    if not any(map(_is_archived, configuration.clusters.values())):
        return []
    urls = [str(endpoint) for endpoint in options.endpoints]
    with suppress(errors.BackstayError), Client(options) as client:
        urls += [url for member in client.cluster.members(linearizable=False).members for url in member.client_urls]
    return [cluster for cluster in clusters_at(configuration, urls) if _is_archived(cluster)]


def _save_history(
    cluster: Cluster, access: Access, options: ConnectionOptions, reporter: Reporter
) -> tuple[Mapping[str, str], bool]:
    """Return the repositories that are missing changes, each with the reason, and whether another repository has them all."""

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
    if cluster.tier.changes is not None:
        reasons = archive.save_history(open_source)
    else:
        seconds = archive.promised.copy_timeout.total_seconds()
        reasons = save_service_history(
            archive.copies, open_source, clock=archive.clock, workers=archive.workers, backup_seconds=seconds
        )
    return reasons, len(reasons) < len(archive.copies)


def _archive_of(cluster: Cluster, access: Access, connect: Connect) -> TimerArchive:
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
