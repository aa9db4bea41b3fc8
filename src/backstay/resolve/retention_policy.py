"""Find a repository's retention policy in backstay.toml, and determine which of its backups also exist in other repositories."""

from collections.abc import Collection
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.config.model import Cluster, Form
from backstay.config.parser import load
from backstay.config.search_path import find
from backstay.config.sections import location_key
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.policy.retention.policy import Policy
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.repository import Repository
from backstay.resolve.repositories import Access, opened_repository
from backstay.resolve.repository_names import Named
from backstay.telemetry import Reporter
lazy from backstay.backups.retention.other_copies import held_elsewhere


@dataclass(frozen=True, slots=True)
class ConfiguredPolicy:
    """A retention policy, the cluster to which it applies and where it was configured.

    With the `requires_copy` setting, a backup is normally deleted only if it has been replicated to another repository.
    `others` lists the locations of those other repositories.
    """

    policy: Policy
    cluster: Cluster
    policy_source: str
    others: tuple[str, ...]


def with_entry_of(location: str, access: Access, form: Form = Form.REPOSITORY) -> Access:
    """Return `access` with the backstay.toml entry for `location` added, if there is one. This ensures that the same
    policy applies whether the user specifies a repository by name or by location.
    """
    if access.named is not None:
        return access
    try:
        file = find(access.config, access.environment, Path())
        configuration = load(file)
        wanted = location_key(location if "://" in location else str(Path(location).absolute()))
    except errors.BackstayError, OSError:
        return access
    entries = (entry for entry in configuration.repositories.values() if entry.form is form)
    entry = next((entry for entry in entries if location_key(entry.location) == wanted), None)
    return access if entry is None else replace(access, named=Named(entry, configuration, file))


def max_key_loss_of(access: Access, cluster: str) -> float:
    """Return the cluster's `max_key_loss` from the backstay.toml that defines the repository, or the default value."""
    configured = access.named.configuration.clusters.get(cluster) if access.named is not None else None
    return MAX_KEY_LOSS if configured is None else configured.max_key_loss


def configured_policy(access: Access, cluster: str) -> ConfiguredPolicy | None:
    """Return the retention policy for `cluster` or, if it is empty, for the only cluster that uses the repository.

    Return None if backstay.toml has no such cluster for this repository. Raises `Usage` if `cluster` is empty and
    several clusters use the repository.
    """
    named, clusters = access.named, _clusters(access, cluster)
    if named is None or not clusters:
        return None
    entry = named.entry
    if len(clusters) > 1:
        raise errors.Usage(
            f"{len(clusters)} clusters use `{entry.name}`, so you must select which cluster's retention policy to apply",
            where=str(named.file),
            why="the clusters are "
            + ", ".join(f"{configured.name} (tier {configured.tier.name})" for configured in clusters),
            next_step="select a cluster with --cluster NAME, or specify the retention rules with --keep",
        )
    chosen = clusters[0]
    others = tuple(
        repository.location
        for repository in chosen.repositories
        if repository.form is Form.REPOSITORY and repository.name != entry.name
    )
    policy_source = f"tier {chosen.tier.name} of cluster {chosen.name} in {named.file}"
    return ConfiguredPolicy(entry.retention(chosen.tier), chosen, policy_source, others if entry.requires_copy else ())


def configured_policies(access: Access) -> list[ConfiguredPolicy]:
    """Return the retention policy of each cluster that is configured to use the repository."""
    found = (configured_policy(access, cluster.name) for cluster in _clusters(access, ""))
    return [configured for configured in found if configured is not None]


def _clusters(access: Access, cluster: str) -> tuple[Cluster, ...]:
    if access.named is None:
        return ()
    there = access.named.configuration.clusters_of(access.named.entry.name)
    return tuple(configured for configured in there if cluster in ("", configured.name))


def copied_points(
    repository: Repository, configured: ConfiguredPolicy, access: Access, reporter: Reporter
) -> Collection[str] | None:
    """Return the IDs of the backups that may be deleted under the `requires_copy` setting, or None if the configuration
    does not require a copy in another repository.

    These are the backups that have been replicated, backups that precede the newest backup by more than the tier's
    `keep` period, and extra (unscheduled) backups.
    """
    if not configured.others:
        return None
    catalogue = read_catalogue(repository)
    opened = [partial(opened_repository, location, access, reporter) for location in configured.others]
    every = (*catalogue.points, *catalogue.expired, *catalogue.swept)
    return held_elsewhere(every, opened, promised=configured.cluster.tier.keep.length)
