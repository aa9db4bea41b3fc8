"""The finding about a snapshot that is not current. `status` needs it too, and must not load a client of etcd."""

from backstay.errors.findings import Route, Severity, declare

SNAPSHOT_STALE = declare(
    "snapshot-stale",
    Severity.WARNING,
    "The snapshot is sound and was kept, but it may lack writes that the cluster had acknowledged: its member has no quorum, or "
    "lags behind. Such a backup does not count for the promised interval.",
    "run `sudo backstay doctor` on that member's host; when the member serves again, save it again",
    Route(is_urgent=True),
)
