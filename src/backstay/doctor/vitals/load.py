"""Member metrics that are only displayed in doctor's report. No rule uses them, so they are not stored in the sample
history. This module does no I/O.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass

from backstay.doctor.vitals.counters import ROUND_TRIPS, SYNCS
from backstay.etcd.metrics_page import Metrics

LAST_SYNC_BUCKET_SECONDS = 8.192


@dataclass(frozen=True, slots=True, kw_only=True)
class Load:
    """Cumulative load metrics since the process started. `syncs` maps the upper bound of each fsync histogram bucket to
    its count.
    """

    processor_seconds: float
    round_trips: int
    round_trip_seconds: float
    syncs: Mapping[str, int]
    failed_messages: int = 0
    """The number of Raft messages that could not be sent to other members."""

    def __sub__(self, earlier: Load) -> Load:
        return Load(
            processor_seconds=max(0.0, self.processor_seconds - earlier.processor_seconds),
            round_trips=max(0, self.round_trips - earlier.round_trips),
            round_trip_seconds=max(0.0, self.round_trip_seconds - earlier.round_trip_seconds),
            syncs=dict(Counter(self.syncs) - Counter(earlier.syncs)),
            failed_messages=max(0, self.failed_messages - earlier.failed_messages),
        )

    @property
    def longest_sync(self) -> float:
        """An upper bound on the slowest fsync, in seconds. It is 0 if there were no fsyncs, and infinite if one
        exceeded `LAST_SYNC_BUCKET_SECONDS`.
        """
        return max(map(float, self.syncs), default=0.0)


def load_of(metrics: Metrics) -> Load:
    """Build a `Load` from etcd's metrics, converting the cumulative histogram buckets to per-bucket counts."""
    syncs = {}
    below = 0
    for labels, count in metrics.samples(f"{SYNCS}_bucket"):
        if count > below:
            syncs[labels.get("le", "+Inf")] = round(count) - below
        below = round(count)
    return Load(
        processor_seconds=metrics.total("process_cpu_seconds_total"),
        round_trips=metrics.count(f"{ROUND_TRIPS}_count"),
        round_trip_seconds=metrics.total(f"{ROUND_TRIPS}_sum"),
        syncs=syncs,
        failed_messages=metrics.count("etcd_network_peer_sent_failures_total"),
    )
