"""Defines the interface for user-facing messages other than a command's result. The CLI prints these messages."""

from typing import Protocol

from backstay.telemetry.progress import Progress, SilentProgress


class Reporter(Protocol):
    """Receives notes and warnings while an operation is running."""

    def note(self, message: str, **fields: object) -> None:
        """Report an informational message that is not part of the result. `fields` contains machine-readable data."""
        ...

    def warn(self, message: str, **fields: object) -> None:
        """Report a problem that the user should act on."""
        ...

    def watch(self) -> Progress:
        """Return the progress object to pass to long-running operations."""
        ...


class SilentReporter:
    """A reporter that discards all messages, for library callers that rely on return values and exceptions."""

    def note(self, message: str, **fields: object) -> None:
        """Discard the note."""

    def warn(self, message: str, **fields: object) -> None:
        """Discard the warning."""

    def watch(self) -> Progress:
        """Return a progress object that discards all updates."""
        return SilentProgress()
