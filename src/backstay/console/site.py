"""The content of the console: one `Dataset` for each cluster of a repository, or for a file, a directory or a running etcd.

If a page needs the list of backups and the list is older than `FRESH_SECONDS`, it is read again. No backup is opened for this. The
pages that show the list look for new backups every time.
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
"""The choice of the newest state is reused for this many times as long as it took, up to `FRESH_SECONDS`."""
_LISTED = tuple(prefix for prefix in object_names.PREFIXES if prefix not in (object_names.KEYS, object_names.RUNS))
LIVE = "live"


@dataclass(slots=True)
class Dataset:
    """One cluster or file. Commands get `source` as their argument SOURCE, and `options` are the user's options for opening it."""

    name: str
    source: str
    options: Options = Options()
    cluster: str = ""
    config: str = ""
    """The path of the configuration file that lists this cluster; empty if the user has specified a source instead."""
    is_repository: bool = False
    backed_up_to: str = ""
    """Of a running etcd: the repository for whose cluster backstay.toml may have the connection."""
    has_all_copies: bool = False
    """Whether the user has named no repository. Then `source` is the copy with the newest state, and may change."""
    copies: CopyChoice | None = None
    chosen_at: float = field(default=float("-inf"))
    elsewhere: dict[str, tuple[str, Backup]] = field(default_factory=dict)
    """The backups of other copies to which a page has pointed, each with its repository, by id."""
    has_objects: bool = True
    """Whether the dataset has Kubernetes objects. The value is right as soon as a page has read the dataset."""
    backups: tuple[Backup, ...] = ()
    entries: tuple[Entry, ...] = ()
    """The record of the cluster."""
    spans: Sequence[Span] = ()
    """The gaps and the unknown times between the first and the last of `backups`, by the promises in the record."""
    listed: frozenset[str] | None = None
    """The names of the documents that `backups` were read from; None before the first reading."""
    read_at: float = field(default=float("-inf"))
    newest: SavedState | None = None
    """The newest saved state. It is chosen again after `newest_until`."""
    newest_until: float = field(default=float("-inf"))
    lock: threading.Lock = field(default_factory=threading.Lock, compare=False, repr=False)

    @property
    def is_live(self) -> bool:
        """Whether the dataset is a running etcd, whose newest revision changes."""
        return self.source == LIVE

    def find_spans(self, present_rpo: timedelta | None = None) -> list[Span]:
        """Compute `spans`. `present_rpo` counts if the record has no promise."""
        if not self.backups:
            return []
        first, last = self.backups[0].time, self.backups[-1].time
        rpos = Promises.of(self.entries).rpos() or ([(first, present_rpo)] if present_rpo else [])
        own = (entry for entry in self.entries if not entry.repository)
        return find_spans(own, rpos, since=first, now=last, newest=last)

    def backup(self, at: str) -> Backup | None:
        """The backup with this name in an address."""
        own = next((backup for backup in reversed(self.backups) if at in (backup.at, backup.id)), None)
        return self.elsewhere[at][1] if own is None and at in self.elsewhere else own

    def source_of(self, at: str) -> str:
        """Return the SOURCE that has the state `at`. A backup that is in several repositories is read from the current one."""
        backup = at.partition("@")[0]
        if backup not in self.elsewhere or any(own.id == backup for own in self.backups):
            return self.source
        return self.elsewhere[backup][0]


class Incident(NamedTuple):
    """The result of the search that `kube lost` makes."""

    before: str
    """The --at of the state that `kube lost` compares with the present."""
    missing: Sequence[LostObjects]
    """The objects that are still missing after the last incidents."""
    undone: str = ""
    """A description of the last deletion, if all its objects exist again."""
    after: str = ""
    """The --at of the state just after that deletion."""


Status = Callable[[Dataset], ClusterStatus | None]


class Site:
    """All datasets. `status` returns the promise and the findings of a cluster, as `backstay status` does.

    `keys` are the key files of an encrypted store.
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
        """Where people paste the commands of the pages."""
        self._status = status
        self._statuses: dict[str, tuple[float, ClusterStatus | None]] = {}
        self._sources, self._settings, self._keys = replace(sources, in_part=True), settings, keys

    def running(self, dataset: Dataset) -> Dataset:
        """The running etcd behind a dataset, for comparisons. It has no pages, and is opened only on request."""
        repository = dataset.source if dataset.is_repository else ""
        return Dataset(
            f"{dataset.name}/{LIVE}", LIVE, cluster=dataset.cluster, config=dataset.config, backed_up_to=repository
        )

    def backups(self, dataset: Dataset, *, within: float = FRESH_SECONDS) -> tuple[Backup, ...]:
        """The backups of a dataset, oldest first, as they were at most `within` seconds ago. Raises the errors of opening it."""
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
            _remember_elsewhere(dataset, dataset.source, dataset.backups)  # open pages still point to them
            dataset.source = copies.best.name
            dataset.read_at = dataset.newest_until = float("-inf")

    def fails_over(self, dataset: Dataset, failed: str) -> bool:
        """Choose the best repository again after an error in the repository `failed`. Return whether it is another one."""
        with dataset.lock:
            dataset.chosen_at = float("-inf")
            self._follow_best_copy(dataset)
            return dataset.source != failed

    def newest(self, dataset: Dataset) -> SavedState:
        """Return the state that commands read without --at. Raises the errors of `choose_state`."""
        began = self.clock.monotonic()
        if dataset.newest is not None and began <= dataset.newest_until:
            return dataset.newest
        dataset.chosen_at = float("-inf")
        backups = self.backups(dataset)
        try:
            state = self.saved_state(dataset, "")
        except errors.KeyUnavailable:
            raise
        except errors.BackstayError as problem:  # a backup before a corrupt manifest can still be opened by its ID
            if not backups:
                raise
            omission = Omission(f"newer changes may exist but cannot be read: {problem.what}")
            state = replace(self.saved_state(dataset, backups[-1].id), omissions=(omission,))
        now = self.clock.monotonic()
        dataset.newest, dataset.newest_until = state, now + min(FRESH_SECONDS, _REUSE_FACTOR * (now - began))
        return state

    def saved_state(self, dataset: Dataset, at: str) -> SavedState:
        """Return the state that commands read with this value of --at. Raises the errors of `choose_state`."""
        sources = replace(self._sources_of(dataset), cluster=dataset.cluster, copies=dataset.copies)
        source = dataset.source_of(at)
        if at and dataset.has_all_copies and not names_id(at):
            sources = sources.of_all_copies(at, SilentReporter())
            source = sources.copies.best.name if sources.copies is not None else source
        _located(source, sources.access)
        with sources.chosen_state(source, SilentReporter(), at) as chosen:
            state = chosen.saved
        if at and chosen.state.since is not None:  # the archive records only times before and after this revision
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
        """The backups of a repository as they are now, and its status.

        If the repository cannot be read, there are no backups, and the status reports the error beside the other copies.
        """
        source = dataset.source
        try:
            return self.backups(dataset, within=_JUST_READ_SECONDS), self.status_of(dataset)
        except errors.BackstayError:
            dataset.listed = None  # so that the status is read again when the repository is back
            if self.fails_over(dataset, source):
                return self.overview(dataset)
            status = self._status(dataset)
            if status is None or not any(copy.failure for copy in status.copies):
                raise
            return (), status

    def status_of(self, dataset: Dataset) -> ClusterStatus | None:
        """The promise and the findings of a dataset; None for a file. Raises the errors of opening the repository."""
        if not dataset.is_repository:
            return None
        with dataset.lock:  # a page waits for the reading that the console began at its start, instead of repeating it
            read_at, status = self._statuses.get(dataset.name, (float("-inf"), None))
            if self.clock.monotonic() - read_at > FRESH_SECONDS:
                status = self._status(dataset)
                self._statuses[dataset.name] = self.clock.monotonic(), status
            return status

    def repository(self, dataset: Dataset) -> AbstractContextManager[Repository]:
        """The repository of a dataset. Raises the errors of opening it."""
        location, access = _located(dataset.source, self._sources_of(dataset).access)
        return opened_repository(location, access, SilentReporter(), read_only=True)

    @property
    def kubeconfig(self) -> str:
        """The file that `kube restore` needs as --kubeconfig in another terminal; empty if it needs none, or there is none."""
        environment = self._sources.access.environment
        file = kubeconfig_to_name(environment, host_root(environment)) if len(self.datasets) == 1 else None
        return "" if file is None else str(file)

    def members(self) -> list[MemberHealth]:
        """The members of the running etcd. No key is read, so this works without a quorum. Raises the errors of connecting."""
        with self._sources.connect(SilentReporter()) as client:
            return members_of(client)

    def members_behind(
        self, dataset: Dataset, status: ClusterStatus | None
    ) -> list[MemberHealth] | errors.BackstayError | None:
        """The members of the etcd that this host backs up, or the error of asking them; None on any other host."""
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
            # A missing password says nothing about etcd.
            return problem if problem.kind.side is errors.Side.CLUSTER else None

    def quota(self, dataset: Dataset, objects: Objects) -> int | None:
        """etcd's quota in bytes for the database of a dataset; 0 if it has none, None if it is unknown."""
        return quota_of(objects, dataset.source, self._sources.access.environment)

    def object_history(self, dataset: Dataset, find_keys: FindKeys) -> ObjectHistory:
        """The versions of an object in a repository, as `kube history` reads them. Raises the errors of opening it."""
        sources = self._with_its_etcd(dataset)
        history = read_object_history(sources, dataset.source, self._settings, find_keys, SilentReporter(), self._keys)
        for name in {version.copy for version in history.versions} - {""}:
            self._read_other_copy(dataset, name)
        return history

    def finds_etcd(self, dataset: Dataset, saved: Objects) -> bool:
        """Check whether this host can read a running etcd of the cluster that `saved` belongs to."""
        with RecentHistory(self._with_its_etcd(dataset), self._settings, self._keys, present_in(saved)) as history:
            return history.live is not None

    def last_incident(self, dataset: Dataset, live: Objects, namespace: str | None) -> Incident:
        """Search a repository for the last incident before the state `live`, as `kube lost` does. Raises the errors of reading."""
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
        """The objects of a dataset at `revision`; 0 means the newest revision. In a repository, `at` names the backup."""
        sources = self._sources_of(dataset)
        if dataset.backed_up_to:
            sources = _with_configured_etcd(sources, dataset)
        sources = replace(sources, at="", cluster=dataset.cluster if dataset.is_repository else "")
        backup = dataset.backup(at)
        if backup is not None and backup.revision is not None and revision > backup.revision:
            at = f"{backup.id}@{revision}"  # the archive has it, or the running etcd
            revision = 0
        if "@" in at:
            sources = self._with_its_etcd(dataset)
        settings = replace(self._settings, at=Revision(revision))
        source = dataset.source_of(at)
        with opened_objects(sources, source, settings, SilentReporter(), at=at, keys=self._keys) as objects:
            yield objects


def _end_of(accident: Accident | None) -> int:
    """Return the revision at which a deletion was complete, or 0 if it is unknown. A namespace is removed after its objects."""
    if accident is None or accident.last.is_in_gap:
        return 0
    end = accident.last.revision + 1
    for loss in accident.deletions.values():
        if loss.object.identity.resource == "namespaces":
            versions = accident.last.losses.objects.versions(loss.object.key)
            end = next((one.revision for one in versions if one.object is None and one.revision >= end), end)
    return end


def _located(source: str, access: Access) -> tuple[str, Access]:
    """Return the location of a repository and the access to it. Raises `RepositoryMissing`."""
    found = find_repository(source, access)
    if found is None:  # such as an empty mount point
        raise errors.RepositoryMissing("no repository was found at this location", where=source)
    return found[0], found[2]


def _with_configured_etcd(sources: Sources, running: Dataset) -> Sources:
    """`sources` with the connection that backstay.toml has for a cluster, unless the user has named an etcd."""
    if (found := find_repository(running.backed_up_to, sources.access)) is None:
        return sources
    location, _, access = found
    named = with_entry_of(location, access).named
    if named is None or (cluster := named.configuration.clusters.get(running.cluster)) is None:
        return sources
    return replace(sources, connection=configured_connection(cluster, sources.connection, access.environment))


def _remember_elsewhere(dataset: Dataset, source: str, backups: Sequence[Backup]) -> None:
    """Only its id tells a backup from one taken at the same time in another repository."""
    dataset.elsewhere.update({backup.id: (source, replace(backup, at=backup.id)) for backup in backups})


def _documents(repository: Repository) -> frozenset[str]:
    """The names of all objects but the data. These objects never change, so the same names mean the same backups."""
    return frozenset(blob.name for prefix in _LISTED for blob in repository.store.list(prefix))


def datasets_of(source: str, access: Access, cluster: str, options: Options) -> list[Dataset]:
    """The datasets of one SOURCE: for a repository, one dataset for each cluster with backups; else a single dataset.

    Raises `PointNotFound` if only other clusters than `cluster` have backups.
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
