"""Rejects a time that selects a state if its time zone would have to be guessed. The command line and the library call this."""

from collections.abc import Callable
from contextlib import suppress
from datetime import datetime, timedelta

from backstay import errors
from backstay.errors.suggest import advice
from backstay.text.time_syntax import NotYetToday, lacks_zone, read_relative, read_time

Retype = Callable[[str], str]
"""Returns what the user must type to use another time: a whole command, or an argument."""


def require_zone(text: str, now: datetime, retype: Retype) -> None:
    """Raise `Usage` for a time of day without a zone if this host is not in UTC, and for a time that has not come yet today.

    Any other text passes, including a tag or an invalid time, because the caller reports those.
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
    """Return the host's offset at the local time `text`, such as `+01:00`. None if the host is in UTC, or if `text` is no time."""
    local = now.astimezone()
    wall = now + (local.utcoffset() or timedelta())
    meant = None
    with suppress(ValueError, OverflowError):
        try:
            span = read_time(text) or read_relative(text, wall)
        except NotYetToday:
            meant = local
        else:  # daylight saving time may have begun or ended since
            meant = None if span is None else span.begin.replace(tzinfo=None).astimezone()
    if meant is None or not (meant.utcoffset() or local.utcoffset()):
        return None
    return f"{meant:%:z}"
