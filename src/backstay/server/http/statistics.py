"""The interface through which the HTTP endpoints read metrics and alarms from the embedded server. It must be used on
the event loop thread.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Protocol

from backstay.telemetry.histograms import Durations


class Statistics(Protocol):
    """A source of server metrics and status.

    The HTTP service adds the metrics that it counts itself. Any other metric in `metric_table` is reported with its
    value from `metric_table.ALWAYS`, or as 0.
    """

    def numbers(self) -> Mapping[str, float]:
        """Return the unlabelled counters and gauges, keyed by metric name, such as `etcd_mvcc_db_total_size_in_bytes`."""
        ...

    def durations(self) -> Mapping[str, Durations]:
        """Return the unlabelled histograms, keyed by metric name, such as `etcd_disk_wal_fsync_duration_seconds`."""
        ...

    def labelled_durations(self, name: str) -> Iterable[tuple[Mapping[str, str], Durations]]:
        """Return the (labels, histogram) pairs of a labelled metric, such as `etcd_server_request_duration_seconds`."""
        ...

    def alarms(self) -> Sequence[str]:
        """Return the names of the active alarms, such as NOSPACE or CORRUPT."""
        ...

    def auth_is_enabled(self) -> bool:
        """Return whether authentication is enabled."""
        ...

    def cluster_version(self) -> str:
        """Return the cluster version, or the target version during a downgrade."""
        ...
