"""What HTTP needs from the store: numbers for `/metrics`, and alarms for `/health`. Call it on the store's thread."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Protocol

from backstay.telemetry.histograms import Durations


class Statistics(Protocol):
    """The numbers of one store. If a metric of `metric_table` is not among these numbers, `/metrics` shows 0."""

    def numbers(self) -> Mapping[str, float]:
        """Counters and gauges without labels, by the metric's name (`etcd_mvcc_put_total`)."""
        ...

    def durations(self) -> Mapping[str, Durations]:
        """Histograms without labels, by the metric's name (`etcd_disk_wal_fsync_duration_seconds`)."""
        ...

    def labelled_durations(self, name: str) -> Iterable[tuple[Mapping[str, str], Durations]]:
        """The labels and histograms of one metric (`etcd_server_request_duration_seconds`)."""
        ...

    def alarms(self) -> Sequence[str]:
        """The names of the alarms that are raised: NOSPACE, CORRUPT."""
        ...

    def auth_is_enabled(self) -> bool:
        """Whether access control is on, so that users must log in."""
        ...

    def cluster_version(self) -> str:
        """The cluster version; during a downgrade, its target version."""
        ...
