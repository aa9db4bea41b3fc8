"""Track the state of scheduled defragmentation on this host and determine when the next round is due."""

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
"""How long after its scheduled time a defragmentation round may still start. A missed round is skipped because running
it later could affect peak hours.
"""


class LastDefragmentation(NamedTuple):
    """The last defragmentation round that this host handled. `start` is its scheduled time and `summary` describes the result."""

    start: datetime | None = None
    is_unfinished: bool = False
    """Whether this host has claimed the defragmentation round but has not finished it. If the process is killed during
    the round, this flag lets the next run report the interruption.
    """
    summary: str = ""


def due_start(schedule: CronSchedule, last: datetime | None, now: datetime) -> datetime | None:
    """Return the scheduled time of the defragmentation round that is due now, or None. `last` is the scheduled time of
    the previous round.
    """
    start = schedule.after(now - WINDOW)
    if start > now:
        return None
    while (later := schedule.after(start)) <= now:
        start = later
    return None if start == last else start


def read_last_defragmentation(state: Path, cluster: str) -> LastDefragmentation:
    """Read the saved defragmentation state, or return an empty state if the file is missing or corrupt."""
    try:
        stored = json.loads(read_note(StateDirectory(state).cluster(cluster).defragmentation))
        start = None if stored["start"] is None else datetime.fromisoformat(stored["start"])
        return LastDefragmentation(start, bool(stored["is_unfinished"]), str(stored["summary"]))
    except OSError, ValueError, TypeError, KeyError:
        return LastDefragmentation()


def store_last_defragmentation(state: Path, cluster: str, last: LastDefragmentation) -> None:
    """Save the state of the last defragmentation. Write errors are ignored because each round is also claimed in etcd,
    which is enough to prevent it from running twice.
    """
    fields = last._asdict() | {"start": last.start and last.start.isoformat()}
    with contextlib.suppress(errors.BackstayError):
        write_note(LocalDisk(), StateDirectory(state).cluster(cluster).defragmentation, json.dumps(fields).encode())
