"""Expose the embedded server's statistics under etcd's metric names."""

from collections.abc import Iterable, Mapping, Sequence

from backstay.formats.schema import AlarmType
from backstay.server.etcd_version import CLUSTER_VERSION
from backstay.server.runner.runner import StoreRunner
from backstay.store.durable.wal_writer import LogTimings
from backstay.telemetry.histograms import Durations


class StoreStatistics:
    """The `Statistics` implementation for a `StoreRunner`."""

    def __init__(self, runner: StoreRunner) -> None:
        self._runner = runner

    def numbers(self) -> Mapping[str, float]:
        now, log = self._runner.numbers, self._log
        return {
            "backstay_kms_plugin_failing": int(self._runner.plugins.is_failing),
            "etcd_debugging_auth_revision": self._runner.engine.state.access.revision,
            "etcd_debugging_mvcc_compact_revision": now.compact_revision or -1,
            "etcd_debugging_mvcc_current_revision": now.revision,
            "etcd_debugging_mvcc_keys_total": now.keys,
            "etcd_debugging_mvcc_slow_watcher_total": now.slow_watchers,
            "etcd_debugging_mvcc_watch_stream_total": now.watch_streams,
            "etcd_debugging_mvcc_watcher_total": now.watchers,
            "etcd_disk_wal_write_bytes_total": log.written_bytes if log is not None else 0,
            "etcd_mvcc_db_total_size_in_bytes": now.database_size,
            "etcd_mvcc_db_total_size_in_use_in_bytes": now.database_size_in_use,
            "etcd_server_has_leader": int(not now.is_read_only),
            "etcd_server_is_leader": int(not now.is_read_only),
            "etcd_server_proposals_applied_total": now.consistent_index,
            "etcd_server_proposals_committed_total": now.consistent_index,
            "etcd_server_quota_backend_bytes": now.quota,
        }

    def durations(self) -> Mapping[str, Durations]:
        if (log := self._log) is None:
            return {}
        return {
            "etcd_disk_wal_fsync_duration_seconds": log.syncs,
            "etcd_disk_wal_write_duration_seconds": log.writes,
        }

    def labelled_durations(self, name: str) -> Iterable[tuple[Mapping[str, str], Durations]]:
        return self._runner.handler.times.histograms(name)

    def alarms(self) -> Sequence[str]:
        kinds = {alarm.kind for alarm in self._runner.engine.state.alarms}
        known = {kind.value: kind.name for kind in AlarmType}
        return [known.get(kind, "UNKNOWN") for kind in sorted(kinds)]

    def auth_is_enabled(self) -> bool:
        return self._runner.engine.state.access.enabled

    def cluster_version(self) -> str:
        return self._runner.handler.context.downgrade_target or CLUSTER_VERSION

    @property
    def _log(self) -> LogTimings | None:
        store = self._runner.store
        return store.journal.timings if store is not None else None
