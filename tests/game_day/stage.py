"""The hosts of a game day, as the referee of `tests.support.referee` asks them."""

import shlex
from collections.abc import Sequence
from datetime import datetime
from typing import Any

from tests.game_day.backups import Backups
from tests.game_day.cluster import Cluster
from tests.game_day.shell import Shell
from tests.support.incidents.followed_advice import SKIPPED


class GameStage:
    """No host has a real API server."""

    doctor = shlex.join(("sudo", "backstay", "doctor", *SKIPPED))
    excused = ("api-unreachable",)

    def __init__(self, cluster: Cluster, shell: Shell, backups: Backups) -> None:
        self._cluster, self._shell, self._backups = cluster, shell, backups

    def now(self) -> datetime:
        return self._shell.now

    def run_timer(self) -> None:
        self._backups.fire_timers()

    def alerts(self) -> Sequence[Any]:
        return self._backups.alerts

    def type(self, host: str, line: str) -> str:
        (own,) = (one for one in self._cluster.hosts if one.name == host)
        return self._shell.read(own, shlex.split(line.removeprefix("sudo "))[1:])

    def console_page(self, host: str) -> str:
        page = self._cluster.directory / "page.html"
        page.unlink(missing_ok=True)
        self.type(host, f"backstay status --html {page}")
        return page.read_text() if page.exists() else ""
