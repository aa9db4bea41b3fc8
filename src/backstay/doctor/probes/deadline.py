"""Run the `doctor` probes concurrently with a shared deadline."""

import time
from collections.abc import Callable

from backstay.errors.suggest import NO_COMMAND, Command
from backstay.host.probe import PROGRAM_SECONDS, Probe

TOTAL_SECONDS = 20.0
"""The default deadline that a group of probes shares. Including the check for unresponsive mounts and Python's startup
time, `doctor` normally finishes within 30 seconds.
"""


class Probes:
    """A group of probes that share one deadline."""

    def __init__(self, seconds: float | None = None) -> None:
        self._deadline = time.monotonic() + (TOTAL_SECONDS if seconds is None else seconds)

    def start[T](
        self, what: str, work: Callable[[], T], inspect_command: Command = NO_COMMAND, *, calls_program: bool = False
    ) -> Probe[T]:
        """Start a probe that runs `work` in the background. `what` describes what the probe determines, and
        `inspect_command` is the command with which an operator can check this manually.
        """
        own_deadline = time.monotonic() + PROGRAM_SECONDS if calls_program else self._deadline
        return Probe(what, work, min(self._deadline, own_deadline), inspect_command)
