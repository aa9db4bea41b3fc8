"""The hosts of an outage, as the referee of `tests.support.referee` asks them."""

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any

from tests.outages.cluster import Cluster
from tests.support.referee.hearing import CONSOLE_PAGE

BACKUP_HOST = "cp1"


class OutageStage:
    """Only `BACKUP_HOST` has a set-up, and nobody receives its alerts."""

    doctor = "sudo backstay doctor"
    excused: tuple[str, ...] = ()

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    def now(self) -> datetime:
        return datetime.now(UTC)

    def run_timer(self) -> None:
        self.type(BACKUP_HOST, "sudo backstay run --once")

    def alerts(self) -> Sequence[Any]:
        return ()

    def type(self, host: str, line: str) -> str:
        return self._cluster.type(self._cluster.host(host), line)[0].text

    def console_page(self, host: str) -> str:
        return self.type(host, CONSOLE_PAGE)
