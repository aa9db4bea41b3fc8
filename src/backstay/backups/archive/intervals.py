"""Timing settings for continuous archiving."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Intervals:
    """The archive follower's timing settings, in seconds."""

    poll: float = 1.0
    """The interval between requests for etcd's current revision."""
    watch_overdue: float = 2.0
    """How long an expected change can be overdue before a watch that had caught up is reopened."""
    batch: float = 8.0
    """The interval between archive batches."""
    retry: float = 1.0
    """The delay before a failed step is retried."""
    between_backups: float = 60.0
    """The minimum time between backups, each of which reads the whole cluster."""
    own_backup_after: float = 86_400.0
    """How long archiving can continue without a new backup before the follower takes one itself."""
    batch_bytes: int = 4 << 20
    """The size in bytes at which an archive batch is written immediately."""

    def pause_after(self, attempts: int) -> float:
        """Return the delay before the next backup after `attempts` unsuccessful ones. The delay doubles with each
        attempt, up to 16 times `between_backups`.
        """
        return self.between_backups * 2.0 ** min(attempts - 1, 4)

    def faster(self, times: float) -> Intervals:
        """Return a copy with all intervals divided by `times`."""
        return Intervals(
            self.poll / times,
            self.watch_overdue / times,
            self.batch / times,
            self.retry / times,
            self.between_backups / times,
            self.own_backup_after / times,
            self.batch_bytes,
        )
