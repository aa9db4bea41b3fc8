"""The pauses of the archive."""

from __future__ import annotations

from backstay.runtime.quick_dataclass import dataclass


@dataclass(frozen=True, slots=True)
class Pace:
    """The pauses of the follower, in seconds.

    `ask` is the pause between two requests for the newest revision, `cut` between two batches, `retry` before a failed step is
    repeated, and `back_up` between two backups, each of which reads the whole cluster. A watch that had caught up is replaced when
    a change is overdue for `look`. A batch that has `cut_bytes` is written at once. After the batches of `renew`, the archive makes
    a backup if nobody else has made one.
    """

    ask: float = 1.0
    look: float = 2.0
    cut: float = 8.0
    retry: float = 1.0
    back_up: float = 60.0
    renew: float = 86_400.0
    cut_bytes: int = 4 << 20

    def faster(self, times: float) -> Pace:
        """This pace, with all pauses divided by `times`."""
        return Pace(
            self.ask / times,
            self.look / times,
            self.cut / times,
            self.retry / times,
            self.back_up / times,
            self.renew / times,
            self.cut_bytes,
        )
