"""An adapter that lets the referee in `tests.support.referee` query the machines of a lifecycle test."""

from collections.abc import Sequence
from datetime import datetime
from typing import Any

from tests.support.life.site import Site
from tests.support.life.user import User
from tests.support.referee.hearing import CONSOLE_PAGE


class LifeStage:
    """An adapter that gives the output checker (the referee) access to a lifecycle test.

    `doctor` skips its clock check because only backstay uses the simulated clock. It also skips its stall check, whose
    result depends on the test machine.
    """

    doctor = "sudo backstay doctor --skip clock,stalls"
    excused: tuple[str, ...] = ()

    def __init__(self, site: Site, user: User) -> None:
        self._site, self._user = site, user

    def now(self) -> datetime:
        return self._site.now

    def run_timer(self) -> None:
        self._user.let_timers_fire(2)

    def alerts(self) -> Sequence[Any]:
        return self._site.alerts

    def type(self, host: str, line: str) -> str:
        return self._user.attempt(line, self._site.machines[host]).text

    def console_page(self, host: str) -> str:
        return self._user.read_unrecorded(CONSOLE_PAGE, self._site.machines[host])
