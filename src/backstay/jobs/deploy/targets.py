"""Determines the clusters that `deploy systemd` sets up and the hosts of each cluster."""

from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.config.parser import load


class Target(NamedTuple):
    """A cluster and its configuration file."""

    file: Path
    cluster: str


def targets_in(files: Sequence[Path]) -> list[Target]:
    """Return all clusters defined in the configuration files. Raises `Usage` if two have the same name, or any error
    from `load`.
    """
    found: dict[str, Target] = {}
    for file in files:
        for cluster in load(file).clusters:
            if cluster in found:
                raise errors.Usage(
                    f"two configuration files define the cluster {cluster}",
                    where=f"{found[cluster].file}, {file}",
                    next_step="rename one of the clusters, or specify one file with --config",
                )
            found[cluster] = Target(file, cluster)
    return list(found.values())


def require_distinct_endpoints(targets: Sequence[Target]) -> None:
    """Raise `Usage` if one host would back up the same etcd under several cluster names, for example if every cluster
    uses 127.0.0.1.
    """
    owners: dict[str, str] = {}
    for target in targets:
        for endpoint in load(target.file).clusters[target.cluster].endpoints:
            if owners.setdefault(endpoint, target.cluster) != target.cluster:
                raise errors.Usage(
                    f"this host would back up {endpoint} as both {owners[endpoint]} and {target.cluster}",
                    next_step="pass the name of this host's cluster to the command, or specify each cluster's hosts "
                    "with --hosts",
                )


def assign_hosts(entries: Sequence[str], targets: Sequence[Target]) -> dict[Target, list[str]]:
    """Group the `--hosts` entries by cluster. Each entry is CLUSTER=HOST, or just HOST if there is only one cluster."""
    by_name = {target.cluster: target for target in targets}
    assigned: dict[Target, list[str]] = {}
    files: dict[str, Path] = {}
    for entry in entries:
        cluster, _, host = entry.rpartition("=")
        target = targets[0] if not cluster and len(targets) == 1 else by_name.get(cluster)
        if target is None or not host:
            raise errors.Usage(
                f"`{entry}` in --hosts does not specify both a host and a configured cluster",
                why=f"the clusters are: {', '.join(by_name) or 'none'}",
                next_step="pass a cluster name to the command, or specify each host as CLUSTER=HOST",
            )
        if files.setdefault(host, target.file) != target.file or host in assigned.get(target, ()):
            raise errors.Usage(
                f"--hosts lists {host} twice, but each host can have only one backstay.toml",
                next_step="list the host only once, or define all of its clusters in the same backstay.toml",
            )
        assigned.setdefault(target, []).append(host)
    return assigned
