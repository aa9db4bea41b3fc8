"""A real three-member etcd cluster for tests that need Kubernetes-style compaction or need to count HashKV computations."""

from backstay.etcd import Client, ConnectionOptions
from backstay.etcd.metrics_page import read_metric
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from tests.support.etcd.etcd_process import EtcdCluster

_COMPACTIONS = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count"
_HASHES = "etcd_mvcc_hash_rev_duration_seconds_count"


class CompactedCluster(EtcdCluster):
    _next_compaction = 0

    def compact(self) -> None:
        """Write a key and compact up to the previous write, as the API server does every five minutes.

        Blocks until every member has finished compacting. The first call writes the key but does not compact.
        """
        revision = self._next_compaction
        with Client(ConnectionOptions.of([self.members["one"].endpoint])) as client:
            self._next_compaction = client.kv.put(b"compact_rev_key", b"%d" % revision).header.revision
            if not revision:
                return
            expected = self._total(_COMPACTIONS) + len(self.members)
            client.kv.compact(revision)
        assert wait_until(lambda: self._total(_COMPACTIONS) >= expected, SystemClock(), timeout=280)

    def computed_hashes(self) -> int:
        """Return the total number of HashKV computations, which pause writes, since the members started."""
        return self._total(_HASHES)

    def _total(self, metric: str) -> int:
        options = ConnectionOptions.of(self.endpoints.split(","))
        counts = [read_metric(options, endpoint, metric) for endpoint in options.endpoints]
        assert None not in counts
        return int(sum(filter(None, counts)))
