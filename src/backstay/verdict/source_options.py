"""The `recover` options that select a data source. They are stored in the journal of a `--hosts` recovery, so any new
field needs a default.
"""

from dataclasses import dataclass, replace

from backstay.durable.state_directory import POD_UPLOADS
from backstay.errors.suggest import Command, fragment, options


@dataclass(frozen=True, slots=True)
class SourceOptions:
    """The values of the `--from`, `--at` and `--roll-forward` options."""

    text: str = ""
    at: str = ""
    rolls_forward: bool = False

    @property
    def typed(self) -> Command:
        """The options as command-line arguments, or empty if no source is specified."""
        if not self.text:
            return Command("")
        at = options("--at", [self.at] if self.at else [])
        return fragment("--from {}{}{}", self.text, at, Command(" --roll-forward" if self.rolls_forward else ""))

    def on(self, host: str) -> Command:
        """Format the options as command-line arguments for use with `--hosts`. A file that was uploaded to a pod is
        shown under its original name.
        """
        _, is_uploaded, original = self.text.partition(POD_UPLOADS)
        return replace(self, text=original if is_uploaded else f"{host}:{self.text}").typed
