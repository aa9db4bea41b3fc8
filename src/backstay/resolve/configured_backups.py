"""Finds the cluster in backstay.toml that has the address of an etcd, and the backups of this cluster, for `doctor`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from backstay import errors
from backstay.config.model import Cluster, Configuration, Form, RepositoryEntry
from backstay.config.parser import load
from backstay.config.search_path import find
from backstay.errors.suggest import Command, fragment, options
from backstay.host.silent_mounts import Mount, is_below
from backstay.repository.object_names import DESCRIPTION

if TYPE_CHECKING:
    from backstay.repository.points.writer_state import RememberedPoint


@dataclass(frozen=True, slots=True)
class ConfiguredBackups:
    """The backups of one cluster. `repositories` are arguments for `backstay restore`, `folders` hold plain copies.

    `remembered` is the backup with the highest revision among the backups that this host has made.
    """

    repositories: tuple[str, ...] = ()
    folders: tuple[Path, ...] = ()
    remembered: RememberedPoint | None = None


def find_configured_backups(
    urls: Iterable[str], environment: Mapping[str, str], directory: Path, silent_mounts: Sequence[Mount] = ()
) -> ConfiguredBackups:
    """The backups of the cluster with one of `urls`, or of the only cluster if `urls` is empty.

    If `urls` is empty and the configuration has no clusters, the result has all repositories of the configuration.
    The result is empty if no configuration can be read, or if the configuration does not have the cluster. Directories
    without a repository are left out.
    """
    try:
        configuration = load(find("", environment, directory))
    except (errors.BackstayError, OSError):
        return ConfiguredBackups()  # a mistake in backstay.toml must not stop `doctor`
    wanted = {_plain(url) for url in urls}
    if not wanted and not configuration.clusters:
        entries = configuration.repositories.values()
        return ConfiguredBackups(
            tuple(fragment("{}", entry.name) for entry in entries if _has_repository(entry, silent_mounts))
        )
    clusters = clusters_at(configuration, wanted) if wanted else list(configuration.clusters.values())
    if len(clusters) != 1:
        return ConfiguredBackups()
    (cluster,) = clusters
    return ConfiguredBackups(
        tuple(
            _named(configuration, cluster, repository.name)
            for repository in cluster.repositories
            if _has_repository(repository, silent_mounts)
        ),
        tuple(
            folder
            for repository in cluster.repositories
            if repository.form is Form.PLAIN and (folder := folder_of(repository)) is not None
        ),
        _remembered(cluster, configuration, environment),
    )


def clusters_at(configuration: Configuration, urls: Iterable[str]) -> list[Cluster]:
    """The clusters that have one of `urls` among their endpoints."""
    wanted = set(map(_plain, urls))
    return [cluster for cluster in configuration.clusters.values() if wanted & set(map(_plain, cluster.endpoints))]


def folder_of(entry: RepositoryEntry) -> Path | None:
    """The directory of `entry`; None for a remote storage."""
    return Path(entry.location.removeprefix("file://")) if entry.location.startswith(("/", "file:///")) else None


def _remembered(
    cluster: Cluster, configuration: Configuration, environment: Mapping[str, str]
) -> RememberedPoint | None:
    if all(repository.form is not Form.REPOSITORY for repository in cluster.repositories):
        return None
    from backstay.backup.host_state import furthest_point
    from backstay.resolve.repositories import Access  # loaded only where there is a repository

    state = Access.from_arguments((), environment).of(configuration).state_directory
    return furthest_point(state, cluster.name)


def _named(configuration: Configuration, cluster: Cluster, repository: str) -> Command:
    is_shared = len(configuration.clusters_of(repository)) > 1
    return fragment("{}{}", repository, options("--cluster", [cluster.name] if is_shared else []))


def _has_repository(entry: RepositoryEntry, silent_mounts: Sequence[Mount]) -> bool:
    """Whether `entry` may have a repository. A local directory must contain a repository; a remote storage is not checked."""
    directory = folder_of(entry)
    if entry.form is not Form.REPOSITORY:
        return False
    if directory is None or is_below(directory, silent_mounts):
        return True
    try:
        return (directory / DESCRIPTION).exists()
    except PermissionError:
        return True


def _plain(url: str) -> str:
    return url.rstrip("/").lower()
