"""Times in the output of commands: exact for programs and pipes, and as people say them on a terminal and in sentences."""

from datetime import datetime

from backstay.runtime.clock import SystemClock
from backstay.text.times import day_text, moment_text
lazy from backstay.cli.output.tables import Cell

ZONE_NOTE = "times are UTC"
"""For the line below a table with `time_cell`."""


def time_plain(time: datetime) -> str:
    """A time for JSON and pipes; `--at` accepts this form."""
    return f"{time:%Y-%m-%dT%H:%M:%S}Z"


def moment(time: datetime, *, seconds: bool = False) -> str:
    """A time for a sentence, such as `29 Dec 02:00 UTC`."""
    return f"{moment_text(time, SystemClock().now(), seconds=seconds)} UTC"


def day(time: datetime) -> str:
    """A date for a sentence, such as `29 Dec`."""
    return day_text(time, SystemClock().now())


def time_cell(time: datetime, *, seconds: bool = False) -> Cell:
    """A time for a table. Days with one digit are padded, so that the months align."""
    padding = " " if time.day < 10 else ""
    return Cell(time_plain(time), padding + moment_text(time, SystemClock().now(), seconds=seconds))
