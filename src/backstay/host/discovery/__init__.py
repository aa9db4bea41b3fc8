"""Finds the etcd that runs on this host: how it was installed, where its data is, and how to reach it.

The command line uses this package when the user names no endpoint; `doctor` and `cluster` use it too. It reads only files below one
root: it opens no socket, lists no processes and reads no environment variables (the caller handles `ETCDCTL_*`, which take
precedence). It does not load gRPC.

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
