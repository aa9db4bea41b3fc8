"""The command that searches or restores: whom it tells and asks, and the options that the commands in its advice repeat."""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Protocol

from backstay.errors.suggest import OWN, Command, fragment, options, suggest
from backstay.runtime.clock import Clock
from backstay.telemetry import Reporter


class PhaseReporter(Reporter, Protocol):
    """A reporter that also shows work of an unknown size."""

    def waiting(self, phase: str) -> AbstractContextManager[None]:
        """Show `phase` during a block that reports nothing else."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Caller:
    """One call of `kube lost` or `kube restore`."""

    reporter: PhaseReporter
    clock: Clock
    dry_run: bool
    choose: Callable[[str, Sequence[str]], int] | None
    """Asks a question, and returns the index of the answer. None if nobody can be asked."""
    reading_options: Command
    """The typed options without which another command could not read the source."""
    connection_options: Command
    """The typed options that name an etcd."""

    def restore_command(self, source: str, at: str, *, needs_etcd: bool) -> Command:
        """`kube restore` of a state, with the options by which this command reads it."""
        state = options("--at", [at] if at else [])
        line = suggest(OWN, "backstay kube restore {}{}{}", source, state, self.reading_options)
        return fragment("{}{}", line, self.connection_options) if needs_etcd else line
