"""The samples that `run` takes of an etcd. They date its counters, and show how fast its disk and its quota fill.

Their file has the JSON of a `WatchHistory`; docs/formats/etcd-history.md describes it
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path
from statistics import median

from backstay.doctor.vitals.counters import Period, Reading, period_until
from backstay.doctor.vitals.member import HOUR
from backstay.doctor.vitals.symptoms import slow_syncs
from backstay.durable.notes import read_note
from backstay.text.times import age_text, moment_text
from backstay.text.typed_json import from_json

KEPT_SECONDS = 48 * HOUR
FORECAST_SECONDS = 72 * HOUR
"""Long enough for a weekend."""
MOST_SAMPLES = 150

_SPACING_SECONDS = 240
_CATCH_UP_CHANGES = 500
"""Half of the backlog that the archive reads from a snapshot, because a backlog can span two periods."""
_BACKUP_LEAD_SECONDS = 30
"""How long after its recorded start a backup may request its snapshot."""
_TRENDS = ((HOUR, 3), (6 * HOUR, 3), (24 * HOUR, 3), (KEPT_SECONDS, 2))
"""The spans in which a trend is looked for, and the number of their parts. The last one finds what is added once a day."""
_FORESIGHT = 8
"""A trend is believed for this many times as long as it has lasted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Sample:
    """`readings` are by the id of the member. `free_bytes` are by the mount point of a disk of etcd."""

    time: float
    readings: Mapping[str, Reading] = field(default_factory=dict)
    free_bytes: Mapping[str, int] = field(default_factory=dict)

    @property
    def free_quota(self) -> dict[str, int]:
        """The bytes by which the database of each member may still grow."""
        limited = ((member, reading) for member, reading in self.readings.items() if reading.quota_bytes)
        return {member: reading.quota_bytes - reading.database_bytes for member, reading in limited}


@dataclass(frozen=True, slots=True, kw_only=True)
class Sighting:
    """When a trouble was seen first, and last. If it is about room, `free_bytes` says how much each place had then."""

    first: float
    last: float
    free_bytes: Mapping[str, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class WatchHistory:
    """The `samples`, oldest first, and the present troubles by their code and subject."""

    samples: tuple[Sample, ...] = ()
    sightings: Mapping[str, Sighting] = field(default_factory=dict)


def read_history(file: Path) -> WatchHistory:
    """Empty if the file is missing or damaged: the next samples replace it."""
    try:
        return from_json(WatchHistory, json.loads(read_note(file)), ignores_unknown=True)
    except OSError, ValueError:
        return WatchHistory()


def with_sample(samples: Sequence[Sample], new: Sample) -> tuple[Sample, ...]:
    """All samples of the last hour. Of the older ones, one an hour stays, and those before and after a stall."""
    if samples and 0 <= new.time - samples[-1].time < _SPACING_SECONDS:
        return tuple(samples)  # more periods would make one stall look like several
    recent = [*(sample for sample in samples if 0 < new.time - sample.time <= KEPT_SECONDS), new]
    hourly = {sample.time // HOUR: sample.time for sample in reversed(recent)}
    needed = {*hourly.values(), *(sample.time for sample in recent if new.time - sample.time <= HOUR)}
    around_stalls = sorted({sample.time for pair in pairwise(recent) if _has_stall(*pair) for sample in pair} - needed)
    kept = needed.union(around_stalls[::-1][: max(0, MOST_SAMPLES - len(needed))])
    return tuple(sample for sample in recent if sample.time in kept)[-MOST_SAMPLES:]


def periods_of(
    samples: Sequence[Sample], member_id: str, latest: Reading, backup_times: Sequence[float] | None = None
) -> Iterator[Period]:
    """Yield the periods between all readings of a member, up to the `latest`.

    `backup_times` are the starts of the recent backups of a cluster that has a change archive. None means that there is no archive.
    """
    stored = (sample.readings[member_id] for sample in samples if member_id in sample.readings)
    earlier = None
    for reading in (*(reading for reading in stored if reading.time < latest.time), latest):
        period = period_until(reading, earlier)
        yield replace(period, is_catch_up=backup_times is not None and _is_catch_up(period, backup_times))
        earlier = reading


def _is_catch_up(period: Period, backup_times: Sequence[float]) -> bool:
    """Check whether the archive explains the snapshots of `period`. etcd's metrics do not show who requested a snapshot."""
    if not period.gain.snapshots or period.gain.changes < _CATCH_UP_CHANGES:
        return False
    return not any(period.start - _BACKUP_LEAD_SECONDS <= time <= period.end for time in backup_times)


def forecast(room: Sequence[tuple[float, int]]) -> str:
    """When no room will be left, by the free bytes at several times up to now; "" unless that is soon.

    They must have shrunk in each part of the time, at a similar rate. So one large file is no trend.
    """
    now, left = room[-1]
    for span, parts in _TRENDS:
        points = [(time, free) for time, free in dict(room).items() if 0 <= now - time <= span]
        if len(points) <= parts or (lasted := now - points[0][0]) < span / 2:
            continue
        marks = [points[part * (len(points) - 1) // parts] for part in range(parts + 1)]
        rates = [(before - after) / (end - start) for (start, before), (end, after) in pairwise(marks)]
        if min(rates) > max(rates) / 4 > 0 and 0 < (seconds := left / median(rates)) <= min(
            _FORESIGHT * lasted, FORECAST_SECONDS
        ):
            full, today = (datetime.fromtimestamp(time, UTC) for time in (now + seconds, now))
            return f"at this rate it will be full in about {age_text(full - today)}, on {moment_text(full, today)} UTC"
    return ""


def _has_stall(before: Sample, after: Sample) -> bool:
    gains = (period_until(reading, before.readings.get(member)).gain for member, reading in after.readings.items())
    return any(gain.has_stall or slow_syncs(gain) for gain in gains)
