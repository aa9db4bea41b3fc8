"""The sources for `backstay recover`: the one that --from names, or all that this host and its backstay.toml know.

A location that cannot be opened becomes a candidate with a problem, so that the plan names it.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from functools import cached_property, partial
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.blobs.wrappers.retry import RetryPolicy
from backstay.config.model import Cluster, Form
from backstay.config.parser import load
from backstay.config.search_path import SYSTEM, VARIABLE, find
from backstay.crypto.key_slots import AgeIdentity
from backstay.crypto.signatures import read_signing_keys
from backstay.errors import BackstayError
from backstay.errors.suggest import fragment
from backstay.host import Host, silent_mounts
from backstay.host.discovery import EtcdHost, systemd_syntax
from backstay.kube.objects import Settings, open_objects
from backstay.recover.sources import files as snapshot_files
from backstay.recover.sources.candidate import Candidate, Kind, LocalSource, MemberFiles, NewDirectory, unreachable
from backstay.recover.sources.directories import changed, of_directory
from backstay.recover.sources.reader import caught
from backstay.recover.sources.repositories import Backups
from backstay.repository.archive.timeline import State
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.points.selection import LATEST, choose, choose_point
from backstay.repository.repository import Repository
from backstay.resolve.buckets import download_snapshot, explain_address, is_address
from backstay.resolve.clusters import reach_and_report
from backstay.resolve.configured_backups import clusters_at, folder_of
from backstay.resolve.identities import given_identities
from backstay.resolve.point_in_time import backup_after, dated_revision, opened_objects
from backstay.resolve.repositories import (
    Access,
    asked_identities,
    explain_key,
    opened_repository,
    opened_store,
    state_of,
)
from backstay.resolve.repository_names import Named, configured_cluster
from backstay.resolve.sources import Sources, chosen_point, find_repository, refuse_point
from backstay.runtime.clock import Clock
from backstay.runtime.closeable import Closing
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.save import save
from backstay.snapshot.save.member_choice import running_source
from backstay.sources.open import LIVE, open_direct
from backstay.sources.repository import open_point
from backstay.telemetry import Progress, Reporter

_IMPATIENT = RetryPolicy(attempts=3, total_seconds=30.0)
"""For a search: the control plane is down, and another source may be as good."""


class Found(NamedTuple):
    """What --from names. If it `is_exact`, there is one candidate; otherwise these are the candidates of a repository."""

    candidates: Sequence[Candidate]
    is_exact: bool


class _Place(NamedTuple):
    """A location in backstay.toml, and the name of the cluster whose backups it has ("" for any)."""

    named: Named
    cluster: str


class RecoverySources(Closing):
    """Finds candidates. The repositories stay open until `close`, because the candidates read from them."""

    def __init__(self, sources: Sources, host: Host, clock: Clock, reporter: Reporter, progress: Progress) -> None:
        environment = _with_saved_variables(sources.access.environment, host)
        self._sources = replace(sources, access=replace(sources.access, environment=environment))
        self._host, self._clock, self._reporter, self._progress = host, clock, reporter, progress
        self._opened = ExitStack()

    @cached_property
    def unpacking(self) -> Unpacking:
        """How to open packed and encrypted files."""
        sources = self._sources
        return sources.access.unpacking(
            self._progress, adopt_log=sources.adopt_log, source_wal_dir=sources.source_wal_dir
        )

    @cached_property
    def silent(self) -> Sequence[silent_mounts.Mount]:
        """The mounts whose server does not answer."""
        return self._host.silent_mounts()

    def close(self) -> None:
        """Close the repositories."""
        self._opened.close()

    def known(self, found: EtcdHost, urls: Sequence[str], own: MemberFiles | None) -> list[Candidate]:
        """The backups that this host knows for the etcd at `urls`, whose data is in `own`."""
        silent = self.silent
        places = caught(partial(self._places, urls))
        candidates = [unreachable("backstay.toml", places)] if isinstance(places, BackstayError) else []
        folders = []
        for place in () if isinstance(places, BackstayError) else places:
            entry = place.named.entry
            if (folder := folder_of(entry)) is not None and (
                entry.form is Form.PLAIN or silent_mounts.is_below(folder, silent)
            ):
                folders.append(folder)
                continue
            self._progress.begin(f"listing the backups in {entry.name}", None)
            listed = caught(partial(self._listed, place))
            candidates += [unreachable(entry.name, listed)] if isinstance(listed, BackstayError) else listed
        if found.server is not None and found.server.snapshots is not None and found.server.snapshots.exists():
            folders.append(found.server.snapshots)
        self._progress.begin("looking for snapshot files", None)
        return [*candidates, *snapshot_files.find_files(self._host, folders, own.directory if own else None, silent)]

    def is_repository(self, text: str) -> bool:
        """Whether --from names a repository."""
        return find_repository(text, self._sources.access) is not None

    def is_local(self, text: str) -> bool:
        """Whether --from names a file or a data directory of this host."""
        return text != LIVE and "://" not in text and not self.is_repository(text)

    def named(self, text: str, *, skip_hash_check: bool) -> Found:
        """The source that --from and --at name. Raises the errors of opening a repository, and of `choose`."""
        sources = self._sources
        if (found := find_repository(text, sources.access)) is None:
            return Found([self._direct(text, skip_hash_check)], is_exact=True)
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
            catalogue.require_sound()
        points: Sequence[Manifest] = catalogue.of_cluster(sources.cluster)
        if configured is not None and not sources.cluster and not at:
            points = _of_cluster(points, configured.name)
        backups = self._backups(name, repository, points, access)
        if at:
            return Found([backups.candidate(self._state(backups, at))], is_exact=True)
        choose_point(repository, points, LATEST)  # refuses a repository without backups, or with several clusters
        return Found(list(backups.candidates()), is_exact=False)

    def at_time(self, urls: Sequence[str]) -> Found:
        """The state that --at names, from the first repository of backstay.toml that has it. Raises as `named` does."""
        problems = []
        for place in self._places(urls):
            if place.named.entry.form is Form.REPOSITORY:
                state = caught(partial(self._state_in, place))
                if not isinstance(state, BackstayError):
                    return Found([state], is_exact=True)
                problems.append(state)
        raise next(iter(problems), None) or errors.USAGE.error(
            "--at chooses a backup in a repository, but this host knows no repository",
            next_step="specify the repository or the file with --from",
        )

    def _places(self, urls: Sequence[str]) -> list[_Place]:
        access = self._sources.access
        try:
            file = find(access.config, access.environment, Path())
        except errors.ConfigurationNotFound:
            if access.config or access.environment.get(VARIABLE):
                raise
            if not (file := self._host.path(SYSTEM)).is_file():
                return []
        configuration = load(file)
        if not configuration.clusters:
            entries = configuration.repositories.values()
            return [_Place(Named(entry, configuration, file), self._sources.cluster) for entry in entries]
        cluster = self._own_cluster(list(configuration.clusters.values()), clusters_at(configuration, urls))
        return [_Place(Named(entry, configuration, file), cluster.name) for entry in cluster.repositories]

    def _own_cluster(self, clusters: Sequence[Cluster], at_urls: Sequence[Cluster]) -> Cluster:
        wanted = self._sources.cluster
        fitting = [cluster for cluster in clusters if cluster.name == wanted] if wanted else at_urls or clusters
        if len(fitting) != 1:
            raise errors.USAGE.error(
                f"the configuration has no cluster `{wanted}`"
                if wanted
                else "the configuration does not show which cluster runs on this host",
                why=f"choose one of these with --cluster: {', '.join(cluster.name for cluster in clusters)}",
            )
        return fitting[0]

    def _access(self, place: _Place) -> Access:
        return replace(self._sources.access, named=place.named).of(place.named.configuration)

    def _listed(self, place: _Place) -> list[Candidate]:
        entry = place.named.entry
        if entry.form is Form.PLAIN:
            store = self._opened.enter_context(
                opened_store(entry.location, self._access(place), _IMPATIENT, read_only=True)
            )
            return list(snapshot_files.find_plain_copies(store, entry.location, place.cluster, self.unpacking))
        clusters, damage = self._clusters_in(place)
        found = [candidate for backups in clusters for candidate in backups.candidates()]
        return [*found, *(unreachable(f"a part of {entry.name}", problem) for problem in damage[:1])]

    def _clusters_in(self, place: _Place) -> tuple[list[Backups], Sequence[BackstayError]]:
        """The backups of each cluster at `place` that may be this host's, and the damage in the list of backups."""
        entry, access = place.named.entry, self._access(place)
        repository = self._repository(entry.location, access, _IMPATIENT)
        catalogue = read_catalogue(repository)
        is_shared = len(place.named.configuration.clusters_of(entry.name)) > 1
        points = catalogue.of_cluster(place.cluster) if is_shared else _of_cluster(catalogue.points, place.cluster)
        names = dict.fromkeys(point.cluster for point in points)
        return [
            self._backups(entry.name, repository, _of_cluster(points, name), access) for name in names
        ], catalogue.damage

    def _state_in(self, place: _Place) -> Candidate:
        clusters, damage = self._clusters_in(place)
        if damage:
            raise damage[0]
        if not clusters:
            raise errors.POINT_NOT_FOUND.error(f"{place.named.entry.name} has no backup that could be restored")
        if len(clusters) > 1:
            raise errors.POINT_NOT_FOUND.error(
                f"{place.named.entry.name} has backups of {len(clusters)} clusters",
                next_step="choose one with --cluster",
            )
        return clusters[0].candidate(self._state(clusters[0], self._sources.at))

    def _repository(self, location: str, access: Access, retry_policy: RetryPolicy | None) -> Repository:
        opened = opened_repository(location, access, self._reporter, retry_policy, read_only=True)
        return self._opened.enter_context(opened)

    def _backups(self, name: str, repository: Repository, points: Sequence[Manifest], access: Access) -> Backups:
        def explain(problem: BackstayError) -> None:
            has_asked = bool(asked_identities(access, repository))
            explain_key(problem, access, has_read=bool(access.identities()), has_asked=has_asked)

        def identities() -> Sequence[AgeIdentity]:
            _refuse_other_root(repository, access)
            return access.identities()

        remembered = tuple(state_of(access, repository).remembered(points[-1].cluster)) if points else ()
        return Backups(name, repository, points, identities, explain, self._clock, self._progress, remembered)

    def _state(self, backups: Backups, at: str) -> State:
        """The state for --at. As in `kube get`, a time between two backups is found in the history of the later backup."""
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

    def _direct(self, text: str, skip_hash_check: bool) -> Candidate:
        sources, path = self._sources, Path(text)
        if text == LIVE:
            refuse_point(text, sources.at, sources.cluster)
            return Candidate(LIVE, Kind.FILE, fragment("--from {}", LIVE), self._clock.now(), self._save_live)
        local = LocalSource(path, skip_hash_check, self.unpacking.log_of(path))
        if not sources.at and local.files is not None:
            return of_directory(MemberFiles.of(path.resolve(), local.log))
        whole = snapshot_files.of_file(local, changed(path))
        if is_address(text):
            fetch = partial(self._download, text, skip_hash_check)
            whole = replace(whole, name=text.partition("?")[0], options=fragment("--from {}", text), fetch=fetch)
        elif "://" in text:
            open_direct(text).close()  # raises the error for the address of an etcd
        refuse_point(text, "", sources.cluster)
        if not sources.at:
            return whole
        with opened_objects(sources, text, Settings(), self._reporter, at=sources.at) as objects:
            return snapshot_files.at_revision(whole, objects.revision, sources.at, self.unpacking)

    def _download(self, address: str, skip_hash_check: bool, new_directory: NewDirectory) -> LocalSource:
        directory = new_directory()
        path = download_snapshot(address, self._sources.access, directory, self._progress)
        if path is None:
            raise errors.SOURCE_NOT_FOUND.error(f"`{address}` no longer exists", next_step="check the address")
        return LocalSource(path, skip_hash_check, fetched=directory)

    def _save_live(self, new_directory: NewDirectory) -> LocalSource:
        connection = self._sources.complete(self._sources.connection)
        options = reach_and_report(connection, self._reporter, root=self._host.root).options
        directory = new_directory()
        with running_source(options, clock=self._clock) as member:
            save(directory / "live.db", member.source, clock=self._clock, progress=self._progress)
        return LocalSource(directory / "live.db", fetched=directory)


def _of_cluster(points: Sequence[Manifest], name: str) -> Sequence[Manifest]:
    """The backups of the cluster `name`; all backups if none has this name."""
    return [point for point in points if point.cluster == name] or points


def _refuse_other_root(repository: Repository, access: Access) -> None:
    """Raise `REPOSITORY_ROLLED_BACK` if the given recovery kits belong to another repository.

    A new host has never seen the repository, and anybody can encrypt backups to its public keys. Only the root key in the kit shows
    that the files which root is about to install come from the right repository.
    """
    roots: set[str] = set()
    for name, text in given_identities(access.identity_files, access.environment):
        with contextlib.suppress(errors.SigningKeyInvalid):  # an identity without a root key
            roots.update(key.public for key in read_signing_keys(text, name))
    if roots and roots.isdisjoint(repository.description.root):
        raise errors.REPOSITORY_ROLLED_BACK.error(
            "the recovery kit belongs to another repository",
            where=repository.store.location,
            why="the root key of this repository differs from the root key in the kit",
            next_step="compare the address of this repository with the address in the kit; if they are the same, somebody has "
            "replaced the repository",
        )


def _with_saved_variables(environment: Mapping[str, str], host: Host) -> Mapping[str, str]:
    """`environment` with the credentials that `deploy systemd` has saved for the backups, because sudo passes on no variables.

    The variables of one provider come from one place: a key from the shell and a token from a file would not fit together.
    """
    found = dict(environment)
    for content in _variable_files(host.path(SYSTEM).parent):
        providers = {name.partition("_")[0] for name in found} - {"BACKSTAY"}
        saved = systemd_syntax.variables(content)
        found = {name: text for name, text in saved.items() if name.partition("_")[0] not in providers} | found
    return found


def _variable_files(directory: Path) -> Iterator[bytes]:
    for path in sorted(directory.glob("*.env"), key=lambda path: len(path.name)):
        with contextlib.suppress(OSError):  # only root can read them
            yield path.read_bytes()
