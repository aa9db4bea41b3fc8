"""Routes a command's diagnostic log to stderr and to a file. See `telemetry/log.py` for how to write to the log."""

import contextlib
import logging
import sys
import time
from collections.abc import Mapping
from pathlib import Path

import backstay
lazy from backstay.cli.output.line_wrap import fitted, paragraph
lazy from backstay.cli.output.tables import printable
lazy from backstay.durable.state_directory import StateDirectory
lazy from backstay.telemetry.details import details_log
lazy from backstay.telemetry.log_handlers import BoundedFileHandler, RedactingFormatter
lazy from backstay.telemetry.redaction import redact, register_variables

_log = logging.getLogger(__name__)
_package_log = logging.getLogger("backstay")

printed_log = logging.getLogger("backstay.printed")
"""The logger for notes, warnings and errors that the command already prints. Its records are written only to the log file."""


class DiagnosticLog:
    """Manages the log handlers for one command invocation."""

    def __init__(self) -> None:
        self._cleanup = contextlib.ExitStack()
        self._file: BoundedFileHandler | None = None
        self._started = time.monotonic()
        self._command = ""
        self._environment: Mapping[str, str] = {}
        self._verbosity = 0

    @property
    def path(self) -> Path | None:
        """The path of the current log file, or None if the command does not keep a log or could not write to it."""
        if self._file is None or self._file.failure is not None:
            return None
        return self._file.path

    def start(self, command: str, environment: Mapping[str, str], *, verbosity: int, as_json: bool) -> None:
        """Start logging for `command`. `verbosity` determines which log records are written to stderr:

        * 1: additional details for the user, or all info-level records if the log format is JSON.
        * 2: debug records as well as info-level records.
        """
        if self._command:  # Logging has already started if one command delegates to another.
            return
        self._command = command
        self._environment = environment
        self._verbosity = verbosity
        if not verbosity:
            return
        handler = logging.StreamHandler(sys.stderr)
        if verbosity == 1 and not as_json:
            handler.setFormatter(_DetailFormatter())
            handler.addFilter(logging.Filter(details_log.name))
        else:
            handler.setFormatter(RedactingFormatter(as_json=as_json))
            handler.addFilter(lambda record: record.name != printed_log.name)
        self._attach(handler, logging.INFO if verbosity == 1 else logging.DEBUG)
        _log.info("%s (version %s)", command, backstay.__version__)

    def keep(self, state_directory: Path, name: str) -> None:
        """Start writing the log to `log/NAME.log` in `state_directory` as well. Each command has a single log file, so
        later calls have no effect.
        """
        if self._file is not None:
            return
        directory = StateDirectory(state_directory.absolute()).logs
        with contextlib.suppress(OSError):  # The command must still work if the log directory cannot be created.
            state_directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            directory.mkdir(mode=0o700, exist_ok=True)
        self._file = BoundedFileHandler(directory / f"{name}.log")
        if self._verbosity < 2:
            self._file.addFilter(_is_worth_keeping)
        self._attach(self._file, logging.DEBUG)
        printed_log.info("%s (version %s)", self._command, backstay.__version__)

    def close(self, status: int) -> None:
        """Log the exit status and remove the handlers."""
        _log.info("exit status %d after %.3f s", status, time.monotonic() - self._started)
        self._cleanup.close()

    def _attach(self, handler: logging.Handler, level: int) -> None:
        register_variables(self._environment)
        handler.setLevel(level)
        self._cleanup.callback(_package_log.setLevel, _package_log.level)
        self._cleanup.callback(_package_log.removeHandler, handler)
        _package_log.setLevel(min(level, _package_log.getEffectiveLevel()))
        _package_log.addHandler(handler)


class _DetailFormatter(logging.Formatter):
    """A log formatter that prints only the message of each record, with secrets redacted."""

    def format(self, record: logging.LogRecord) -> str:
        with fitted(sys.stderr, {}):
            return paragraph(printable(redact(record.getMessage())), indent="    ")


def _is_worth_keeping(record: logging.LogRecord) -> bool:
    """Filter out the etcd client's debug records. The change archive polls etcd every second, and those records would
    push earlier failures out of the size-limited log file.
    """
    return record.levelno > logging.DEBUG or not record.name.startswith("backstay.etcd.")
