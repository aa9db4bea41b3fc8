"""Runs the probes of `doctor` side by side, with one deadline for all."""

import time
from collections.abc import Callable

from backstay.errors.suggest import NO_COMMAND, Command
from backstay.host.probe import PROGRAM_SECONDS, Probe

TOTAL_SECONDS = 20.0
"""For all probes together. With the search for silent mounts and the start of Python, doctor answers within 30 seconds."""


class Probes:
    """Starts probes that share one deadline."""

    def __init__(self, seconds: float | None = None) -> None:
        self._deadline = time.monotonic() + (TOTAL_SECONDS if seconds is None else seconds)

    def start[T](
        self, what: str, work: Callable[[], T], inspect_command: Command = NO_COMMAND, *, calls_program: bool = False
    ) -> Probe[T]:
        """Begin to find out `what`. `look` is the command with which a person finds it out."""
        own_deadline = time.monotonic() + PROGRAM_SECONDS if calls_program else self._deadline
        return Probe(what, work, min(self._deadline, own_deadline), inspect_command)
