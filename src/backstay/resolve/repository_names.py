"""Resolve the REPO argument, which can be a location, a directory or a name in backstay.toml.

A value that contains a slash or a URL scheme is a location. Any other value is looked up in the configuration first and
then treated as a directory or file. If neither exists, the error suggests the closest name.
"""

import os
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from backstay import errors
from backstay.errors.suggest import advice, fragment
from backstay.runtime import file_status
lazy from backstay.blobs.hints import translated
lazy from backstay.config.model import Cluster, Configuration, Form, RepositoryEntry
lazy from backstay.config.parser import load
lazy from backstay.config.problems import nearest
lazy from backstay.config.search_path import candidates, find
lazy from backstay.resolve.connection_options import ConnectionSettings

# A dataclass would trigger the lazy import if this type appeared directly in its annotations. The type alias prevents
# that.
type _Entry = RepositoryEntry


@dataclass(frozen=True, slots=True)
class Named:
    """A repository entry together with its configuration and the path of the configuration file."""

    entry: _Entry
    configuration: Configuration
    file: Path


def look_up(
    text: str, config: str, environment: Mapping[str, str], directory: Path, *, accepts_plain: bool = False
) -> Named | None:
    """Return the configured repository named `text`, or None if `text` is a location or there is no configuration file.

    `config` is the value of `--config`, or empty. Raises `Usage` if `text` is neither a configured name nor an existing
    path, or if it names a plain-file destination and `accepts_plain` is not set. Also raises `ConfigurationInvalid`, or
    `ConfigurationNotFound` if `config` does not exist.
    """
    if not text or "/" in text or text in (".", "..") or text.startswith("::"):
        return None
    if ":" in text and translated(text):  # This is a location in another tool's syntax, such as s3:bucket.
        return None
    is_there = file_status.exists(directory / text)
    if (file := configuration_file(config, environment, directory)) is None:
        return None
    try:
        configuration = load(file)
    except errors.BackstayError:
        with suppress(UnicodeDecodeError):
            if is_there and f"repositories.{text}]" not in file.read_bytes().decode("utf-8-sig"):
                # The argument is an existing directory rather than a repository name, so the configuration error is
                # irrelevant.
                return None
        raise
    entry = configuration.repositories.get(text)
    if entry is None:
        if is_there:
            return None
        raise _unknown(text, configuration, file)
    if entry.form is Form.PLAIN and not accepts_plain:
        raise errors.Usage(
            f"`{text}` stores backups as plain files, but this command requires a repository",
            where=str(file),
            why=f'the configuration sets `form = "plain"` for `{text}`',
            next_step=f"specify a repository. The files in {entry.location} can be restored without backstay: decrypt "
            "them with age or gpg, decompress them with zstd, and restore them with etcdutl",
        )
    return Named(entry, configuration, file)


def configuration_file(config: str, environment: Mapping[str, str], directory: Path) -> Path | None:
    """Return the configuration file specified by `config` or `BACKSTAY_CONFIG`. Raises `ConfigurationNotFound` if that
    file does not exist.

    If neither is set, return the first file found in the default locations, or None.
    """
    if config or environment.get("BACKSTAY_CONFIG"):
        return find(config, environment, directory)
    return next((path for path in candidates(environment, directory) if os.path.isfile(path)), None)


def _unknown(text: str, configuration: Configuration, file: Path) -> errors.BackstayError:
    names = [name for name, entry in configuration.repositories.items() if entry.form is Form.REPOSITORY]
    better = nearest(text, names)
    if text in configuration.clusters:
        listed = ", ".join(repository.name for repository in configuration.clusters[text].repositories)
        return errors.Usage(
            f"`{text}` is a cluster, not a repository",
            where=str(file),
            next_step=f"specify one of this cluster's repositories: {listed}. To select the cluster, use "
            f"`{fragment('--cluster {}', text)}`",
        )
    # The user probably typed a command such as `backstay kit replace`.
    if text in ("replace", "rotate", "renew", "new"):
        return errors.Usage(
            f"`{text}` is not a repository",
            next_step=advice("to replace the recovery kit, run `backstay recipient replace --root-key KIT`"),
        )
    if text == "latest":
        return errors.Usage(
            "`latest` is a backup, not a repository",
            next_step=f"specify the repository first: `{names[0] if names else 'REPO'} --at latest`",
        )
    return errors.Usage(
        f"`{text}` is neither a configured repository nor an existing directory",
        where=str(file),
        why=f"configured repositories: {', '.join(names) or 'none'}",
        next_step=f"did you mean `{better}`?"
        if better
        else f"add [repositories.{text}] to the configuration, or specify a directory path such as ./{text}",
    )


def named_cluster(configuration: Configuration, name: str, file: Path) -> Cluster:
    """Return the cluster called `name`, or the only cluster if `name` is empty. Otherwise raise `Usage`, suggesting the
    closest name.
    """
    if name in configuration.clusters:
        return configuration.clusters[name]
    if not name and len(configuration.clusters) == 1:
        return next(iter(configuration.clusters.values()))
    if not name:
        names = ", ".join(configuration.clusters) or "none"
        raise errors.Usage(
            "you must specify a cluster",
            where=str(file),
            why=f"configured clusters: {names}",
            next_step="add one of these cluster names to the command",
        )
    better = nearest(name, list(configuration.clusters))
    raise errors.Usage(
        f"the cluster {name!r} is not defined in the configuration",
        where=str(file),
        why=f"configured clusters: {', '.join(configuration.clusters) or 'none'}",
        next_step=f"did you mean `{better}`?"
        if better
        else f"add [clusters.{name}] to the configuration, or specify a different cluster",
    )


def configured_cluster(named: Named | None, wanted: str) -> Cluster | None:
    """Return the cluster called `wanted` or, if that is empty, the only cluster that uses the repository."""
    if named is None:
        return None
    if wanted:
        return named.configuration.clusters.get(wanted)
    clusters = named.configuration.clusters_of(named.entry.name)
    return clusters[0] if len(clusters) == 1 else None


def connection_to(cluster: Cluster, connection: ConnectionSettings) -> ConnectionSettings:
    """Return the connection settings for `cluster`, using the configuration for values that flags and environment
    variables do not set.

    If the user specified an etcd explicitly, the configuration is not used.
    """
    if connection.names_etcd:
        return connection

    def path(given: str | None, configured: Path | None) -> str | None:
        return given if given is not None or configured is None else str(configured)

    return replace(
        connection,
        endpoints=cluster.endpoints,
        cacert=path(connection.cacert, cluster.cacert),
        cert=path(connection.cert, cluster.cert),
        key=path(connection.key, cluster.key),
        user=connection.user if connection.user is not None else cluster.user or None,
        origins={
            **connection.origins,
            "endpoints": f"the configuration for {cluster.name}",
            "user": "the configuration",
        },
    )
