"""Determines which backstay.toml settings apply to a manual backup started with `backup`, `repair` or `archive`."""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from backstay import errors
from backstay.backups.create.changed_records import Computing
from backstay.backups.create.create import BackupReport, BackupTarget, create_backup
from backstay.backups.create.live_snapshot import BackupSource, NamedStore, read_cluster
from backstay.backups.create.settings import USUAL_CLUSTER, BackupOptions, BackupSettings
from backstay.backups.create.trusted_key import trusted_key
from backstay.config.model import Cluster, RepositoryEntry
from backstay.durable import scratch_directory
from backstay.errors.findings import Finding
from backstay.etcd.connection_options import ConnectionOptions, share_an_endpoint
from backstay.history.retained import gap_findings
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.manifest import require_cluster
from backstay.repository.points.companions import companion_recipients
from backstay.repository.record.entries import Entry, Kind
from backstay.repository.record.events import record
from backstay.repository.repository import Repository
from backstay.resolve.breaks import name_of
from backstay.resolve.clusters import reach, reach_and_report
from backstay.resolve.connection_options import ConnectionSettings
from backstay.resolve.manual_etcd import configuration_in_use, remember_start
from backstay.resolve.repositories import Access, state_of
from backstay.resolve.repository_names import configured_cluster
from backstay.runtime.clock import SystemClock
from backstay.snapshot.opened import open_store
from backstay.sources import LIVE
from backstay.telemetry import Progress, Reporter, SilentReporter
lazy from backstay.backups.companions.collect import collect
lazy from backstay.config.parser import load
lazy from backstay.jobs.backup.deletions import note_deletions
lazy from backstay.jobs.backup.destinations import Wiring
lazy from backstay.resolve.buckets import local_snapshot
lazy from backstay.resolve.login import configured_connection

_NEW_STATE = 3
"""The number of initial backups during which a host checks the repository for backups that were never compared with a
later one. After that, `backstay status` reports them.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupRequest:
    """The command-line options of a manual backup. They take precedence over backstay.toml."""

    location: str
    cluster: str
    connection: ConnectionSettings
    ask_password: Callable[[ConnectionSettings], ConnectionSettings]
    source: str = LIVE
    companions: tuple[str, ...] = ()
    companion_recipients: tuple[str, ...] = ()
    scratch: Path | None = None
    adopt_log: bool = False
    is_dry_run: bool = False


class ManualBackup:
    """A manual backup request with its effective settings. The constructor raises `Usage` or `CompanionUnreadable`
    before etcd is read.
    """

    def __init__(self, request: BackupRequest, access: Access, reporter: Reporter) -> None:
        if request.cluster:
            require_cluster(request.cluster)
        self._request = request
        self._access = access
        self._reporter = reporter
        self._clock = SystemClock()
        self._connection = request.connection
        self._own_cluster: Cluster | None = None
        self.settings = BackupSettings(request.cluster or USUAL_CLUSTER, root=access.root)
        if configured := _find_configured(request, access):
            self._follow_configuration(*configured)
        self._follow_options()

    def _follow_configuration(self, cluster: Cluster, entry: RepositoryEntry) -> None:
        self._connection = configured_connection(cluster, self._connection, self._access.environment)
        self.settings = Wiring.of(self._access, SilentReporter()).settings(cluster, entry)
        if foreign := _why_foreign(self._request, cluster, entry):
            self.settings = replace(
                self.settings, companions=(), endpoints=(), has_archive=False, configured=None, report_file=None
            )
            if cluster.companions and not self._request.companions:
                self._reporter.note(
                    f"the control-plane files (`companions`) of {cluster.name} are not included because {foreign}; "
                    "use --with-companions to include them"
                )
        else:
            self._own_cluster = cluster

    def _follow_options(self) -> None:
        request = self._request
        wanted = request.companions or self.settings.companions
        recipients = request.companion_recipients or self.settings.companion_recipients
        if request.companion_recipients and not wanted:
            raise errors.Usage(
                "--companion-recipient requires --with-companions",
                where="--companion-recipient",
                next_step="use --with-companions to specify the files to encrypt, or omit --companion-recipient",
            )
        companion_recipients(recipients)  # Validate the recipients.
        if request.companions:
            collect(self.settings.root, wanted, recipients)  # Fail early on a mistyped path.
        self.settings = replace(self.settings, companions=wanted, companion_recipients=recipients)

    def reach(self) -> ConnectionOptions:
        """Return the options for connecting to the running etcd, prompting for a password if necessary."""
        self._connection = self._request.ask_password(self._connection)
        options = reach_and_report(self._connection, self._reporter, root=self._access.root).options
        if not self._request.is_dry_run:
            file = configuration_in_use(self._access) if self._own_cluster is not None else ""
            remember_start(options, self._access.environment, file)
        return options

    @contextmanager
    def open_source(self, progress: Progress) -> Iterator[BackupSource]:
        """Open the backup source: the running etcd, a snapshot file or a data directory."""
        request, access = self._request, self._access
        parent = access.scratch(request.scratch)
        if request.source == LIVE:
            is_named = request.connection.names_etcd
            state = None if request.is_dry_run else access.state_directory
            with read_cluster(
                self.reach(), parent, state=state, clock=self._clock, progress=progress, is_named=is_named
            ) as source:
                yield source
            return
        with (
            scratch_directory(parent) as scratch,
            local_snapshot(request.source, access, progress, scratch) as path,
            open_store(path, unpacking=access.unpacking(progress, scratch, adopt_log=request.adopt_log)) as store,
            Computing() as computing,
        ):
            for finding in store.findings:
                self._reporter.warn(finding.sentence, code=finding.code)
            yield NamedStore(store, scratch, computing)

    def create(self, repository: Repository, options: BackupOptions, progress: Progress) -> BackupReport:
        """Take the backup, recording most failures in the audit log. Errors from the source and `create_backup` are propagated."""
        state, began = state_of(self._access, repository), self._clock.now()
        state.pin(repository.description.root)
        key = trusted_key(repository, state)  # Fail now rather than after minutes of reading.
        target = BackupTarget(repository, state, self.settings, self._clock, os.urandom)
        try:
            with self.open_source(progress) as source:
                self._note_deletions()
                return create_backup(target, source, replace(options, began=began), progress)
        except errors.BackstayError as problem:
            # Do not record usage errors, which are not backup attempts, or storage errors, because writing the entry
            # would also fail.
            if not isinstance(problem, errors.Usage) and problem.kind.side is not errors.Side.STORAGE:
                failure = Entry(kind=Kind.BACKUP, time=began, result=problem.kind.code)
                record(repository, self.settings.cluster, [failure], key)
            raise

    def _note_deletions(self) -> None:
        if self._own_cluster is not None:
            access = self._access
            note_deletions(
                self._own_cluster, access.state_directory, lambda: reach(self._connection, root=access.root).options
            )

    def gaps(self, repository: Repository) -> tuple[Finding, ...]:
        """Return findings for backups that were never compared with a later backup to check for data loss.

        Finding them requires reading all manifests, so it is done only during a host's first few backups. After that,
        `backstay status` reports them.
        """
        cluster, name = self.settings.cluster, name_of(repository, self._access)
        remembered = state_of(self._access, repository).last_backups(cluster).read()
        if not remembered or remembered[-1].number <= _NEW_STATE:
            # Ignore errors, because the backup itself has succeeded and `status` will report them.
            with suppress(errors.BackstayError):
                return gap_findings(
                    repository, read_catalogue(repository), name, cluster, remembered, self.settings.max_key_loss
                )
        return ()


def scheduled_cluster(request: BackupRequest, access: Access) -> Cluster | None:
    """Return the configured cluster if `request` describes the same backup that a scheduled run would take, or None
    otherwise. The request must not specify a repository.
    """
    clusters = load(access.configuration_file()).clusters
    only = next(iter(clusters)) if len(clusters) == 1 else ""
    cluster = clusters.get(request.cluster or only)
    if cluster is None or request.companions or request.companion_recipients:
        return None
    return None if _why_foreign(request, cluster, cluster.repositories[0]) else cluster


def _find_configured(request: BackupRequest, access: Access) -> tuple[Cluster, RepositoryEntry] | None:
    """Look up the request's cluster and repository in backstay.toml. The repository may be specified by name or by location."""
    if access.named is not None:
        cluster = configured_cluster(access.named, request.cluster)
        return None if cluster is None else (cluster, access.named.entry)
    configuration = access.find_configuration()
    if configuration is None or (cluster := configuration.clusters.get(request.cluster or USUAL_CLUSTER)) is None:
        return None
    typed = os.path.realpath(request.location)
    return next(((cluster, entry) for entry in cluster.repositories if os.path.realpath(entry.location) == typed), None)


def _why_foreign(request: BackupRequest, cluster: Cluster, entry: RepositoryEntry) -> str:
    """Return the reason why this host's private keys must be left out of the backup, or "" if they can be included.

    The keys must not be stored with another cluster's data. They must also stay out of repositories that are not
    configured for this cluster, because other people may be able to decrypt those.
    """
    named = request.connection
    is_listed = all(share_an_endpoint([endpoint], cluster.endpoints) for endpoint in named.endpoints or ())
    if request.source != LIVE or named.discovery_srv is not None or not is_listed:
        return "the source is not one of the cluster's `endpoints`"
    return "" if entry in cluster.repositories else "the repository is not one of the cluster's `repositories`"
