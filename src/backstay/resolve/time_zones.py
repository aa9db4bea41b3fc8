"""Reject restore point times whose time zone is ambiguous. Both the CLI and the library use this module."""

from collections.abc import Callable
from contextlib import suppress
from datetime import datetime, timedelta

from backstay import errors
from backstay.errors.suggest import advice
from backstay.text.time_syntax import NotYetToday, lacks_zone, read_relative, read_time

Retype = Callable[[str], str]
"""A function that formats the command or argument that the user should enter to select a different time."""


def require_zone(text: str, now: datetime, retype: Retype) -> None:
    """Raise `Usage` if a time of day is ambiguous or in the future. It is ambiguous if it has no time zone and this
    host does not use UTC.

    All other values, including tags and invalid times, are left for the caller to handle.
    """
    if lacks_zone(text) and (offset := _local_offset(text, now)) is not None:
        plain = text.strip()
        raise errors.Usage(
            f"`{text}` does not specify a time zone, and this host's time zone is not UTC",
            next_step=advice(
                "for local time: {}\nfor UTC: {}",
                retype(f"{plain}{offset}"),
                retype(f"{plain}Z" if plain[-3:-2] == ":" else f"{plain} UTC"),
            ),
        )
    try:
        read_relative(text, now)
    except NotYetToday as problem:
        raise errors.Usage(
            f"`{text}` is in the future: that time has not been reached yet today",
            why=f"it is now {now:%H:%M:%S} UTC",
            next_step=advice(
                "check the time zone; for yesterday: {}",
                retype(f"{text.strip().removesuffix(problem.clock)}yesterday {problem.clock}"),
            ),
        ) from problem
    except ValueError, OverflowError:
        return


def _local_offset(text: str, now: datetime) -> str | None:
    """Return the host's UTC offset at the local time `text`, such as `+01:00`, or None if the host uses UTC or `text`
    is not a time.
    """
    local = now.astimezone()
    wall = now + (local.utcoffset() or timedelta())
    meant = None
    with suppress(ValueError, OverflowError):
        try:
            span = read_time(text) or read_relative(text, wall)
        except NotYetToday:
            meant = local
        else:  # Use the offset at that time, because daylight saving time may have started or ended since.
            meant = None if span is None else span.begin.replace(tzinfo=None).astimezone()
    if meant is None or not (meant.utcoffset() or local.utcoffset()):
        return None
    return f"{meant:%:z}"
