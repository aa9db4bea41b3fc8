"""The data shown by the console: one `Dataset` for each cluster in a repository, or for a file, directory or running
etcd.

The list of backups is cached for `FRESH_SECONDS`, and refreshing it does not open any backup. The Backups page
refreshes the list if it is more than a second old.
"""

import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, field, replace
from datetime import timedelta
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.agent.gaps import Promises, Span, find_spans
from backstay.backups.agent.status import ClusterStatus
from backstay.console.backup_list import Backup, read_backups
from backstay.console.responses import Options
from backstay.history.last_backups import all_last_backups
from backstay.jobs.undelete.copy_search import Copy, copies_of, search_copies
from backstay.jobs.undelete.object_history import FindKeys, ObjectHistory, read_object_history
from backstay.jobs.undelete.repository_search import state_search
from backstay.kube.api_server.kubeconfig import kubeconfig_to_name
from backstay.kube.finalizers import is_gone
from backstay.kube.history.accidents import Accident
from backstay.kube.history.losses import Scope, present_in
from backstay.kube.history.whole_state import LostObjects, StateChoice
from backstay.kube.objects import Objects, Settings
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.record.entries import Entry
from backstay.repository.record.segments import read_record
from backstay.repository.repository import Repository
from backstay.resolve.buckets import is_address
from backstay.resolve.clusters import host_root
from backstay.resolve.connection_options import resolve
from backstay.resolve.copy_choice import CopyChoice
from backstay.resolve.default_repository import names_id
from backstay.resolve.login import configured_connection
from backstay.resolve.other_terminal import other_terminal
from backstay.resolve.point_in_time import opened_objects
from backstay.resolve.quota import quota_of
from backstay.resolve.recent_history import RecentHistory
from backstay.resolve.repositories import Access, opened_repository
from backstay.resolve.retention_policy import with_entry_of
from backstay.resolve.sources import Sources, find_repository
from backstay.runtime.clock import Clock, SystemClock
from backstay.sources.live_members import MemberHealth, members_of
from backstay.sources.repository.saved_state import Omission, SavedState
from backstay.telemetry import SilentReporter
from backstay.text.values import Revision

FRESH_SECONDS = 30.0
_JUST_READ_SECONDS = 1.0
_ANSWER_SECONDS = 3.0
_REUSE_FACTOR = 20
"""The latest state is cached for this multiple of the time that it took to look up, but for no longer than `FRESH_SECONDS`."""
_LISTED = tuple(prefix for prefix in object_names.PREFIXES if prefix not in (object_names.KEYS, object_names.RUNS))
LIVE = "live"


@dataclass(slots=True)
class Dataset:
    """A cluster or file shown in the console. `source` is the SOURCE argument for commands, and `options` are the
    user's options for opening it.
    """

    name: str
    source: str
    options: Options = Options()
    cluster: str = ""
    config: str = ""
    """The path of the configuration file that defines this cluster; empty if the user specified a source directly."""
    is_repository: bool = False
    backed_up_to: str = ""
    """The repository that stores the backups, if the source is a running etcd. It identifies the cluster in
    backstay.toml from which the etcd connection settings are taken.
    """
    has_all_copies: bool = False
    """Whether the repository is selected automatically because the user did not specify one. If so, `source` is the
    repository with the most recent data and may change.
    """
    copies: CopyChoice | None = None
    chosen_at: float = field(default=float("-inf"))
    elsewhere: dict[str, tuple[str, Backup]] = field(default_factory=dict)
    """The backups in other repositories that console pages link to, as a map from backup ID to (repository name, backup)."""
    has_objects: bool = True
    """Whether the dataset contains Kubernetes objects. The value is accurate only after a page has read the dataset."""
    backups: tuple[Backup, ...] = ()
    entries: tuple[Entry, ...] = ()
    """The entries of the cluster's operations record."""
    spans: Sequence[Span] = ()
    """The periods between the first and last backup in which the RPO was exceeded or for which the audit log has no
    information.
    """
    listed: frozenset[str] | None = None
    """The names of the metadata files from which `backups` was read, or None before the first read."""
    read_at: float = field(default=float("-inf"))
    newest: SavedState | None = None
    """The cached latest saved state, which expires at `newest_until`."""
    newest_until: float = field(default=float("-inf"))
    lock: threading.Lock = field(default_factory=threading.Lock, compare=False, repr=False)

    @property
    def is_live(self) -> bool:
        """Whether the dataset is a running etcd, whose latest revision can change at any time."""
        return self.source == LIVE

    def find_spans(self, present_rpo: timedelta | None = None) -> list[Span]:
        """Find the periods in which the RPO was exceeded or for which the audit log has no information. The RPO that
        applied at each time is read from the audit log, falling back to `present_rpo` if the log does not contain an
        RPO.
        """
        if not self.backups:
            return []
        first, last = self.backups[0].time, self.backups[-1].time
        rpos = Promises.of(self.entries).rpos() or ([(first, present_rpo)] if present_rpo else [])
        own = (entry for entry in self.entries if not entry.repository)
        return find_spans(own, rpos, since=first, now=last, newest=last)

    def backup(self, at: str) -> Backup | None:
        """Return the backup selected by a URL's `at` parameter, or None if there is no such backup."""
        own = next((backup for backup in reversed(self.backups) if at in (backup.at, backup.id)), None)
        return self.elsewhere[at][1] if own is None and at in self.elsewhere else own

    def source_of(self, at: str) -> str:
        """Return the SOURCE argument for reading the restore point `at`. If the backup is in several repositories, the
        current repository is preferred.
        """
        backup = at.partition("@")[0]
        if backup not in self.elsewhere or any(own.id == backup for own in self.backups):
            return self.source
        return self.elsewhere[backup][0]


class Incident(NamedTuple):
    """The result of searching for the most recent deletion incident, as `kube lost` does."""

    before: str
    """The `--at` value of the state that `kube lost` compares with the current state."""
    missing: Sequence[LostObjects]
    """The objects that were deleted in recent incidents and are still missing."""
    undone: str = ""
    """A description of the most recent deletion, if all of the deleted objects have since been recreated. Otherwise, an
    empty string.
    """
    after: str = ""
    """The `--at` value that selects the state immediately after the most recent deletion (see `undone`)."""


Status = Callable[[Dataset], ClusterStatus | None]


class Site:
    """The datasets served by the console. `status` returns a cluster's backup objectives and findings, as reported by
    `backstay status`.

    `keys` are the key files for an embedded server whose data is encrypted.
    """

    def __init__(
        self,
        datasets: Sequence[Dataset],
        sources: Sources,
        settings: Settings,
        *,
        status: Status = lambda _: None,
        keys: Sequence[Path] = (),
        show_secrets: bool = False,
        clock: Clock | None = None,
    ) -> None:
        self.datasets = {dataset.name: dataset for dataset in datasets}
        self.show_secrets = show_secrets
        self.clock = clock or SystemClock()
        self.shell = other_terminal(sources.access)
        """The shell into which the user is expected to paste the displayed commands."""
        self._status = status
        self._statuses: dict[str, tuple[float, ClusterStatus | None]] = {}
        self._sources, self._settings, self._keys = replace(sources, in_part=True), settings, keys

    def running(self, dataset: Dataset) -> Dataset:
        """Return a dataset that represents the running etcd of the same cluster as `dataset`. It is opened on demand
        and used only for comparisons, so the console has no pages for it.
        """
        repository = dataset.source if dataset.is_repository else ""
        return Dataset(
            f"{dataset.name}/{LIVE}", LIVE, cluster=dataset.cluster, config=dataset.config, backed_up_to=repository
        )

    def backups(self, dataset: Dataset, *, within: float = FRESH_SECONDS) -> tuple[Backup, ...]:
        """Return a dataset's backups, oldest first, refreshing the list if it is older than `within` seconds. Errors
        from opening the repository are propagated.
        """
        with dataset.lock:
            self._follow_best_copy(dataset)
            if dataset.is_repository and self.clock.monotonic() - dataset.read_at > within:
                with self.repository(dataset) as repository:
                    documents = _documents(repository)
                    if documents != dataset.listed:
                        self._statuses.pop(dataset.name, None)
                        dataset.backups = read_backups(repository, dataset.cluster)
                        dataset.entries = read_record(repository, dataset.cluster).entries
                        dataset.spans, dataset.listed = dataset.find_spans(), documents
                dataset.read_at = self.clock.monotonic()
            return dataset.backups

    def _follow_best_copy(self, dataset: Dataset) -> None:
        if not dataset.has_all_copies or self.clock.monotonic() - dataset.chosen_at <= FRESH_SECONDS:
            return
        sources = replace(self._sources_of(dataset), cluster=dataset.cluster)
        dataset.copies = copies = sources.of_all_copies("", SilentReporter()).copies
        dataset.chosen_at = self.clock.monotonic()
        if copies is not None and copies.best.name != dataset.source:
            # Pages that are open in the browser may still link to these backups.
            _remember_elsewhere(dataset, dataset.source, dataset.backups)
            dataset.source = copies.best.name
            dataset.read_at = dataset.newest_until = float("-inf")

    def fails_over(self, dataset: Dataset, failed: str) -> bool:
        """Select the best repository again after an error in the repository `failed`, and return whether a different
        one was selected.
        """
        with dataset.lock:
            dataset.chosen_at = float("-inf")
            self._follow_best_copy(dataset)
            return dataset.source != failed

    def newest(self, dataset: Dataset) -> SavedState:
        """Return the newest restore point, which commands use when `--at` is not given.

        If it cannot be read, fall back to the latest backup. A missing private key raises an error instead.
        """
        began = self.clock.monotonic()
        if dataset.newest is not None and began <= dataset.newest_until:
            return dataset.newest
        dataset.chosen_at = float("-inf")
        backups = self.backups(dataset)
        try:
            state = self.saved_state(dataset, "")
        except errors.KeyUnavailable:
            raise
        except errors.BackstayError as problem:
            # A backup that precedes a corrupt manifest can still be opened by its ID.
            if not backups:
                raise
            omission = Omission(f"newer changes may exist but cannot be read: {problem.what}")
            state = replace(self.saved_state(dataset, backups[-1].id), omissions=(omission,))
        now = self.clock.monotonic()
        dataset.newest, dataset.newest_until = state, now + min(FRESH_SECONDS, _REUSE_FACTOR * (now - began))
        return state

    def saved_state(self, dataset: Dataset, at: str) -> SavedState:
        """Return the state that commands read for the given `--at` value. Errors from `choose_state` are propagated."""
        sources = replace(self._sources_of(dataset), cluster=dataset.cluster, copies=dataset.copies)
        source = dataset.source_of(at)
        if at and dataset.has_all_copies and not names_id(at):
            sources = sources.of_all_copies(at, SilentReporter())
            source = sources.copies.best.name if sources.copies is not None else source
        _located(source, sources.access)
        with sources.chosen_state(source, SilentReporter(), at) as chosen:
            state = chosen.saved
        # The change archive has timestamps before and after this revision, but not for the revision itself.
        if at and chosen.state.since is not None:
            state = replace(state, time=None)
        if dataset.backup(state.backup) is None and source != dataset.source:
            self._read_other_copy(dataset, source)
        elif dataset.backup(state.backup) is None:
            self.backups(dataset, within=-1)
        return state

    def _read_other_copy(self, dataset: Dataset, name: str) -> None:
        with self.repository(replace(dataset, source=name)) as repository:
            _remember_elsewhere(dataset, name, read_backups(repository, dataset.cluster))

    def overview(self, dataset: Dataset) -> tuple[tuple[Backup, ...], ClusterStatus | None]:
        """Return the current backups and status of a repository.

        If the repository cannot be read, try another repository. If that is not possible, return no backups and a
        status that reports the failure. The read error is raised only if no status reports a repository failure.
        """
        source = dataset.source
        try:
            return self.backups(dataset, within=_JUST_READ_SECONDS), self.status_of(dataset)
        except errors.BackstayError:
            dataset.listed = None  # Force the status to be reloaded when the repository becomes available again.
            if self.fails_over(dataset, source):
                return self.overview(dataset)
            status = self._status(dataset)
            if status is None or not any(copy.failure for copy in status.copies):
                raise
            return (), status

    def status_of(self, dataset: Dataset) -> ClusterStatus | None:
        """Return a dataset's backup objectives and findings, or None if it is not a repository."""
        if not dataset.is_repository:
            return None
        with dataset.lock:  # The lock makes a page wait for the preload that began at startup instead of repeating it.
            read_at, status = self._statuses.get(dataset.name, (float("-inf"), None))
            if self.clock.monotonic() - read_at > FRESH_SECONDS:
                status = self._status(dataset)
                self._statuses[dataset.name] = self.clock.monotonic(), status
            return status

    def repository(self, dataset: Dataset) -> AbstractContextManager[Repository]:
        """Open a dataset's repository in read-only mode."""
        location, access = _located(dataset.source, self._sources_of(dataset).access)
        return opened_repository(location, access, SilentReporter(), read_only=True)

    @property
    def kubeconfig(self) -> str:
        """The file to pass to `kube restore` as `--kubeconfig` in another terminal; empty if none is needed or available."""
        environment = self._sources.access.environment
        file = kubeconfig_to_name(environment, host_root(environment)) if len(self.datasets) == 1 else None
        return "" if file is None else str(file)

    def members(self) -> list[MemberHealth]:
        """Return the members of the running etcd cluster. This works without quorum. Connection errors are propagated."""
        with self._sources.connect(SilentReporter()) as client:
            return members_of(client)

    def members_behind(
        self, dataset: Dataset, status: ClusterStatus | None
    ) -> list[MemberHealth] | errors.BackstayError | None:
        """Return the members of the etcd cluster that this host backs up, or the error if etcd could not be queried.

        Return None if this host does not back up the cluster, or if the query failed for a local reason such as a
        missing password.
        """
        if status is None:
            return None
        access = self._sources_of(dataset).access
        configuration = access.find_configuration()
        if configuration is None or (cluster := configuration.clusters.get(dataset.cluster)) is None:
            return None
        own = (backups[-1].cluster for backups in all_last_backups(access.of(configuration).state_directory))
        if not any(copy.runs for copy in status.copies) and cluster.name not in own:
            return None
        brief = replace(resolve({}, {}), dial_timeout_seconds=_ANSWER_SECONDS, command_timeout_seconds=_ANSWER_SECONDS)
        brief = replace(brief, password=self._sources.connection.password)
        try:
            with Sources(configured_connection(cluster, brief, access.environment), access).connect(
                SilentReporter()
            ) as client:
                return members_of(client)
        except errors.BackstayError as problem:
            # A client-side error, such as a missing password, does not indicate a problem with etcd.
            return problem if problem.kind.side is errors.Side.CLUSTER else None

    def quota(self, dataset: Dataset, objects: Objects) -> int | None:
        """Return the etcd storage quota of a dataset in bytes: 0 if there is no quota, or None if it is unknown."""
        return quota_of(objects, dataset.source, self._sources.access.environment)

    def object_history(self, dataset: Dataset, find_keys: FindKeys) -> ObjectHistory:
        """Return the version history of an object in a repository, as `kube history` does. Errors from opening the
        repository are propagated.
        """
        sources = self._with_its_etcd(dataset)
        history = read_object_history(sources, dataset.source, self._settings, find_keys, SilentReporter(), self._keys)
        for name in {version.copy for version in history.versions} - {""}:
            self._read_other_copy(dataset, name)
        return history

    def finds_etcd(self, dataset: Dataset, saved: Objects) -> bool:
        """Check whether this host can read from the running etcd of a backed-up cluster. The cluster is identified by
        the objects from its backup, which are passed as `saved`.
        """
        with RecentHistory(self._with_its_etcd(dataset), self._settings, self._keys, present_in(saved)) as history:
            return history.live is not None

    def last_incident(self, dataset: Dataset, live: Objects, namespace: str | None) -> Incident:
        """Search a repository for the most recent incident in which objects were deleted, as `kube lost` does. `live`
        contains the cluster's current objects. Read errors are propagated.
        """
        sources = self._with_its_etcd(dataset)
        present = present_in(live)
        ends: dict[str, int] = {}

        def search_in(copy: Copy) -> StateChoice:
            with state_search(
                copy.sources, copy.source, self._settings, SilentReporter(), history, self._keys
            ) as search:
                choice = search.choose_for_comparison(Scope(namespace=namespace), present)
                ends[copy.source] = _end_of(choice.accident)
                return choice

        with RecentHistory(sources, self._settings, self._keys, present) as history:
            copy, choice, _ = search_copies(copies_of(dataset.source, sources), search_in)
        if copy.source != dataset.source:
            self._read_other_copy(dataset, copy.source)
        accident, before = choice.accident, choice.likely.at
        losses = () if accident is None else accident.deletions.values()
        last = LostObjects(objects=tuple(one.object for one in losses if is_gone(present(one.object))), at=before)
        found = Incident(before, [lost for lost in (last, *choice.likely.passed_over) if lost.objects])
        if accident is None or not losses or last.objects:
            return found
        after = f"{before.partition('@')[0]}@{ends[copy.source]}" if ends[copy.source] else ""
        return found._replace(undone=str(accident), after=after)

    def _with_its_etcd(self, dataset: Dataset) -> Sources:
        sources = _with_configured_etcd(self._sources_of(dataset), self.running(dataset))
        return replace(sources, cluster=dataset.cluster, copies=dataset.copies)

    def _sources_of(self, dataset: Dataset) -> Sources:
        access = self._sources.access
        return (
            replace(self._sources, access=replace(access, config=dataset.config)) if dataset.config else self._sources
        )

    @contextmanager
    def objects(self, dataset: Dataset, at: str, revision: int) -> Iterator[Objects]:
        """Open a dataset's objects at `revision`, where 0 means the latest revision. For a repository, `at` identifies
        the backup.
        """
        sources = self._sources_of(dataset)
        if dataset.backed_up_to:
            sources = _with_configured_etcd(sources, dataset)
        sources = replace(sources, at="", cluster=dataset.cluster if dataset.is_repository else "")
        backup = dataset.backup(at)
        if backup is not None and backup.revision is not None and revision > backup.revision:
            # The revision is newer than the backup, so it must come from the change archive or the running etcd.
            at = f"{backup.id}@{revision}"
            revision = 0
        if "@" in at:
            sources = self._with_its_etcd(dataset)
        settings = replace(self._settings, at=Revision(revision))
        source = dataset.source_of(at)
        with opened_objects(sources, source, settings, SilentReporter(), at=at, keys=self._keys) as objects:
            yield objects


def _end_of(accident: Accident | None) -> int:
    """Return the revision at which a deletion finished, or 0 if it is unknown. A deleted namespace is removed after the
    objects in it, so the removal of the namespace marks the end.
    """
    if accident is None or accident.last.is_in_gap:
        return 0
    end = accident.last.revision + 1
    for loss in accident.deletions.values():
        if loss.object.identity.resource == "namespaces":
            versions = accident.last.losses.objects.versions(loss.object.key)
            end = next((one.revision for one in versions if one.object is None and one.revision >= end), end)
    return end


def _located(source: str, access: Access) -> tuple[str, Access]:
    """Return a repository's location and access settings. Raise `RepositoryMissing` if there is no repository at `source`."""
    found = find_repository(source, access)
    if found is None:  # For example, the path may be an empty mount point.
        raise errors.RepositoryMissing("no repository was found at this location", where=source)
    return found[0], found[2]


def _with_configured_etcd(sources: Sources, running: Dataset) -> Sources:
    """Return `sources` with the cluster's connection settings from backstay.toml, unless the user specified an etcd explicitly."""
    if (found := find_repository(running.backed_up_to, sources.access)) is None:
        return sources
    location, _, access = found
    named = with_entry_of(location, access).named
    if named is None or (cluster := named.configuration.clusters.get(running.cluster)) is None:
        return sources
    return replace(sources, connection=configured_connection(cluster, sources.connection, access.environment))


def _remember_elsewhere(dataset: Dataset, source: str, backups: Sequence[Backup]) -> None:
    """Register backups from another repository so that the console can open them. They are addressed by ID rather than
    by time, because backups in different repositories can have the same timestamp.
    """
    dataset.elsewhere.update({backup.id: (source, replace(backup, at=backup.id)) for backup in backups})


def _documents(repository: Repository) -> frozenset[str]:
    """Return the names of a repository's files, excluding data and key files. The files are immutable, so unchanged
    names imply unchanged backups.
    """
    return frozenset(blob.name for prefix in _LISTED for blob in repository.store.list(prefix))


def datasets_of(source: str, access: Access, cluster: str, options: Options) -> list[Dataset]:
    """Return the datasets for a SOURCE: one per cluster with backups for a repository, or a single dataset otherwise.

    Raise `PointNotFound` if the repository contains backups, but none for `cluster`.
    """
    found = find_repository(source, access)
    if found is None:
        path = Path(source.partition("?")[0] if is_address(source) else source)
        return [Dataset(LIVE if source == LIVE else path.absolute().name or "files", source, options)]
    location, point, access = found
    if point:
        raise errors.Usage(
            f"the console opens an entire repository, not a single backup such as `{point}`",
            where=source,
            next_step=f"omit `@{point}` and select the backup in the browser",
        )
    with opened_repository(location, access, SilentReporter(), read_only=True) as repository:
        clusters = sorted({manifest.cluster for manifest in read_catalogue(repository).of_cluster(cluster)})
    wanted = [cluster_name for cluster_name in clusters if cluster in ("", cluster_name)] or [cluster or "backups"]
    return [
        Dataset(name, source, options, name if name in clusters else cluster, is_repository=True) for name in wanted
    ]
