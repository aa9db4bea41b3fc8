"""Discovers the etcd on this host: how it was installed, where its data is and how to connect to it.

The CLI uses this package when no endpoint is specified, and `doctor` and `cluster` use it too. Discovery reads files
under a root directory, and may test whether etcd's addresses are reachable. It does not list processes, load gRPC or
read environment variables (the caller handles `ETCDCTL_*`, which take precedence).

    discovery = discover(Path("/"))
    discovery.chosen.endpoint, discovery.chosen.credentials, discovery.reasons
"""

from backstay.host.discovery.installation import (
    Discovery,
    EtcdHost,
    Installation,
    InstallationKind,
    K0sController,
    KubernetesServer,
)
lazy from backstay.host.discovery.host_files import FilesOfStoppedHost, HostFiles
lazy from backstay.host.discovery.search import discover

__all__ = [
    "Discovery",
    "EtcdHost",
    "FilesOfStoppedHost",
    "HostFiles",
    "Installation",
    "InstallationKind",
    "K0sController",
    "KubernetesServer",
    "discover",
]
