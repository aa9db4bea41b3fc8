"""Formats times for command output: exact timestamps for JSON and pipes, and short human-readable forms for terminals
and messages.
"""

from datetime import datetime

from backstay.runtime.clock import SystemClock
from backstay.text.times import day_text, moment_text
lazy from backstay.cli.output.tables import Cell

ZONE_NOTE = "times are UTC"
"""The time zone note printed below tables that use `time_cell`."""


def time_plain(time: datetime) -> str:
    """Format a time as an ISO 8601 timestamp for JSON and piped output. `--at` accepts this format."""
    return f"{time:%Y-%m-%dT%H:%M:%S}Z"


def moment(time: datetime, *, seconds: bool = False) -> str:
    """Format a time for use in a sentence, such as `29 Dec 02:00 UTC`."""
    return f"{moment_text(time, SystemClock().now(), seconds=seconds)} UTC"


def day(time: datetime) -> str:
    """Format a date for use in a sentence, such as `29 Dec`."""
    return day_text(time, SystemClock().now())


def time_cell(time: datetime, *, seconds: bool = False) -> Cell:
    """Return a table cell for a time. Single-digit days are padded so that the months line up."""
    padding = " " if time.day < 10 else ""
    return Cell(time_plain(time), padding + moment_text(time, SystemClock().now(), seconds=seconds))
