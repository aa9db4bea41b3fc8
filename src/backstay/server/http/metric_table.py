"""The names, types and help texts of the unlabelled metrics that etcd dashboards and alerts use. `/metrics` lists them
in this order.
"""

from typing import NamedTuple

from backstay.telemetry.histograms import doubling


class Metric(NamedTuple):
    """The definition of a metric. For histograms, `bounds` contains the bucket boundaries."""

    name: str
    kind: str
    meaning: str
    bounds: tuple[float, ...] = ()


_DISK = doubling(0.001, 14)
_LONG = doubling(0.1, 13)
_HASH = doubling(0.01, 15)
_LEASE = doubling(1.0, 24)
_PAUSE = doubling(1.0, 13)
_WHOLE = doubling(100.0, 14)


def _counter(name: str, meaning: str) -> Metric:
    return Metric(name, "counter", meaning)


def _gauge(name: str, meaning: str) -> Metric:
    return Metric(name, "gauge", meaning)


def _histogram(name: str, meaning: str, bounds: tuple[float, ...] = _DISK) -> Metric:
    return Metric(name, "histogram", meaning, bounds)


METRICS: tuple[Metric, ...] = (
    _gauge(
        "backstay_kms_plugin_failing", "1 if the KMS plugin used for encryption at rest is not responding, otherwise 0."
    ),
    _gauge("etcd_debugging_auth_revision", "Current revision of the auth store (users, roles and permissions)."),
    _histogram(
        "etcd_debugging_disk_backend_commit_rebalance_duration_seconds",
        "Duration of a backend commit phase. backstay does not measure this value.",
    ),
    _histogram(
        "etcd_debugging_disk_backend_commit_spill_duration_seconds",
        "Duration of a backend commit phase. backstay does not measure this value.",
    ),
    _histogram(
        "etcd_debugging_disk_backend_commit_write_duration_seconds",
        "Duration of a backend commit phase. backstay does not measure this value.",
    ),
    _counter("etcd_debugging_lease_granted_total", "Total number of leases granted."),
    _counter("etcd_debugging_lease_renewed_total", "Total number of leases renewed."),
    _counter("etcd_debugging_lease_revoked_total", "Total number of leases revoked."),
    _histogram("etcd_debugging_lease_ttl_total", "Distribution of granted lease TTLs in seconds.", _LEASE),
    _gauge("etcd_debugging_mvcc_compact_revision", "Revision of the last compaction, or -1 if there has been none."),
    _gauge("etcd_debugging_mvcc_current_revision", "Current revision."),
    _counter("etcd_debugging_mvcc_db_compaction_keys_total", "Total number of records removed by compaction."),
    _gauge("etcd_debugging_mvcc_db_compaction_last", "Unix time at which the last compaction finished."),
    _histogram(
        "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
        "Duration of individual compaction steps.",
        _PAUSE,
    ),
    _histogram(
        "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", "Total duration of compactions.", _WHOLE
    ),
    _counter("etcd_debugging_mvcc_events_total", "Total number of events sent to watchers."),
    _histogram(
        "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds",
        "Duration of index compaction pauses.",
        doubling(0.5, 14),
    ),
    _gauge("etcd_debugging_mvcc_keys_total", "Total number of keys."),
    _gauge("etcd_debugging_mvcc_pending_events_total", "Number of events waiting to be sent."),
    _gauge("etcd_debugging_mvcc_slow_watcher_total", "Number of slow (unsynced) watchers."),
    _gauge(
        "etcd_debugging_mvcc_total_put_size_in_bytes",
        "Total size in bytes of all keys and values written by put requests.",
    ),
    _gauge("etcd_debugging_mvcc_watch_stream_total", "Number of watch streams."),
    _gauge("etcd_debugging_mvcc_watcher_total", "Number of watchers."),
    _counter("etcd_debugging_server_lease_expired_total", "Total number of expired leases."),
    _histogram(
        "etcd_debugging_server_watch_send_loop_control_stream_duration_seconds",
        "Time taken to send watch control responses.",
    ),
    _histogram(
        "etcd_debugging_server_watch_send_loop_progress_duration_seconds",
        "Time taken to send watch progress notifications.",
    ),
    _histogram(
        "etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds",
        "Time taken to send watch events, per event.",
    ),
    _histogram(
        "etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds",
        "Time taken to send watch events, per message.",
    ),
    _histogram("etcd_debugging_snap_save_marshalling_duration_seconds", "Time taken to encode raft snapshots."),
    _histogram("etcd_debugging_snap_save_total_duration_seconds", "Time taken to save raft snapshots."),
    _histogram("etcd_disk_backend_commit_duration_seconds", "Duration of database commits (checkpoints)."),
    _histogram("etcd_disk_backend_defrag_duration_seconds", "Duration of defragmentations.", _LONG),
    _histogram(
        "etcd_disk_backend_snapshot_duration_seconds", "Duration of snapshots sent to clients.", doubling(0.01, 17)
    ),
    _gauge("etcd_disk_defrag_inflight", "1 while defragmentation is in progress."),
    _histogram("etcd_disk_wal_fsync_duration_seconds", "Latency of WAL fsync calls."),
    _gauge("etcd_disk_wal_write_bytes_total", "Total number of bytes written to the WAL."),
    _histogram("etcd_disk_wal_write_duration_seconds", "Latency of WAL writes."),
    _gauge("etcd_mvcc_db_open_read_transactions", "Number of open read transactions on the database file."),
    _gauge("etcd_mvcc_db_total_size_in_bytes", "Total size of the database in bytes."),
    _gauge("etcd_mvcc_db_total_size_in_use_in_bytes", "Number of bytes in use in the database."),
    _counter("etcd_mvcc_delete_total", "Total number of delete requests."),
    _histogram("etcd_mvcc_hash_duration_seconds", "Time taken to hash the whole database.", _HASH),
    _histogram("etcd_mvcc_hash_rev_duration_seconds", "Time taken to hash the database up to a revision.", _HASH),
    _counter("etcd_mvcc_put_total", "Total number of put requests."),
    _counter("etcd_mvcc_range_total", "Total number of range requests."),
    _counter("etcd_mvcc_txn_total", "Total number of transactions."),
    _gauge("etcd_server_has_leader", "1 while the member can accept writes."),
    _counter("etcd_server_health_failures", "Total number of failed /health checks."),
    _counter("etcd_server_health_success", "Total number of successful /health checks."),
    _counter(
        "etcd_server_heartbeat_send_failures_total",
        "Total number of delayed heartbeats; a single member does not send heartbeats.",
    ),
    _gauge("etcd_server_is_leader", "1 if this member is the leader."),
    _gauge("etcd_server_is_learner", "1 if this member is a learner."),
    _counter("etcd_server_leader_changes_seen_total", "Total number of leader changes."),
    _counter("etcd_server_learner_promote_successes", "Total number of learners promoted."),
    _gauge("etcd_server_proposals_applied_total", "Index of the last applied entry."),
    _gauge("etcd_server_proposals_committed_total", "Index of the last entry written to disk."),
    _counter("etcd_server_proposals_failed_total", "Total number of entries that could not be written."),
    _gauge("etcd_server_proposals_pending", "Number of entries not yet written to disk."),
    _gauge("etcd_server_quota_backend_bytes", "Database size quota in bytes."),
    _counter("etcd_server_read_indexes_failed_total", "Total number of reads that failed because there was no leader."),
    _counter("etcd_server_slow_apply_total", "Total number of requests that were slow to apply."),
    _counter(
        "etcd_server_slow_read_indexes_total", "Total number of reads that were slow while waiting for the leader."
    ),
    _gauge("etcd_server_snapshot_apply_in_progress_total", "1 while a snapshot from another member is being applied."),
    _histogram("etcd_snap_db_fsync_duration_seconds", "Latency of fsync calls for received databases."),
    _histogram("etcd_snap_db_save_total_duration_seconds", "Time taken to receive databases.", doubling(0.1, 10)),
    _histogram("etcd_snap_fsync_duration_seconds", "Latency of fsync calls for raft snapshots."),
)

ALWAYS = {
    "etcd_server_has_leader": 1.0,
    "etcd_server_is_leader": 1.0,
    "etcd_server_leader_changes_seen_total": 1.0,
    "etcd_debugging_mvcc_compact_revision": -1.0,
}
"""Default values for metrics that the server does not report, chosen to match a single-member cluster."""
