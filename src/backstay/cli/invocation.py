"""Holds the state of one CLI invocation: its environment variables and the running command.

`app.run` stores an `Invocation` in click's context, and commands retrieve it with `current()`. Commands should read
environment variables through this object so that tests can override them.
"""

import os
from collections.abc import Mapping
from dataclasses import dataclass, field

import click

from backstay.cli.diagnostic_log import DiagnosticLog


@dataclass(slots=True)
class Invocation:
    """The state of one CLI invocation. `command` is the innermost recognised command, which determines the exit status
    for an error.
    """

    environment: Mapping[str, str] = field(default_factory=dict)
    command: click.Command | None = None
    log: DiagnosticLog = field(default_factory=DiagnosticLog)
    has_omissions: bool = False
    """Whether the backups may contain newer data than the command was able to read. If so, the command exits with
    status 3 even if it succeeds.
    """

    def note_omission(self) -> None:
        """Record that newer backed-up data may exist than the data that the command read."""
        self.has_omissions = True


def current() -> Invocation:
    """Return the current `Invocation`. Worker threads do not have a click context, so they get one that uses the
    process environment.
    """
    context = click.get_current_context(silent=True)
    if context is None:
        return Invocation(os.environ)
    return context.find_object(Invocation) or Invocation()
