"""Prints a command's notes, warnings and progress to stderr.

`reporting_options` creates the `Reporting` for a command. Errors are printed by `cli/error_handler.py`.
"""

import json
import logging
import sys
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from enum import Enum

import click

from backstay.cli import invocation
from backstay.cli.diagnostic_log import printed_log
lazy from backstay.cli.output.line_wrap import fitted, from_here, paragraph
lazy from backstay.cli.output.progress_bar import BarProgress
lazy from backstay.cli.output.terminal import coloured, escape, escape_message, wants_colours
lazy from backstay.runtime.clock import Clock, SystemClock
lazy from backstay.telemetry.progress import LoggedProgress, Progress, SilentProgress

WAIT_SECONDS = 1.0
"""How long an operation must run before `Reporting.waiting` displays progress."""


class LogFormat(Enum):
    """The format of messages written to stderr."""

    TEXT = "text"
    JSON = "json"


class ProgressMode(Enum):
    """When to display progress. `auto` draws the progress bar only on a terminal."""

    AUTO = "auto"
    ALWAYS = "always"
    NEVER = "never"


@dataclass(frozen=True, slots=True)
class Reporting:
    """Prints messages and progress according to --quiet, --log-format and --progress. With `-o json`, `json_phases` is
    set so that stderr also uses JSON.
    """

    quiet: bool = False
    log_format: LogFormat = LogFormat.TEXT
    progress: ProgressMode = ProgressMode.AUTO
    json_phases: bool = False
    verbose: bool = False
    """Whether -v was specified, which adds details to plans and reports."""

    @property
    def shows_rows(self) -> bool:
        """Whether to print detailed tables in addition to the summary. This is true if -v was given or if stdout is redirected."""
        return self.verbose or not sys.stdout.isatty()

    def note(self, message: str, **fields: object) -> None:
        """Print an informational message. `fields` are included only in JSON output."""
        self._print_message("info", message, fields)

    def warn(self, message: str, **fields: object) -> None:
        """Print a warning that the user should act on. Warnings are shown even with --quiet."""
        self._print_message("warning", message, fields)

    def watch(self) -> Progress:
        """Return a progress reporter for a long operation.

        It prints a JSON line per phase with `-o json` or JSON logging, and otherwise draws a bar if stderr is a
        terminal. --quiet and --progress override this.
        """
        display = self._display()
        return LoggedProgress(display) if printed_log.isEnabledFor(logging.INFO) else display

    def _display(self) -> Progress:
        if self.quiet or self.progress is ProgressMode.NEVER:
            return SilentProgress()
        if self.json_phases or self.log_format is LogFormat.JSON:
            return JsonProgress(SystemClock())
        if self.progress is ProgressMode.ALWAYS or sys.stderr.isatty():
            return BarProgress(always=self.progress is ProgressMode.ALWAYS)
        return SilentProgress()

    @contextmanager
    def waiting(self, phase: str) -> Iterator[None]:
        """Show an indeterminate progress indicator for `phase` if the `with` block takes more than a second.

        The block must not print anything or display other progress.
        """
        drawn: list[Progress] = []

        def draw() -> None:
            drawn.append(self.watch())
            drawn[0].begin(phase, None)

        timer = threading.Timer(WAIT_SECONDS, draw)
        timer.daemon = True
        timer.start()
        try:
            yield
        finally:
            timer.cancel()
            timer.join()
            for progress in drawn:
                progress.finish()

    def _print_message(self, level: str, message: str, fields: dict[str, object]) -> None:
        # Do not log the text of an unexpected error, because it may contain user data.
        is_defect = fields.get("code") == "unexpected"
        printed_log.info("%s: %s", level, "an unexpected error" if is_defect else message)
        if self.quiet and level == "info":
            return
        if self.log_format is LogFormat.JSON or self.json_phases:
            line = escape(json.dumps({"level": level, "message": message, **fields}, ensure_ascii=False, default=str))
        else:
            line = for_terminal(escape_message(message if level == "info" else f"{level}: {message}"))
        click.echo(line, err=True)


class JsonProgress:
    """A progress reporter that prints a JSON line at the end of each phase."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._phase = ""
        self._total_bytes: int | None = None
        self._done_bytes = 0
        self._begun = 0.0

    def begin(self, phase: str, total_bytes: int | None) -> None:
        self.finish()
        self._phase, self._total_bytes, self._done_bytes = phase, total_bytes, 0
        self._begun = self._clock.monotonic()

    def advance(self, done_bytes: int) -> None:
        self._done_bytes += done_bytes

    def finish(self) -> None:
        if not self._phase:
            return
        fields = {
            "level": "info",
            "event": "phase",
            "phase": self._phase,
            "bytes": self._done_bytes,
            "total_bytes": self._total_bytes,
            "seconds": round(self._clock.monotonic() - self._begun, 3),
        }
        self._phase = ""
        click.echo(json.dumps(fields, ensure_ascii=False), err=True)


def for_terminal(text: str, environment: Mapping[str, str] | None = None) -> str:
    """Format `text` for stderr. Control characters are escaped even when output is redirected, because logs are also
    viewed on terminals.
    """
    if not sys.stderr.isatty():
        return escape(text)
    environment = invocation.current().environment if environment is None else environment
    with fitted(sys.stderr, environment):
        text = "\n".join(paragraph(line, indent="    ") for line in escape(from_here(text)).splitlines())
    return coloured(text) if wants_colours(sys.stderr, environment) else text
