"""Convert signals to exceptions so that `with` and `finally` blocks clean up when a command is interrupted."""

import signal
from types import FrameType


class Terminated(KeyboardInterrupt):
    """Raised on SIGTERM, which systemd and Kubernetes send to stop a service or a job that has timed out."""


def raise_interruption(number: int, frame: FrameType | None) -> None:
    """Handle a signal by raising `KeyboardInterrupt`, or its subclass `Terminated` for SIGTERM."""
    interruption = Terminated if number == signal.SIGTERM else KeyboardInterrupt
    raise interruption(signal.Signals(number).name)
