"""The interface for messages to the user besides a result; the command line prints them."""

from typing import Protocol

from backstay.telemetry.progress import Progress, SilentProgress


class Reporter(Protocol):
    """Receives notes and warnings during the work."""

    def note(self, message: str, **fields: object) -> None:
        """Helpful information that is not part of the result; `fields` are for machines."""
        ...

    def warn(self, message: str, **fields: object) -> None:
        """Report something that the user should act on."""
        ...

    def watch(self) -> Progress:
        """The progress object to pass to long work."""
        ...


class SilentReporter:
    """Ignores all messages: for programs, which use results and exceptions."""

    def note(self, message: str, **fields: object) -> None:
        """Does nothing."""

    def warn(self, message: str, **fields: object) -> None:
        """Does nothing."""

    def watch(self) -> Progress:
        """Returns a progress object that does nothing."""
        return SilentProgress()
