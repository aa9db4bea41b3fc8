"""Finds the sources for `backstay recover`: either the one specified by `--from` or all that are known to this host and
its backstay.toml.

In the latter case, an unreadable location is normally returned as a candidate with an error, so that the plan can
mention it.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import replace
from datetime import UTC, datetime
from functools import cached_property, partial
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.companions.paths import encryption_configurations
from backstay.backups.deletions.scanner import read_log
from backstay.blobs.wrappers.retry import RetryPolicy
from backstay.config.model import Cluster, Form
from backstay.crypto.key_slots import AgeIdentity
from backstay.errors import BackstayError
from backstay.history.last_backups import LastBackup
from backstay.host import Host, silent_mounts
from backstay.host.discovery import EtcdHost, Installation
from backstay.jobs.recovery.own_backups import own_backups, possible_clusters, state_directory_below
from backstay.kube.objects import Settings, open_objects
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.recover.earlier_recoveries import earlier_recoveries
from backstay.recover.sources import files as snapshot_files
from backstay.recover.sources.candidate import (
    Candidate,
    Kind,
    LocalSource,
    MemberFiles,
    NewDirectory,
    changed,
    unreachable,
)
from backstay.recover.sources.directories import of_directory
from backstay.recover.sources.plain_companions import configurations_in
from backstay.recover.sources.reader import caught
from backstay.recover.sources.repositories import Backups
from backstay.repository.archive.timeline import State
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.object_names import DESCRIPTION
from backstay.repository.points.companions import CompanionFile
from backstay.repository.points.selection import LATEST, choose, choose_point
from backstay.repository.repository import Repository
from backstay.resolve.buckets import download_snapshot, explain_address, is_address
from backstay.resolve.clusters import reach_and_report
from backstay.resolve.configured_backups import (
    clusters_at,
    config_of_host,
    folder_of,
    host_configuration,
)
from backstay.resolve.folders import chosen_point, chosen_snapshot, needs_choice
from backstay.resolve.point_in_time import backup_after, dated_revision, opened_objects
from backstay.resolve.repositories import (
    Access,
    asked_identities,
    explain_key,
    opened_repository,
    opened_store,
)
from backstay.resolve.repository_names import Named, configured_cluster
from backstay.resolve.sources import Sources, find_repository, refuse_point
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.runtime.closeable import Closing
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.save import save
from backstay.snapshot.save.member_choice import running_source
from backstay.sources.open import LIVE, open_direct
from backstay.sources.repository import open_point
from backstay.telemetry import Progress, Reporter
from backstay.verdict.source_options import SourceOptions

_NEVER = datetime.min.replace(tzinfo=UTC)
_SHORT_RETRY = RetryPolicy(attempts=3, total_seconds=30.0)
"""A short retry policy for the source search, because the control plane is down and another source may be just as good."""


class Found(NamedTuple):
    """The recovery sources that `--from` resolves to. If `is_exact` is true, the option identifies a single source.
    Otherwise, it specifies a repository, and `candidates` lists the backups in it.
    """

    candidates: Sequence[Candidate]
    is_exact: bool
    revision: int | None = None
    """An earlier revision to restore from the history of a snapshot file or data directory."""
    others: Sequence[Candidate] = ()
    """The other candidates in the same repository."""


class _Place(NamedTuple):
    """A destination in backstay.toml and the name of the cluster whose backups to use from it ("" for any cluster)."""

    named: Named
    cluster: str


class RecoverySources(Closing):
    """Finds candidate recovery sources. Repositories stay open until `close` is called, because the candidates read from them."""

    def __init__(self, sources: Sources, host: Host, clock: Clock, reporter: Reporter, progress: Progress) -> None:
        access = sources.access.for_recovery(host.root)
        config = config_of_host(access.config, access.environment, host)
        self._sources = replace(sources, access=replace(access, config=config))
        self._host, self._clock, self._reporter, self._progress = host, clock, reporter, progress
        self._opened = ExitStack()
        self._listed_backups: list[Backups] = []
        self._plain_folders: list[Path] = []
        self.own_backups: list[list[LastBackup]] = []
        """This host's records of the backups of its local etcd, as one list per destination. Empty until `recall` has
        loaded them.
        """
        self.state_directory = state_directory_below(host.root, sources.access)
        self.max_key_loss = MAX_KEY_LOSS

    @cached_property
    def unpacking(self) -> Unpacking:
        """The settings for opening compressed and encrypted files."""
        sources = self._sources
        return sources.access.unpacking(
            self._progress, adopt_log=sources.adopt_log, source_wal_dir=sources.source_wal_dir
        )

    @cached_property
    def silent(self) -> Sequence[silent_mounts.Mount]:
        """The mounts whose server is unresponsive."""
        return self._host.silent_mounts()

    def close(self) -> None:
        """Close the repositories."""
        self._opened.close()

    def recall(self, etcd: Installation | None) -> None:
        """Load this host's records of the backups of `etcd`."""
        access, cluster = self._sources.access, ""
        urls = etcd.client_urls if etcd is not None else ()
        places = caught(partial(self._places, urls))
        for place in places[:1] if isinstance(places, list) else ():
            access = self._access(place)
            for configured in clusters_at(place.named.configuration, urls):
                if configured.name == place.cluster:
                    cluster = configured.name
                    self.max_key_loss = configured.max_key_loss
        self.state_directory = state_directory_below(self._host.root, access)
        self.own_backups = own_backups(etcd, access, self._host, cluster)

    def known(self, found: EtcdHost, urls: Sequence[str], own: MemberFiles | None) -> list[Candidate]:
        """Return the backups of the etcd at `urls` that this host knows about. `own` identifies that etcd's data files
        on this host.
        """
        places = caught(partial(self._places, urls))
        candidates = [unreachable("backstay.toml", places)] if isinstance(places, BackstayError) else []
        folders = []
        for place in () if isinstance(places, BackstayError) else places:
            entry = place.named.entry
            folder = folder_of(entry)
            if folder is not None and entry.form is Form.PLAIN:
                folders.append(folder)
                continue
            self._progress.begin(f"listing the backups in {entry.name}", None)
            silent = self._why_silent(folder)
            listed: list[Candidate] | BackstayError = caught(partial(self._listed, place)) if silent is None else silent
            candidates += (
                self._unreachable(entry.name, entry.location, listed) if isinstance(listed, BackstayError) else listed
            )
        configured = {_plain(place.named.entry.location) for place in places} if isinstance(places, list) else set()
        for location in sorted({_plain(backups[-1].location) for backups in self.own_backups} - configured):
            candidates += self._at_remembered(location, folders, is_configured=bool(configured))
        if (
            found.server is not None
            and found.server.snapshots is not None
            and file_status.exists(found.server.snapshots)
        ):
            folders.append(found.server.snapshots)
        self._progress.begin("searching for snapshot files", None)
        self._plain_folders += [folder for folder in folders if self._why_silent(folder) is None]
        return [
            *candidates,
            *snapshot_files.find_files(self._host, folders, own.directory if own else None, self.silent, found.chosen),
        ]

    def attach_fingerprints(self, candidates: Sequence[Candidate]) -> None:
        """Attach this host's record of each backup to the matching candidate recovery source. The record includes a
        summary of the backup's data (fingerprint).
        """
        remembered = [backup for backups in self.own_backups for backup in backups]
        for candidate in candidates:
            if candidate.kind in (Kind.BACKUP, Kind.FILE) and candidate.backup is None:
                same = (backup for backup in remembered if backup.id == candidate.id)
                candidate.remembered = next(
                    (one for one in same if candidate.revision in (None, one.state.revision)), None
                )

    def vanished(self, candidates: Sequence[Candidate]) -> list[Candidate]:
        """Return a placeholder for this host's newest backup if that backup is missing from `candidates`. The host has
        recorded the backup's revisions and hashes, so the placeholder can still show which data would be lost.
        """
        newest = max((backups[-1] for backups in self.own_backups), key=lambda backup: backup.time, default=None)
        if newest is None or any(candidate.remembered is newest for candidate in candidates):
            return []
        problem = errors.SourceNotFound(
            f"this host saved the backup to {newest.location}, but the backup is no longer there"
        )
        stand_in = unreachable(newest.name, problem)
        return [replace(stand_in, id=newest.id, options=SourceOptions("FILE"), remembered=newest, time=newest.time)]

    def saved_keys(self, first: Callable[[], Sequence[CompanionFile]] = tuple) -> Iterator[str]:
        """Yield the EncryptionConfigurations that were saved with backups.

        The search starts with the files returned by the `first` callback. It then covers the repositories and local
        directories that have been listed so far.
        """
        self._progress.begin("searching the backups for encryption keys", None)
        for read in (first, *(read for backups in self._listed_backups for read in backups.saved_files())):
            if not isinstance(files := caught(read), BackstayError):
                yield from encryption_configurations(files)
        for folder in self._plain_folders:
            yield from configurations_in(folder, self._sources.access.identities())

    def _why_silent(self, folder: Path | None) -> BackstayError | None:
        if folder is not None and silent_mounts.is_below(folder, self.silent):
            return errors.SourceUnreadable("the file server is not responding", where=str(folder))
        return None

    def _at_remembered(self, location: str, folders: list[Path], *, is_configured: bool) -> list[Candidate]:
        """Return the backups in a local repository that this host has used before but that is not in backstay.toml.

        If the location is a directory of plain backup files, append it to `folders` instead. Other locations may get a
        placeholder.
        """
        folder = Path(location)
        if folder.is_absolute() and self._why_silent(folder) is None and file_status.is_dir(folder):
            if not file_status.exists(folder / DESCRIPTION):
                folders.append(folder)
            elif isinstance(listed := caught(partial(self._listed_at, location)), list):
                return listed
            if any(folder.iterdir()) and folder in folders:
                return []
        problem = errors.SourceNotFound(
            "this host previously saved a backup to this location. To use that backup, specify the repository with "
            "--from or the path to backstay.toml with --config"
        )
        # If this host has configured destinations, this location must have been removed from backstay.toml, so do not
        # report it as unreachable.
        return [] if is_configured else self._unreachable(location, location, problem)

    def _listed_at(self, location: str) -> list[Candidate]:
        repository = self._repository(location, self._sources.access, _SHORT_RETRY)
        names = {backups[-1].cluster for backups in self.own_backups}
        points = [point for point in read_catalogue(repository).points if point.cluster in names]
        return list(self._backups(location, repository, points, self._sources.access).candidates())

    def _unreachable(self, name: str, location: str, problem: BackstayError) -> list[Candidate]:
        """Return a placeholder for the backups at an unreachable location. The placeholder describes the last non-empty
        backup that this host saved there.
        """
        candidate = replace(unreachable(name, problem), options=SourceOptions(name))
        for backups in self.own_backups:
            for backup in backups if _plain(backups[-1].location) == _plain(location) else ():
                if not backup.fingerprint().is_empty:
                    candidate = replace(candidate, remembered=backup, time=backup.time)
        return [candidate]

    def is_repository(self, text: str) -> bool:
        """Check whether the `--from` value refers to a repository."""
        return find_repository(text, self._sources.access) is not None

    def is_local(self, text: str) -> bool:
        """Check whether the `--from` value refers to a local file or data directory."""
        return text != LIVE and "://" not in text and not self.is_repository(text)

    def named(self, text: str, *, skip_hash_check: bool) -> Found:
        """Resolve the source specified by `--from` and `--at`. Errors from opening the repository and from `choose` are
        propagated.
        """
        sources = self._sources
        if needs_choice(text):
            file = chosen_snapshot(text, self.unpacking, self._reporter, at=sources.at, cluster=sources.cluster)
            return self._direct(file, skip_hash_check, replace(sources, at="", cluster=""))
        if (found := find_repository(text, sources.access)) is None:
            return self._direct(text, skip_hash_check, sources)
        location, point, access = found
        at = chosen_point(point, sources.at)
        configured = configured_cluster(access.named, "")
        name = access.named.entry.name if access.named is not None else location
        try:
            repository = self._repository(location, access, None)
        except errors.RepositoryMissing as problem:
            explain_address(problem, location, access)
            raise
        catalogue = read_catalogue(repository)
        if not (at and catalogue.is_named(at)):
            catalogue.require_intact()
        points: Sequence[Manifest] = catalogue.of_cluster(sources.cluster)
        if configured is not None and not sources.cluster and not at:
            points = _of_cluster(points, configured.name)
        backups = self._backups(name, repository, points, access)
        if at:
            state = self._state(backups.without_spares(unless=at), at)
            others = replace(backups, points=_of_cluster(points, state.point.cluster)).candidates()
            return Found([backups.candidate(state)], is_exact=True, others=list(others))
        choose_point(repository, points, LATEST)  # Reject a repository that is empty or contains several clusters.
        return Found(list(backups.candidates()), is_exact=False)

    def at_time(self, urls: Sequence[str]) -> Found:
        """Resolve `--at` in each of the cluster's repositories and return the latest resulting restore point. Raises
        the same errors as `named`.
        """
        places = [place for place in self._places(urls) if place.named.entry.form is Form.REPOSITORY]
        answers = {place.named.entry.name: caught(partial(self._state_in, place)) for place in places}
        problems = [answer for answer in answers.values() if isinstance(answer, BackstayError)]
        if states := [answer for answer in answers.values() if isinstance(answer, Candidate)]:
            for name, answer in answers.items():
                if isinstance(answer, BackstayError) and not isinstance(answer, errors.PointNotFound):
                    self._reporter.warn(
                        f"cannot read {name}, which may contain a more recent restore point that matches --at: {answer}"
                    )
            # Each candidate is the last restore point before the --at time in one repository. Choose the newest. In a
            # tie, the first repository wins.
            return Found([max(states, key=lambda state: (state.time or _NEVER, state.revision or 0))], is_exact=True)
        raise next(iter(problems), None) or errors.Usage(
            "--at selects a backup in a repository, but no repository is configured on this host",
            next_step="specify the repository or the file with --from",
        )

    def _places(self, urls: Sequence[str]) -> list[_Place]:
        access = self._sources.access
        if (located := host_configuration(access.config, access.environment, self._host)) is None:
            return []
        file, configuration = located
        if not configuration.clusters:
            entries = configuration.repositories.values()
            return [_Place(Named(entry, configuration, file), self._sources.cluster) for entry in entries]
        possible = possible_clusters(configuration, urls, self._host, access)
        if not possible and not self._sources.cluster:
            return []
        cluster = self._own_cluster(list(configuration.clusters.values()), possible)
        return [_Place(Named(entry, configuration, file), cluster.name) for entry in cluster.repositories]

    def _own_cluster(self, clusters: Sequence[Cluster], possible: Sequence[Cluster]) -> Cluster:
        wanted = self._sources.cluster
        fitting = [cluster for cluster in clusters if cluster.name == wanted] if wanted else possible
        if len(fitting) != 1:
            raise errors.Usage(
                f"the configuration has no cluster named `{wanted}`"
                if wanted
                else "cannot determine from the configuration which cluster runs on this host",
                why=f"choose one of these with --cluster: {', '.join(cluster.name for cluster in clusters)}",
            )
        return fitting[0]

    def _access(self, place: _Place) -> Access:
        return replace(self._sources.access, named=place.named).of(place.named.configuration)

    def _listed(self, place: _Place) -> list[Candidate]:
        entry = place.named.entry
        if entry.form is Form.PLAIN:
            store = self._opened.enter_context(
                opened_store(entry.location, self._access(place), _SHORT_RETRY, read_only=True)
            )
            return list(snapshot_files.find_plain_copies(store, entry.location, place.cluster, self.unpacking))
        clusters, damage = self._clusters_in(place)
        found = [candidate for backups in clusters for candidate in backups.candidates()]
        return [*found, *(unreachable(f"part of {entry.name}", problem) for problem in damage[:1])]

    def _clusters_in(self, place: _Place) -> tuple[list[Backups], Sequence[BackstayError]]:
        """Return the backups in `place` that could belong to this host's cluster, grouped by cluster name, and any
        corruption errors from the catalogue.
        """
        entry, access = place.named.entry, self._access(place)
        repository = self._repository(entry.location, access, _SHORT_RETRY)
        catalogue = read_catalogue(repository)
        is_shared = len(place.named.configuration.clusters_of(entry.name)) > 1
        points = catalogue.of_cluster(place.cluster) if is_shared else catalogue.points
        names = {point.cluster for point in points}
        # The cluster may have been renamed.
        own = names & {place.cluster, *(backups[-1].cluster for backups in self.own_backups)} or names
        return [
            replace(
                self._backups(entry.name, repository, _of_cluster(points, name), access), is_last_resort=name not in own
            )
            for name in sorted(names)
        ], catalogue.damage

    def _state_in(self, place: _Place) -> Candidate:
        clusters, damage = self._clusters_in(place)
        clusters = [backups for backups in clusters if backups.points[0].cluster == place.cluster] or clusters
        if damage:
            raise damage[0]
        if not clusters:
            raise errors.PointNotFound(f"{place.named.entry.name} does not contain a restorable backup")
        if len(clusters) > 1:
            raise errors.PointNotFound(
                f"{place.named.entry.name} contains backups of {len(clusters)} clusters",
                next_step="choose one with --cluster",
            )
        own = clusters[0].without_spares(unless=self._sources.at)
        return own.candidate(self._state(own, self._sources.at))

    def _repository(self, location: str, access: Access, retry_policy: RetryPolicy | None) -> Repository:
        opened = opened_repository(
            location, access, self._reporter, retry_policy, read_only=True, may_pin=self._sources.may_pin
        )
        return self._opened.enter_context(opened)

    def _backups(self, name: str, repository: Repository, points: Sequence[Manifest], access: Access) -> Backups:
        def explain(problem: BackstayError) -> None:
            has_asked = bool(asked_identities(access, repository))
            explain_key(problem, access, has_read=bool(access.identities()), has_asked=has_asked)

        def identities() -> Sequence[AgeIdentity]:
            _refuse_other_root(repository, access)
            return access.identities()

        backups = Backups(
            name=name,
            repository=repository,
            points=points,
            identities=identities,
            explain=explain,
            clock=self._clock,
            progress=self._progress,
            remembered=[backup for backups in self.own_backups for backup in backups],
            deletions=read_log(access.state_directory, points[-1].cluster).deletions if points else (),
            rolled_back={
                one.record.member
                for one in earlier_recoveries(self._host, None)
                if one.is_rolled_back and one.is_recorded
            },
        )
        self._listed_backups.append(backups)
        return backups

    def _state(self, backups: Backups, at: str) -> State:
        """Resolve `--at` to a backup and revision. As in `kube get`, a time between two backups is looked up in the
        later backup's history.
        """
        try:
            with backups.explained():
                state = choose(backups.repository, backups.points, at)
        except errors.PointNotFound:
            if (later := backup_after(backups.points, at)) is None:
                raise
            with open_point(backups.repository, at=later.id) as source, open_objects(source, Settings()) as objects:
                revision = dated_revision(objects, at, self._clock.now())
            if revision is None:
                raise
            state = State(later, revision)
        if state.doubt:
            self._reporter.warn(state.doubt)
        return state

    def _direct(self, text: str, skip_hash_check: bool, sources: Sources) -> Found:
        path = Path(text)
        if text == LIVE:
            refuse_point(text, sources.at, sources.cluster)
            live = Candidate(name=LIVE, kind=Kind.FILE, options=SourceOptions(LIVE), fetch=self._save_live)
            return Found([replace(live, time=self._clock.now())], is_exact=True)
        local = LocalSource(path, skip_hash_check, self.unpacking.log_of(path))
        self._plain_folders.append(path.parent)
        whole = snapshot_files.of_file(local, changed(path))
        if local.files is not None or file_status.is_dir(path / "snap"):
            whole = of_directory(MemberFiles.of(path.resolve(), local.log))
            if (
                not sources.at or sources.at.isdecimal()
            ):  # Only `Reader` can open a data directory that is corrupt or in use.
                return Found([whole], is_exact=True, revision=int(sources.at) if sources.at else None)
        elif is_address(text):
            fetch = partial(self._download, text, skip_hash_check)
            whole = replace(whole, name=text.partition("?")[0], options=SourceOptions(text), fetch=fetch)
        elif "://" in text:
            open_direct(text).close()  # This raises the appropriate error if the address is an etcd endpoint.
        refuse_point(text, "", sources.cluster)
        if not sources.at:
            return Found([whole], is_exact=True)
        with opened_objects(sources, text, Settings(), self._reporter, at=sources.at) as objects:
            return Found([whole], is_exact=True, revision=objects.revision)

    def _download(self, address: str, skip_hash_check: bool, new_directory: NewDirectory) -> LocalSource:
        directory = new_directory()
        path = download_snapshot(address, self._sources.access, directory, self._progress)
        if path is None:
            raise errors.SourceNotFound(f"`{address}` no longer exists", next_step="check the address")
        return LocalSource(path, skip_hash_check, fetched=directory)

    def _save_live(self, new_directory: NewDirectory) -> LocalSource:
        connection = self._sources.complete(self._sources.connection)
        options = reach_and_report(connection, self._reporter, root=self._host.root).options
        directory = new_directory()
        with running_source(options, clock=self._clock) as member:
            save(directory / "live.db", member.source, clock=self._clock, progress=self._progress)
        return LocalSource(directory / "live.db", fetched=directory)


def _plain(location: str) -> str:
    return location.removeprefix("file://").partition("?")[0].rstrip("/")


def _of_cluster(points: Sequence[Manifest], name: str) -> Sequence[Manifest]:
    """Return the backups of the cluster `name`, or all backups if none matches."""
    return [point for point in points if point.cluster == name] or points


def _refuse_other_root(repository: Repository, access: Access) -> None:
    """Raise `RepositoryRolledBack` if the given recovery kits belong to another repository.

    The recovery is about to install files from a backup as root, so the backup must be authentic. Being able to decrypt
    it is not enough, because anyone can encrypt to the repository's public keys. A new host has never seen the
    repository, so only the root key in the kit can show that this is the right one.
    """
    roots = {kit.root.public for kit in access.kits()}
    if roots and roots.isdisjoint((*repository.roots, *repository.former_roots)):
        raise errors.RepositoryRolledBack(
            "the recovery kit belongs to a different repository",
            where=repository.store.location,
            why="the repository's root key does not match the root key in the kit",
            next_step="compare the repository's address with the address in the kit; if they match, the repository "
            "has been replaced",
        )
    if roots and not any(map(repository.is_signed_by, roots)):
        repository.warn(
            f"this recovery kit cannot authenticate {repository.store.location} because that repository was not set "
            "up with this kit; use the kit that was created for the repository"
        )
