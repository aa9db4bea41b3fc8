"""Helpers that fragment the databases of a real etcd cluster and inspect member status for defragmentation tests."""

from backstay.etcd import Client, ConnectionOptions
from backstay.etcd.messages.results import MemberStatus
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import poll
from tests.support.etcd.etcd_process import EtcdCluster

_VALUE = b"x" * 1_000_000


def client_of(cluster: EtcdCluster, name: str = "one") -> Client:
    """Return a client connected to the member `name`."""
    return Client(ConnectionOptions.of([cluster.members[name].endpoint]))


def statuses(cluster: EtcdCluster) -> dict[str, MemberStatus]:
    """Return the status of each running member."""
    found = {}
    for name, member in cluster.members.items():
        if member.running:
            with client_of(cluster, name) as client:
                found[name] = client.maintenance.status()
    return found


def leader_of(cluster: EtcdCluster) -> str:
    """Return the name of the leader."""
    return next(name for name, status in statuses(cluster).items() if status.is_leader)


def fragmented(cluster: EtcdCluster) -> set[str]:
    """Return the running members that have more than 10 MB to reclaim."""
    unused = {name: one.database_size_bytes - one.database_in_use_bytes for name, one in statuses(cluster).items()}
    return {name for name, size in unused.items() if size > 10_000_000}


def fragment(cluster: EtcdCluster, megabytes: int = 14) -> None:
    """Write and compact `megabytes` MB of data, then wait until every member reports the space as unused."""
    with client_of(cluster) as client:
        for _ in range(megabytes):
            client.kv.put(b"churn", _VALUE)
        client.kv.compact(client.kv.put(b"churn", b"").header.revision, physical=True)
        for _ in poll(SystemClock(), timeout=30, interval=0.15):
            client.kv.put(b"churn", b"")  # bbolt frees the pages in a later commit.
            if fragmented(cluster) == set(cluster.members):
                return
    raise AssertionError("the members do not report the unused space")
