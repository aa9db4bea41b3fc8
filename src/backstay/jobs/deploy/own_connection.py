"""Adapts the etcd connection settings to this host when backstay.toml was written on another host of the cluster.

This is needed because kubespray and OpenShift include the host name in certificate file names.
"""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from backstay.config.model import Cluster
from backstay.resolve.clusters import reach
from backstay.resolve.connection_options import resolve
from backstay.runtime import file_status


def missing_files(cluster: Cluster) -> list[Path]:
    """Return the certificate and key files of `cluster` that do not exist on this host."""
    return [
        file
        for file in (cluster.cacert, cluster.cert, cluster.key)
        if file is not None and not file_status.exists(file)
    ]


def own_connection(cluster: Cluster, installed: Cluster | None, root: Path) -> dict[str, str | Sequence[str]]:
    """Return the connection settings of `cluster` that must be changed for this host, because the configuration may
    have been written for another host. The result is empty if no changes are needed or no suitable settings can be
    found.

    Settings from this host's existing configuration (`installed`) are preferred to discovered ones, because the
    operator may have chosen them. If `cluster` has a single endpoint, that endpoint is assumed to belong to the other
    host and is replaced too.
    """
    missing = missing_files(cluster)
    if not missing:
        return {}
    own = installed if installed is not None and not missing_files(installed) else _discovered(cluster, root)
    if own is None:
        return {}
    files = {"cacert": own.cacert} if cluster.cacert in missing else {}
    if cluster.cert in missing or cluster.key in missing:
        files |= {"cert": own.cert, "key": own.key}
    settings: dict[str, str | Sequence[str]] = {key: str(file) for key, file in files.items() if file is not None}
    if len(cluster.endpoints) == 1:
        settings["endpoints"] = own.endpoints
    return settings


def _discovered(cluster: Cluster, root: Path) -> Cluster | None:
    """Return `cluster` with the endpoint and certificates of the local etcd, if the configured endpoints belong to that
    etcd's cluster.
    """
    etcd = reach(replace(resolve({}, {}), endpoints=cluster.endpoints), root=root).installation
    if etcd is None:
        return None
    found = etcd.credentials
    return replace(
        cluster,
        endpoints=cluster.endpoints if etcd.data_dir is None else (etcd.lasting_url or etcd.endpoint,),
        cacert=Path(found.cacert) if found.cacert else None,
        cert=Path(found.cert),
        key=Path(found.key),
    )
