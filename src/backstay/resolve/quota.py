"""Finds the quota of an etcd: the size of its database file at which it refuses every write.

No key of etcd has it. A running etcd reports it. For other sources, it is in the flags of etcd's Pod or, for a data directory of
this host, in the manifest or the unit that starts etcd.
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
    """The quota in bytes of the etcd whose `objects` were opened from `source`. 0 means that it has none, None that it is unknown.

    Raises the errors of reading `objects`.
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
