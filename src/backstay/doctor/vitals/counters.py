"""The etcd metrics that distinguish the causes of a slow cluster. All are available in etcd 3.4 to 3.7. This module
does no I/O.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from typing import Any

from backstay.etcd.metrics_page import Metrics

SYNCS = "etcd_disk_wal_fsync_duration_seconds"
ROUND_TRIPS = "etcd_network_peer_round_trip_time_seconds"
_DISCONNECTS = "etcd_network_disconnected_peers_total"
_CALLS = "grpc_server_started_total"
_ANSWERS = "grpc_server_handled_total"
_QUICK_SERVICES = ("etcdserverpb.KV", "etcdserverpb.Lease", "etcdserverpb.Auth")
_STREAMED_LIST = "RangeStream"
"""The gRPC method that Kubernetes 1.37 uses for list requests. etcd 3.7 neither logs nor counts slow calls to this method."""
_SLOW_SECONDS = 0.1
"""etcd's threshold for a slow request."""
_FAILURES = ("Unavailable", "DeadlineExceeded", "ResourceExhausted", "Internal", "DataLoss")
"""The gRPC status codes that indicate a server-side failure. Other codes usually mean that the client disconnected or
sent an invalid request.
"""
_DISTANT_SECONDS = 0.05
_MANY_ROUND_TRIPS = 100
_SAME_START_SECONDS = 2.0
"""The tolerance for comparing process start times. The start time is derived from the boot time, which shifts when the
clock is adjusted.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Counters:
    """Event counts from a member's metrics. The mappings are keyed by peer ID or gRPC method.

    Counts are used because percentiles would hide a single stall.
    """

    syncs: int = 0
    sync_milliseconds: int = 0
    syncs_over_100ms: int = 0
    syncs_over_250ms: int = 0
    syncs_over_1s: int = 0
    commits_over_1s: int = 0
    slow_requests: int = 0
    sent_bytes: int = 0
    failed_writes: int = 0
    """The number of failed proposals, which includes writes whose client disconnected before the response."""
    elections: int = 0
    """The number of leader changes, excluding the one that etcd counts at startup."""
    leader_moves: int = 0
    snapshots: int = 0
    changes: int = 0
    """The number of puts and deletes."""
    defragmentations: int = 0
    slow_round_trips: Mapping[str, int] = field(default_factory=dict)
    disconnects: Mapping[str, int] = field(default_factory=dict)
    requests: Mapping[str, int] = field(default_factory=dict)
    failed_requests: Mapping[str, int] = field(default_factory=dict)

    def __sub__(self, earlier: Counters) -> Counters:
        gains: dict[str, Any] = {}
        for name in (one.name for one in fields(self)):
            now, before = getattr(self, name), getattr(earlier, name)
            gains[name] = max(0, now - before) if isinstance(now, int) else dict(Counter(now) - Counter(before))
        return Counters(**gains)

    @property
    def has_stall(self) -> bool:
        """Whether an fsync took more than a second or client writes failed."""
        return bool(self.syncs_over_1s or (self.failed_writes and self.failed_requests))


@dataclass(frozen=True, slots=True, kw_only=True)
class Reading:
    """A snapshot of one member's metrics. `time` and `started` are Unix timestamps."""

    time: float
    started: float
    counters: Counters
    pending_writes: int = 0
    is_defragmenting: bool = False
    database_bytes: int = 0
    quota_bytes: int = 0
    connected: tuple[str, ...] = ()
    """The IDs of the peers that this member is connected to."""
    open_requests: Mapping[str, int] = field(default_factory=dict)
    """The number of in-flight requests per gRPC method."""
    open_files: int = 0
    most_files: int = 0
    has_distant_peer: bool = False
    """Whether the round-trip time to at least one peer has been consistently high since the process started."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Period:
    """The increase in an etcd process's counters between two points in time."""

    start: float
    end: float
    gain: Counters
    is_since_start: bool = False
    open_requests: Mapping[str, int] = field(default_factory=dict)
    """The number of in-flight requests per gRPC method. They are counted at the start and at the end of the period, and
    the lower count is used.
    """
    is_catch_up: bool = False
    """Whether the snapshots taken during this period were for the change archive rather than for a backup. When
    archiving falls behind, it downloads a snapshot to catch up.
    """

    @property
    def has_backup(self) -> bool:
        """Whether a backup started during this period."""
        return bool(self.gain.snapshots) and not self.is_catch_up

    @property
    def seconds(self) -> float:
        """The duration of the period in seconds."""
        return self.end - self.start

    @property
    def slow_requests(self) -> int:
        """The number of slow requests. This is etcd's own count, plus all `RangeStream` calls if their average duration
        was slow.
        """
        lists = self.gain.requests.get(_STREAMED_LIST, 0)
        return self.gain.slow_requests + (lists if self.seconds_per_request(_STREAMED_LIST) >= _SLOW_SECONDS else 0)

    def seconds_per_request(self, method: str) -> float:
        """Estimate the average latency of `method` with Little's law (in-flight requests divided by throughput). Return
        0 if no requests were in flight.
        """
        waiting = self.open_requests.get(method, 0)
        return self.seconds * waiting / self.gain.requests.get(method, waiting) if waiting else 0.0


def period_until(reading: Reading, earlier: Reading | None) -> Period:
    """Return the period between two readings of etcd's counters. If there is no earlier reading from the same etcd
    process, the period begins when the process started.
    """
    if earlier is not None and abs(reading.started - earlier.started) <= _SAME_START_SECONDS:
        waiting = dict(Counter(reading.open_requests) & Counter(earlier.open_requests))
        return Period(
            start=earlier.time, end=reading.time, gain=reading.counters - earlier.counters, open_requests=waiting
        )
    return Period(start=reading.started, end=reading.time, gain=reading.counters, is_since_start=True)


def reading_of(metrics: Metrics, member_id: str, time: float) -> Reading | None:
    """Build a `Reading` from `metrics`, or return `None` if they do not belong to `member_id`.

    A proxy may return its own metrics or the metrics of any member behind it.
    """
    if not metrics.count("etcd_server_id", server_id=member_id):
        return None
    answered = _by_method(metrics, _ANSWERS)
    counters = Counters(
        syncs=metrics.count(f"{SYNCS}_count"),
        sync_milliseconds=round(1000 * metrics.total(f"{SYNCS}_sum")),
        syncs_over_100ms=metrics.count_above(SYNCS, 0.1),
        syncs_over_250ms=metrics.count_above(SYNCS, 0.25),
        syncs_over_1s=metrics.count_above(SYNCS, 1),
        commits_over_1s=metrics.count_above("etcd_disk_backend_commit_duration_seconds", 1),
        slow_requests=metrics.count("etcd_server_slow_apply_total"),
        sent_bytes=metrics.count("etcd_network_client_grpc_sent_bytes_total"),
        failed_writes=metrics.count("etcd_server_proposals_failed_total"),
        elections=max(0, metrics.count("etcd_server_leader_changes_seen_total") - 1),
        leader_moves=metrics.count(_CALLS, grpc_method="MoveLeader"),
        snapshots=metrics.count(_CALLS, grpc_method="Snapshot"),
        changes=metrics.count("etcd_mvcc_put_total") + metrics.count("etcd_mvcc_delete_total"),
        defragmentations=metrics.count("etcd_disk_backend_defrag_duration_seconds_count"),
        slow_round_trips={
            peer: count
            for peer in metrics.label_values(f"{ROUND_TRIPS}_count", "To")
            if (count := metrics.count_above(ROUND_TRIPS, 0.2, To=peer))
        },
        disconnects={
            peer: metrics.count(_DISCONNECTS, Remote=peer) for peer in metrics.label_values(_DISCONNECTS, "Remote")
        },
        requests=dict(answered),
        failed_requests=dict(_by_method(metrics, _ANSWERS, _FAILURES)),
    )
    return Reading(
        time=time,
        started=metrics.total("process_start_time_seconds"),
        counters=counters,
        pending_writes=metrics.count("etcd_server_proposals_pending"),
        is_defragmenting=bool(metrics.count("etcd_disk_defrag_inflight")),
        database_bytes=metrics.count("etcd_mvcc_db_total_size_in_bytes"),
        quota_bytes=max(0, metrics.count("etcd_server_quota_backend_bytes")),
        connected=tuple(
            labels.get("Remote", "") for labels, is_up in metrics.samples("etcd_network_active_peers") if is_up
        ),
        open_requests=dict(_by_method(metrics, _CALLS) - answered),
        open_files=metrics.count("process_open_fds"),
        most_files=metrics.count("process_max_fds"),
        has_distant_peer=any(_is_distant(peer, metrics) for peer in metrics.label_values(f"{ROUND_TRIPS}_count", "To")),
    )


def is_quick_method(service: str, method: str) -> bool:
    """Check whether a healthy etcd responds to this gRPC method immediately. Locks, elections, compaction and
    maintenance calls are expected to take longer.
    """
    return service in _QUICK_SERVICES and method != "Compact"


def _by_method(metrics: Metrics, name: str, codes: tuple[str, ...] = ()) -> Counter[str]:
    counts = Counter[str]()
    for labels, count in metrics.samples(name):
        method = labels.get("grpc_method", "")
        is_one_request = labels.get("grpc_type") == "unary" or method == _STREAMED_LIST
        is_quick = is_one_request and is_quick_method(labels.get("grpc_service", ""), method)
        if count and is_quick and (not codes or labels.get("grpc_code") in codes):
            counts[method] += round(count)
    return counts


def _is_distant(peer: str, metrics: Metrics) -> bool:
    trips = metrics.count(f"{ROUND_TRIPS}_count", To=peer)
    return trips >= _MANY_ROUND_TRIPS and metrics.count_above(ROUND_TRIPS, _DISTANT_SECONDS, To=peer) >= 0.95 * trips
