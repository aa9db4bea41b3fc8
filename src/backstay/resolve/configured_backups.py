"""Find the cluster in backstay.toml that matches an etcd address, and locate its backups for `doctor`."""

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
    """The backup locations of one cluster. `repositories` contains arguments for `backstay restore`, and `folders`
    lists directories of plain snapshot files.
    """

    repositories: tuple[str, ...] = ()
    folders: tuple[Path, ...] = ()
    configuration: Configuration | None = None
    cluster: Cluster | None = None


def find_configured_backups(
    urls: Iterable[str], environment: Mapping[str, str], host: Host, *, config: str = ""
) -> ConfiguredBackups:
    """Return a cluster's configured backup locations. The cluster is identified by any of its `urls`.

    If `urls` is empty, the only configured cluster is used. If there is no configured cluster either, all configured
    repositories are returned.

    Local repositories that do not exist are omitted. The result is empty if the configuration cannot be read or does
    not contain the cluster.
    """
    try:
        found = host_configuration(config, environment, host)
    except errors.BackstayError, OSError:
        found = None  # An error in backstay.toml must not stop `doctor`.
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
    """Return the `max_key_loss` setting of the configured cluster that has one of `endpoints`, or the default value."""
    with contextlib.suppress(errors.BackstayError, OSError):  # An error in backstay.toml must not stop a backup.
        if (file := configuration_file("", environment, Path())) is not None:
            own = clusters_at(load(file), map(str, endpoints))
            return min((cluster.max_key_loss for cluster in own), default=MAX_KEY_LOSS)
    return MAX_KEY_LOSS


def clusters_at(configuration: Configuration, urls: Iterable[str]) -> list[Cluster]:
    """Return the configured clusters that have one of `urls` as an endpoint."""
    wanted = tuple(urls)
    return [cluster for cluster in configuration.clusters.values() if share_an_endpoint(wanted, cluster.endpoints)]


def folder_of(entry: RepositoryEntry) -> Path | None:
    """Return the local directory of `entry`, or None for remote storage."""
    return Path(entry.location.removeprefix("file://")) if entry.location.startswith(("/", "file:///")) else None


def silent_repositories(cluster: Cluster, host: Host) -> list[str]:
    """Return the names of the repositories on unresponsive network mounts. Opening them would hang."""
    folders = {entry.name: folder_of(entry) for entry in cluster.repositories}
    return [name for name, folder in folders.items() if folder is not None and is_below(folder, host.silent_mounts())]


def _named(configuration: Configuration, cluster: Cluster, repository: str) -> Command:
    is_shared = len(configuration.clusters_of(repository)) > 1
    return fragment("{}{}", repository, options("--cluster", [cluster.name] if is_shared else []))


def _has_repository(entry: RepositoryEntry, silent_mounts: Sequence[Mount]) -> bool:
    """Check whether the destination `entry` may contain a repository. Only local directories are inspected, and remote
    storage is assumed to contain one. A destination for plain snapshot files never does.
    """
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
    """Return the path and content of backstay.toml, or None if `host` does not have one.

    `given` is the value of `--config`. Raises the same errors as `load`.
    """
    given = config_of_host(given, environment, host)
    file = configuration_file(given, environment, Path())
    return (file, load(file)) if file is not None else None


def config_of_host(given: str, environment: Mapping[str, str], host: Host) -> str:
    """Return the value to use for `--config`.

    If no configuration file is specified or found in the default locations, fall back to the system-wide file on
    `host`. That is a different path if the host's root directory is not `/`.
    """
    if given or environment.get(VARIABLE) or configuration_file("", environment, Path()) is not None:
        return given
    return str(file) if file_status.is_file(file := host.path(SYSTEM_CONFIGURATION)) else ""
