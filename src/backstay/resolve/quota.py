"""Find etcd's space quota, the database size at which it rejects writes.

The quota is not stored in etcd's keys. A running etcd reports it. For other sources, it is read from the flags in
etcd's pod or, for a local data directory, from the manifest or systemd unit that starts etcd.
"""

from collections.abc import Mapping
from pathlib import Path

from backstay.kube.objects import Objects
from backstay.kube.objects.etcd_pods import quota_in_pods
from backstay.resolve.clusters import host_root
from backstay.runtime import file_status
from backstay.sources.live import LiveSource
from backstay.store.quota import quota_in
lazy from backstay.host.discovery import discover


def quota_of(objects: Objects, source: str, environment: Mapping[str, str]) -> int | None:
    """Return the space quota in bytes of the etcd from which `objects` were opened: 0 if it has no quota, or None if it
    is unknown.

    Errors from reading `objects` are propagated.
    """
    if isinstance(objects.source, LiveSource):
        return objects.source.quota()
    found = quota_in_pods(objects)
    if found is not None or not file_status.is_dir(Path(source)):
        return found
    etcd = discover(host_root(environment)).chosen
    if etcd is None or etcd.data_dir is None or etcd.data_dir.resolve() != Path(source).resolve():
        return None
    return quota_in(etcd.flags)
