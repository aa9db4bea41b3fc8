"""Finds the cluster in backstay.toml that has the address of an etcd, and the backups of this cluster, for `doctor`."""

import contextlib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.config.model import Cluster, Configuration, Form, RepositoryEntry
from backstay.config.parser import load
from backstay.config.search_path import VARIABLE
from backstay.errors.suggest import Command, fragment, options
from backstay.etcd.connection_options import Endpoint, share_an_endpoint
from backstay.host import Host
from backstay.host.silent_mounts import Mount, is_below
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.repository.object_names import DESCRIPTION
from backstay.resolve.repository_names import configuration_file
from backstay.runtime import file_status
from backstay.runtime.machine import SYSTEM_CONFIGURATION


@dataclass(frozen=True, slots=True)
class ConfiguredBackups:
    """The backups of one cluster. `repositories` are arguments for `backstay restore`, `folders` hold plain copies."""

    repositories: tuple[str, ...] = ()
    folders: tuple[Path, ...] = ()
    configuration: Configuration | None = None
    cluster: Cluster | None = None


def find_configured_backups(
    urls: Iterable[str], environment: Mapping[str, str], host: Host, *, config: str = ""
) -> ConfiguredBackups:
    """The backups of the cluster with one of `urls`, or of the only cluster if `urls` is empty.

    If `urls` is empty and the configuration has no clusters, the result has all repositories of the configuration.
    The result is empty if no configuration can be read, or if the configuration does not have the cluster. Directories
    without a repository are left out.
    """
    try:
        found = host_configuration(config, environment, host)
    except errors.BackstayError, OSError:
        found = None  # a mistake in backstay.toml must not stop `doctor`
    if found is None:
        return ConfiguredBackups()
    configuration, silent_mounts = found[1], host.silent_mounts()
    wanted = tuple(urls)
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
        configuration,
        cluster,
    )


def configured_key_loss(endpoints: Iterable[Endpoint], environment: Mapping[str, str]) -> float:
    """`max_key_loss` of the cluster that backstay.toml has at one of `endpoints`; otherwise the default."""
    with contextlib.suppress(errors.BackstayError, OSError):  # a mistake in backstay.toml must not stop a backup
        if (file := configuration_file("", environment, Path())) is not None:
            own = clusters_at(load(file), map(str, endpoints))
            return min((cluster.max_key_loss for cluster in own), default=MAX_KEY_LOSS)
    return MAX_KEY_LOSS


def clusters_at(configuration: Configuration, urls: Iterable[str]) -> list[Cluster]:
    """The clusters that have one of `urls` among their endpoints."""
    wanted = tuple(urls)
    return [cluster for cluster in configuration.clusters.values() if share_an_endpoint(wanted, cluster.endpoints)]


def folder_of(entry: RepositoryEntry) -> Path | None:
    """The directory of `entry`; None for a remote storage."""
    return Path(entry.location.removeprefix("file://")) if entry.location.startswith(("/", "file:///")) else None


def silent_repositories(cluster: Cluster, host: Host) -> list[str]:
    """The names of the repositories on a mount whose server does not answer. Opening one would hang."""
    folders = {entry.name: folder_of(entry) for entry in cluster.repositories}
    return [name for name, folder in folders.items() if folder is not None and is_below(folder, host.silent_mounts())]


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
        return file_status.exists(directory / DESCRIPTION)
    except PermissionError:
        return True


def host_configuration(given: str, environment: Mapping[str, str], host: Host) -> tuple[Path, Configuration] | None:
    """The path and the content of backstay.toml; None if `host` has none. `given` is the value of --config. Raises as `load`."""
    given = config_of_host(given, environment, host)
    file = configuration_file(given, environment, Path())
    return (file, load(file)) if file is not None else None


def config_of_host(given: str, environment: Mapping[str, str], host: Host) -> str:
    """The value of --config. Without one, the file of `host` counts also if its root is not `/`."""
    if given or environment.get(VARIABLE) or configuration_file("", environment, Path()) is not None:
        return given
    return str(file) if file_status.is_file(file := host.path(SYSTEM_CONFIGURATION)) else ""
