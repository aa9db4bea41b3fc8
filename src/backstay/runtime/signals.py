"""The exceptions by which signals end a command, so that every `with` and `finally` cleans up."""

import signal
from types import FrameType


class Terminated(KeyboardInterrupt):
    """SIGTERM, with which systemd and Kubernetes stop a service, or end a job that takes too long."""


def raise_interruption(number: int, frame: FrameType | None) -> None:
    """A signal handler that treats its signal like Ctrl-C."""
    interruption = Terminated if number == signal.SIGTERM else KeyboardInterrupt
    raise interruption(signal.Signals(number).name)
