"""Determine the user and password for this host's etcd, falling back to the credentials that the host uses for backups.

`sudo` does not pass on environment variables, and during an outage the operator should not have to search for a
password that the host already has.
"""

import logging
from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path

from backstay import errors
from backstay.backups.deploy.deployment import deployment_name
from backstay.config.model import Cluster
from backstay.config.parser import load
from backstay.config.search_path import find
from backstay.resolve.clusters import host_root
from backstay.resolve.connection_options import ConnectionSettings
from backstay.resolve.repository_names import connection_to
from backstay.runtime.machine import SYSTEM_CONFIGURATION
lazy from backstay.host.discovery import HostFiles, systemd_syntax
lazy from backstay.resolve.configured_backups import clusters_at

_log = logging.getLogger(__name__)


def with_configured_login(
    connection: ConnectionSettings, urls: Iterable[str], environment: Mapping[str, str], *, config: str = ""
) -> ConnectionSettings:
    """Fill in the etcd user and password from the cluster in backstay.toml that has one of `urls`.

    Return `connection` unchanged if it has a JWT token, if there is not exactly one matching cluster, or if the
    password is unknown.
    """
    if connection.auth_jwt_token:
        return connection
    try:
        clusters = clusters_at(load(find(config, environment, Path())), urls)
    except errors.BackstayError, OSError:
        return connection  # An error in backstay.toml must not stop `doctor` or `recover`.
    if len(clusters) != 1 or not clusters[0].user:
        return connection
    with_user = replace(connection, user=connection.user or clusters[0].user)
    completed = with_saved_password(with_user, clusters[0], environment)
    return connection if completed.needs_password else completed


def configured_connection(
    cluster: Cluster, connection: ConnectionSettings, environment: Mapping[str, str]
) -> ConnectionSettings:
    """Return the connection settings for `cluster`, including its saved password. The password is not used if the user
    specified an etcd explicitly.
    """
    if connection.names_etcd:
        return connection
    return with_saved_password(connection_to(cluster, connection), cluster, environment)


def with_saved_password(
    connection: ConnectionSettings, cluster: Cluster, environment: Mapping[str, str]
) -> ConnectionSettings:
    """Fill in the password saved by `deploy systemd` if `connection` uses the cluster's configured user and has no password."""
    if not connection.needs_password or connection.user != cluster.user:
        return connection
    file = f"{SYSTEM_CONFIGURATION.parent}/{deployment_name(cluster.name)}.env"
    try:
        variables = systemd_syntax.variables(HostFiles(host_root(environment)).read_bytes(file))
    except OSError, ValueError:  # Only root can read the file.
        return connection
    _log.info("looking for the password of %s in %s", cluster.user, file)
    return replace(connection, password=variables.get("BACKSTAY_PASSWORD") or None)
