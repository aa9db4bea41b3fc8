"""The context of a search or restore command: how it reports progress, how it prompts, and which options its suggested
commands repeat.
"""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Protocol

from backstay.errors.suggest import OWN, Command, fragment, options, suggest
from backstay.runtime.clock import Clock
from backstay.telemetry import Reporter


class PhaseReporter(Reporter, Protocol):
    """A reporter that can also show indeterminate progress."""

    def waiting(self, phase: str) -> AbstractContextManager[None]:
        """Display `phase` during a block that does not report its own progress."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Caller:
    """The context of one invocation of a command such as `kube lost` or `kube restore`."""

    reporter: PhaseReporter
    clock: Clock
    dry_run: bool
    choose: Callable[[str, Sequence[str]], int] | None
    """A callback that prompts the user and returns the index of the selected choice. None in non-interactive mode."""
    reading_options: Command
    """The command-line options that another command would need to read the same source."""
    connection_options: Command
    """The command-line options that specify the etcd connection."""

    def restore_command(self, source: str, at: str, *, needs_etcd: bool) -> Command:
        """Build a `kube restore` command for a restore point, including the options needed to read the source."""
        state = options("--at", [at] if at else [])
        line = suggest(OWN, "backstay kube restore {}{}{}", source, state, self.reading_options)
        return fragment("{}{}", line, self.connection_options) if needs_etcd else line
