"""An adapter that lets the referee (which checks backstay's messages against known facts) use `TimerHosts`. The
commands of these hosts run in the test process.
"""

import shlex
from collections.abc import Sequence
from datetime import datetime
from typing import Any

import pytest

from tests.support.backups.timer_hosts import TimerHosts


class TimerStage:
    """The adapter through which the test's output checker (the referee) uses `TimerHosts`. `running` lists the hosts
    that are powered on. Scheduled runs are two minutes apart.
    """

    doctor = "sudo backstay doctor --skip clock,space,releases,stalls"
    excused = ("api-unreachable",)

    def __init__(self, hosts: TimerHosts, names: Sequence[str] = ("cp1",)) -> None:
        self._hosts = hosts
        self.running = list(names)

    def now(self) -> datetime:
        return self._hosts.now()

    def run_timer(self) -> None:
        self._hosts.wait(minutes=2)
        for host in self.running:
            self.type(host, shlex.join(["backstay", *self._hosts.command_of_timer(host)]))

    def alerts(self) -> Sequence[Any]:
        return self._hosts.alerts

    def type(self, host: str, line: str) -> str:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr("socket.gethostname", lambda: host)
            said = self._hosts.type(*shlex.split(line.removeprefix("sudo "))[1:], host=host)
        return said.out + said.err

    def console_page(self, host: str) -> str:
        page = self._hosts.root / "page.html"
        page.unlink(missing_ok=True)
        self.type(host, f"backstay status --html {page}")
        return page.read_text()
