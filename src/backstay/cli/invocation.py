"""One run of the program: its environment, and the running command.

`app.run` stores an `Invocation` in click's context, and commands get it from `current()`. Commands read environment
variables only from this object, so that tests can set the variables.
"""

import os
from collections.abc import Mapping
from dataclasses import dataclass, field

import click

from backstay.cli.diagnostic_log import DiagnosticLog


@dataclass(slots=True)
class Invocation:
    """One run. `command` is the innermost recognised command, which determines the exit status of an error."""

    environment: Mapping[str, str] = field(default_factory=dict)
    command: click.Command | None = None
    log: DiagnosticLog = field(default_factory=DiagnosticLog)
    has_omissions: bool = False
    """Whether the command has read a state that may not be the newest saved one. Success then becomes exit status 3."""

    def note_omission(self) -> None:
        """Record that the command has read such a state."""
        self.has_omissions = True


def current() -> Invocation:
    """The invocation of the running command. A worker thread has no context of click, and gets the variables of the process."""
    context = click.get_current_context(silent=True)
    if context is None:
        return Invocation(os.environ)
    return context.find_object(Invocation) or Invocation()
