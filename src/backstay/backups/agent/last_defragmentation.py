"""What this host remembers about scheduled defragmentation, and when the next round is due."""

import contextlib
import json
from datetime import datetime, timedelta
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.durable import LocalDisk
from backstay.durable.notes import read_note, write_note
from backstay.durable.state_directory import StateDirectory
from backstay.policy.cron_schedule import CronSchedule

WINDOW = timedelta(hours=1)
"""How long after its scheduled time a round may start. A missed round is not made up, because that could be at peak hours."""


class LastDefragmentation(NamedTuple):
    """`start` is the scheduled time of the last round that this host has dealt with, and `summary` describes its result."""

    start: datetime | None = None
    is_unfinished: bool = False
    """Whether this host has claimed that round and not finished it, so that the next run can report a killed round."""
    summary: str = ""


def due_start(schedule: CronSchedule, last: datetime | None, now: datetime) -> datetime | None:
    """Return the scheduled time of the round that may start now, or None. `last` is the time of the previous round."""
    start = schedule.after(now - WINDOW)
    if start > now:
        return None
    while (later := schedule.after(start)) <= now:
        start = later
    return None if start == last else start


def read_last_defragmentation(state: Path, cluster: str) -> LastDefragmentation:
    """Return the stored state, or an empty one if the file is missing or corrupt."""
    try:
        stored = json.loads(read_note(StateDirectory(state).cluster(cluster).defragmentation))
        start = None if stored["start"] is None else datetime.fromisoformat(stored["start"])
        return LastDefragmentation(start, bool(stored["is_unfinished"]), str(stored["summary"]))
    except OSError, ValueError, TypeError, KeyError:
        return LastDefragmentation()


def store_last_defragmentation(state: Path, cluster: str, last: LastDefragmentation) -> None:
    """Replace the stored state. If that fails, the claim in etcd still prevents a second round."""
    fields = last._asdict() | {"start": last.start and last.start.isoformat()}
    with contextlib.suppress(errors.BackstayError):
        write_note(LocalDisk(), StateDirectory(state).cluster(cluster).defragmentation, json.dumps(fields).encode())
