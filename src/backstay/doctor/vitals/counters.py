"""The counters of a member that tell the causes of a slow cluster apart. etcd 3.4 to 3.7 have them all. Pure."""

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
"""Kubernetes 1.37 lists with this method. etcd 3.7 neither logs its slow calls, nor counts them as slow."""
_SLOW_SECONDS = 0.1
"""etcd's own limit for a slow request."""
_FAILURES = ("Unavailable", "DeadlineExceeded", "ResourceExhausted", "Internal", "DataLoss")
"""The other codes of gRPC mean that a client has hung up, or has asked for something wrong."""
_DISTANT_SECONDS = 0.05
_MANY_ROUND_TRIPS = 100
_SAME_START_SECONDS = 2.0
"""A process computes its start from the time of the boot, which moves when the clock is adjusted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Counters:
    """Counts of events. Percentiles would hide a stall. The keys of the mappings are ids of other members, or methods."""

    syncs: int = 0
    sync_milliseconds: int = 0
    syncs_over_100ms: int = 0
    syncs_over_250ms: int = 0
    syncs_over_1s: int = 0
    commits_over_1s: int = 0
    slow_requests: int = 0
    sent_bytes: int = 0
    failed_writes: int = 0
    """This also counts each client that hangs up before its answer."""
    elections: int = 0
    """Changes of the leader, without the one that each start counts."""
    leader_moves: int = 0
    snapshots: int = 0
    changes: int = 0
    """Puts and deletions."""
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
        """Whether a client has had to wait for more than a second, or in vain."""
        return bool(self.syncs_over_1s or (self.failed_writes and self.failed_requests))


@dataclass(frozen=True, slots=True, kw_only=True)
class Reading:
    """The metrics of one member at one `time`. Times are seconds since 1970."""

    time: float
    started: float
    counters: Counters
    pending_writes: int = 0
    is_defragmenting: bool = False
    database_bytes: int = 0
    quota_bytes: int = 0
    connected: tuple[str, ...] = ()
    """The ids of the members to which it has a connection."""
    open_requests: Mapping[str, int] = field(default_factory=dict)
    """The requests that wait for their answer, by method."""
    open_files: int = 0
    most_files: int = 0
    has_distant_peer: bool = False
    """Whether the round trips to some member have been long for all its life."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Period:
    """What the counters of one process have gained between two times."""

    start: float
    end: float
    gain: Counters
    is_since_start: bool = False
    open_requests: Mapping[str, int] = field(default_factory=dict)
    """So many requests were open at both times."""
    is_catch_up: bool = False
    """Whether its snapshots are those from which the change archive reads a backlog, rather than backups."""

    @property
    def has_backup(self) -> bool:
        """Whether a backup began in this period."""
        return bool(self.gain.snapshots) and not self.is_catch_up

    @property
    def seconds(self) -> float:
        """Its length."""
        return self.end - self.start

    @property
    def slow_requests(self) -> int:
        """Those that etcd has counted, and the streamed lists if these were slow on average."""
        lists = self.gain.requests.get(_STREAMED_LIST, 0)
        return self.gain.slow_requests + (lists if self.seconds_per_request(_STREAMED_LIST) >= _SLOW_SECONDS else 0)

    def seconds_per_request(self, method: str) -> float:
        """By Little's law, a request takes as long as etcd needs to answer as many as are open. 0 if none was open."""
        waiting = self.open_requests.get(method, 0)
        return self.seconds * waiting / self.gain.requests.get(method, waiting) if waiting else 0.0


def period_until(reading: Reading, earlier: Reading | None) -> Period:
    """The period since the `earlier` reading, or since the start of the process if that reading is not of this process."""
    if earlier is not None and abs(reading.started - earlier.started) <= _SAME_START_SECONDS:
        waiting = dict(Counter(reading.open_requests) & Counter(earlier.open_requests))
        return Period(
            start=earlier.time, end=reading.time, gain=reading.counters - earlier.counters, open_requests=waiting
        )
    return Period(start=reading.started, end=reading.time, gain=reading.counters, is_since_start=True)


def reading_of(metrics: Metrics, member_id: str, time: float) -> Reading | None:
    """None unless these are the metrics of this member: a proxy shows its own, or those of any member behind it."""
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
    """Whether a healthy etcd answers at once. Locks, elections, compactions and maintenance take long on purpose."""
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
