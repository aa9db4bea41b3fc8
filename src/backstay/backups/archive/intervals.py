"""How often the archive does each of its jobs."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Intervals:
    """The intervals of the follower, in seconds."""

    poll: float = 1.0
    """Between two requests for the newest revision."""
    watch_overdue: float = 2.0
    """A watch that had caught up is replaced when a change is overdue for so long."""
    batch: float = 8.0
    """Between two batches."""
    retry: float = 1.0
    """Before a failed step is repeated."""
    between_backups: float = 60.0
    """The least time between two backups, each of which reads the whole cluster."""
    own_backup_after: float = 86_400.0
    """After the batches of this time, the archive makes a backup if nobody else has made one."""
    batch_bytes: int = 4 << 20
    """A batch of this size is written at once."""

    def pause_after(self, attempts: int) -> float:
        """The time until the next backup, after one or more that have not helped. It doubles, up to 16 times the first."""
        return self.between_backups * 2.0 ** min(attempts - 1, 4)

    def faster(self, times: float) -> Intervals:
        """These intervals, divided by `times`."""
        return Intervals(
            self.poll / times,
            self.watch_overdue / times,
            self.batch / times,
            self.retry / times,
            self.between_backups / times,
            self.own_backup_after / times,
            self.batch_bytes,
        )
