"""Find the default repository in backstay.toml when the user does not specify one. `copy_choice` then queries the other
repositories.

    backstay verify                                 the first repository that stores the cluster's backups
    backstay kube diff 5d1c9f3a77e2b014-12 a.db     the repository that contains the backup with this ID
"""

import os
import re
from collections.abc import Mapping
from pathlib import Path

from backstay import errors
from backstay.errors.suggest import advice
from backstay.repository.object_names import DESCRIPTION, MANIFESTS, parse_manifest_name
from backstay.resolve.repositories import Access, opened_store
from backstay.resolve.repository_names import Named, configuration_file
from backstay.runtime import file_status
lazy from backstay.config.model import Form
lazy from backstay.config.parser import load

_ID = re.compile(
    r"(?P<lineage>[0-9a-f]{4,16}(?=-)|[0-9a-f]{8,16})(?:-(?P<sequence>[0-9]+))?(?:@[0-9]+(?:\.[0-9a-f]{8})?)?"
)
_LATEST = re.compile(r"latest(?:~[0-9]+)?")
_LINEAGE_DIGITS = 16


def configured_repositories(config: str, environment: Mapping[str, str]) -> list[Named]:
    """Return the repositories in backstay.toml in order, excluding plain-file destinations, or an empty list if there
    is no configuration file.

    Raises `ConfigurationInvalid`, or `ConfigurationNotFound` if the file specified by `config` does not exist.
    """
    if (file := configuration_file(config, environment, Path())) is None:
        return []
    configuration = load(file)
    entries = (entry for entry in configuration.repositories.values() if entry.form is Form.REPOSITORY)
    return [Named(entry, configuration, file) for entry in entries]


def default_repository(repositories: list[Named], cluster: str) -> Named | None:
    """Return the first repository that `cluster` uses.

    Without a cluster, return the first repository in backstay.toml, provided that all clusters use it. Return None if
    there is no such repository.
    """
    configuration = repositories[0].configuration
    is_chosen = cluster in configuration.clusters
    wanted = {cluster} if is_chosen else set(configuration.clusters)
    for named in repositories if is_chosen else repositories[:1]:
        if wanted <= {each.name for each in configuration.clusters_of(named.entry.name)}:
            return named
    return None


def require_default(repositories: list[Named], cluster: str) -> Named:
    """Return the only configured repository or the default repository. Raises `Usage` if there is no default."""
    if found := repositories[0] if len(repositories) == 1 else default_repository(repositories, cluster):
        return found
    raise errors.Usage(
        "you must specify a repository because the configured clusters do not share a default repository",
        where=str(repositories[0].file),
        next_step="add --cluster, or specify one of these repositories: "
        f"{', '.join(named.entry.name for named in repositories)}",
    )


def name_as_source(named: Named) -> str:
    """Return the repository name to use when SOURCE is omitted. Raises `Usage` if a file or directory with that name
    would be opened instead.
    """
    name = named.entry.name
    path = Path(name)
    if (
        file_status.exists(path)
        and not file_status.exists(path / DESCRIPTION)
        and path.resolve() != Path(named.entry.location).resolve()
    ):
        raise errors.Usage(
            f"you must specify the source because `{name}` is both a repository name and a path in the current directory",
            where=str(path.absolute()),
            next_step="to use the repository's latest backup, specify `latest` as the source, or run the command "
            "from another directory",
        )
    return name


def is_backup_name(text: str) -> bool:
    """Check whether `text` is `latest`, is `latest~N` or looks like a backup ID, and is not an existing path."""
    return bool(_ID.fullmatch(text) or _LATEST.fullmatch(text)) and not os.path.lexists(text)


def is_latest(text: str) -> bool:
    """Check whether `text` is `latest` or `latest~N`."""
    return _LATEST.fullmatch(text) is not None


def names_id(at: str) -> bool:
    """Check whether an `--at` value contains a backup ID, which is specific to one repository. A short decimal number
    is treated as a revision.
    """
    return _ID.fullmatch(at) is not None and not (at.isdecimal() and len(at) < _LINEAGE_DIGITS)


def repository_of(
    backup: str, repositories: list[Named], access: Access, cluster: str = "", *, or_first: bool = False
) -> Named:
    """Return the repository in which to look for `backup`, which can be any `--at` value. This is the repository that
    contains the backup ID, or else the default repository. Set `or_first` to use the first repository if there is no
    default.

    Raises `PointNotFound` or `Usage`.
    """
    if len(repositories) > 1 and (holder := _holder_of(backup, repositories, access)):
        return holder
    if or_first:
        return default_repository(repositories, cluster) or repositories[0]
    return require_default(repositories, cluster)


def _holder_of(backup: str, repositories: list[Named], access: Access) -> Named | None:
    """Return the repository that contains the backup with the ID `backup`, or None if the text is not a backup ID.

    A number is ambiguous because it could also be a revision. It is treated as an ID only if it is the full ID of an
    existing chain of backups (lineage).
    """
    found = _ID.fullmatch(backup)
    if found is None or not names_id(backup):
        return None
    by_lineage: dict[str, Named] = {}
    unread: list[str] = []
    for named in repositories:
        try:
            for lineage in _lineages(named, access, found["lineage"], found["sequence"]):
                by_lineage.setdefault(lineage, named)  # A replica has the same backup IDs as the original repository.
        except errors.BackstayError as problem:
            unread.append(f"{named.entry.name} could not be read: {problem.what}")
        if by_lineage and len(found["lineage"]) == _LINEAGE_DIGITS:
            break
    if len(by_lineage) == 1:
        return next(iter(by_lineage.values()))
    if by_lineage:
        several = ", ".join(f"{lineage} in {named.entry.name}" for lineage, named in by_lineage.items())
        raise errors.PointNotFound(f"`{backup}` matches several backups", why=several, next_step="specify the full ID")
    if backup.isdecimal():
        return None
    raise errors.PointNotFound(
        f"no backup with the ID `{backup}` was found",
        where=", ".join(named.entry.name for named in repositories),
        why="; ".join(unread),
        next_step=advice(
            "choose a backup from `backstay list {}` or from another repository",
            repositories[0].entry.name,
        ),
    )


def _lineages(named: Named, access: Access, beginning: str, sequence: str | None) -> set[str]:
    """Return the lineages whose IDs start with `beginning` and that contain manifest number `sequence`.

    Only file names are checked; the manifests are verified when they are read.
    """
    with opened_store(named.entry.location, access.of(named.configuration), read_only=True) as store:
        prefix = f"{MANIFESTS}{beginning}/" if len(beginning) == _LINEAGE_DIGITS else MANIFESTS
        ids = filter(None, (parse_manifest_name(blob.name) for blob in store.list(prefix)))
        return {lineage for lineage, number in ids if lineage.startswith(beginning) and sequence in (None, str(number))}
