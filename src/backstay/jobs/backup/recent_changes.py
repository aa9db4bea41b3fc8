"""Archives the changes made since the last scheduled run, for commands that need them or are about to compact them."""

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
"""The `override` reason that commands pass to `save_before_compaction` when `--allow-unsaved` is set. It allows a
compaction even though some changes have not been archived.
"""


def save_recent_changes(cluster: Cluster, access: Access, connect: Connect) -> Mapping[str, ArchiveReport]:
    """Bring the change archive up to date, as a scheduled run does, without taking a backup. Errors are not raised.

    Return a report per repository, or an empty mapping if `keep_changes` is not set. Each report gives the `revision`
    up to which all changes are archived, and the reason why later changes are missing (`paused`). The revision is 0 if
    another host maintains the archive.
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
    """Archive etcd's latest changes before a compaction removes them from its revision history. Commands call this
    before they compact, but it has an effect only if change archiving is enabled in backstay.toml.

    Raises `CompactionRefused` if no repository contains the changes up to `revision`. The error becomes a warning if
    etcd is running out of space or the caller gives a reason in `override`.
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
    """Check whether an earlier run on this host has already saved `revision`, in which case compaction does not discard
    unsaved changes.
    """
    state = access.state_directory
    return is_history_saved(state, cluster.name, options, revision, clock=SystemClock(), scratch=access.scratch())


def _is_archived(cluster: Cluster) -> bool:
    return cluster.tier.changes is not None or cluster.tier.archive is not None


def _archived_clusters(configuration: Configuration, options: ConnectionOptions) -> list[Cluster]:
    """Return the clusters with change archiving that may correspond to this etcd.

    All member URLs are compared, because the user may have specified a different member than the configuration does.
    """
    if not any(map(_is_archived, configuration.clusters.values())):
        return []
    urls = [str(endpoint) for endpoint in options.endpoints]
    with suppress(errors.BackstayError), Client(options) as client:
        urls += [url for member in client.cluster.members(linearizable=False).members for url in member.client_urls]
    return [cluster for cluster in clusters_at(configuration, urls) if _is_archived(cluster)]


def _save_history(
    cluster: Cluster, access: Access, options: ConnectionOptions, reporter: Reporter
) -> tuple[Mapping[str, str], bool]:
    """Save etcd's revision history to the repositories. Return two values: the repositories that are still missing
    changes, with the reason for each, and whether at least one repository is up to date.
    """

    @cache
    def connect() -> ConnectionOptions:
        """Return connection options for the etcd that is configured in backstay.toml.

        The user's options are used only if they share an endpoint with the configuration. Any other endpoint could
        belong to a different etcd, even if that etcd advertises the same address and has the same ID.
        """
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

    # The time at which a namespace was deleted can only be determined from the uncompacted history.
    note_deletions(cluster, state, connect)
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
