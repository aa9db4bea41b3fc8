"""The options of `recover` that choose one source. Journals of --hosts store them, so a new field needs a default."""

from dataclasses import dataclass, replace

from backstay.durable.state_directory import POD_UPLOADS
from backstay.errors.suggest import Command, fragment, options


@dataclass(frozen=True, slots=True)
class SourceOptions:
    """The values of --from, --at and --roll-forward."""

    text: str = ""
    at: str = ""
    rolls_forward: bool = False

    @property
    def typed(self) -> Command:
        """As a person types them; empty if no source is named."""
        if not self.text:
            return Command("")
        at = options("--at", [self.at] if self.at else [])
        return fragment("--from {}{}{}", self.text, at, Command(" --roll-forward" if self.rolls_forward else ""))

    def on(self, host: str) -> Command:
        """As a person types them together with --hosts. A pod's copy of the administrator's file has the name of that file."""
        _, is_uploaded, original = self.text.partition(POD_UPLOADS)
        return replace(self, text=original if is_uploaded else f"{host}:{self.text}").typed
