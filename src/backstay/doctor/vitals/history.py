"""The history of etcd samples taken by `backstay run`. The samples show when counters increased and how quickly the
disk and quota are filling up.

They are stored as a JSON-encoded `WatchHistory`, described in docs/formats/etcd-history.md.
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
"""How far ahead to forecast. 72 hours is long enough to cover a weekend."""
MOST_SAMPLES = 150

_SPACING_SECONDS = 240
_CATCH_UP_CHANGES = 500
"""The minimum number of changes in one sampling period that suggests that continuous archiving had to catch up.

When archiving falls far behind, it downloads a snapshot. This threshold is half of the smallest backlog that can
trigger the download, because the backlog can be spread over two periods.
"""
_BACKUP_LEAD_SECONDS = 30
"""The maximum delay between a backup's recorded start time and its snapshot request."""
_TRENDS = ((HOUR, 3), (6 * HOUR, 3), (24 * HOUR, 3), (KEPT_SECONDS, 2))
"""The time windows in which to look for a trend, each with the number of intervals that it is split into. The longest
window detects growth that happens once a day.
"""
_FORESIGHT = 8
"""How far a trend may be extrapolated into the future, as a multiple of the time for which it has been observed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Sample:
    """The metrics and free disk space at one point in time. `readings` is keyed by member ID and `free_bytes` by mount point."""

    time: float
    readings: Mapping[str, Reading] = field(default_factory=dict)
    free_bytes: Mapping[str, int] = field(default_factory=dict)

    @property
    def free_quota(self) -> dict[str, int]:
        """The remaining quota of each member, in bytes."""
        limited = ((member, reading) for member, reading in self.readings.items() if reading.quota_bytes)
        return {member: reading.quota_bytes - reading.database_bytes for member, reading in limited}


@dataclass(frozen=True, slots=True, kw_only=True)
class Sighting:
    """The times at which a problem was first and last seen. For some space problems, `free_bytes` records the last free
    space of each location.
    """

    first: float
    last: float
    free_bytes: Mapping[str, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class WatchHistory:
    """The stored samples, oldest first, and the current problems keyed by code and subject."""

    samples: tuple[Sample, ...] = ()
    sightings: Mapping[str, Sighting] = field(default_factory=dict)


def read_history(file: Path) -> WatchHistory:
    """Read the history file. Return an empty history if the file is missing or corrupt, since new samples will replace it."""
    try:
        return from_json(WatchHistory, json.loads(read_note(file)), ignores_unknown=True)
    except OSError, ValueError:
        return WatchHistory()


def with_sample(samples: Sequence[Sample], new: Sample) -> tuple[Sample, ...]:
    """Add `new` to `samples` and thin out the old samples. `new` is dropped if it follows the previous sample too
    closely.

    All samples from the last hour are kept. For the rest of the last 48 hours, one sample per hour is kept, plus the
    samples just before and after a stall, up to a total of `MOST_SAMPLES`.
    """
    if samples and 0 <= new.time - samples[-1].time < _SPACING_SECONDS:
        # Skip a sample that follows the previous one too closely, because it could make one stall look like several.
        return tuple(samples)
    recent = [*(sample for sample in samples if 0 < new.time - sample.time <= KEPT_SECONDS), new]
    hourly = {sample.time // HOUR: sample.time for sample in reversed(recent)}
    needed = {*hourly.values(), *(sample.time for sample in recent if new.time - sample.time <= HOUR)}
    around_stalls = sorted({sample.time for pair in pairwise(recent) if _has_stall(*pair) for sample in pair} - needed)
    kept = needed.union(around_stalls[::-1][: max(0, MOST_SAMPLES - len(needed))])
    return tuple(sample for sample in recent if sample.time in kept)[-MOST_SAMPLES:]


def periods_of(
    samples: Sequence[Sample], member_id: str, latest: Reading, backup_times: Sequence[float] | None = None
) -> Iterator[Period]:
    """Yield the periods between consecutive metrics samples of a member, ending with `latest`.

    `backup_times` contains the start times of recent backups. It is used to distinguish snapshots taken for backups
    from those taken for the change archive, and is `None` if the cluster has no change archive.
    """
    stored = (sample.readings[member_id] for sample in samples if member_id in sample.readings)
    earlier = None
    for reading in (*(reading for reading in stored if reading.time < latest.time), latest):
        period = period_until(reading, earlier)
        yield replace(period, is_catch_up=backup_times is not None and _is_catch_up(period, backup_times))
        earlier = reading


def _is_catch_up(period: Period, backup_times: Sequence[float]) -> bool:
    """Check whether the snapshots in `period` were probably requested by the change archive to catch up on a backlog.
    This must be inferred because etcd's metrics do not show who requested a snapshot.
    """
    if not period.gain.snapshots or period.gain.changes < _CATCH_UP_CHANGES:
        return False
    return not any(period.start - _BACKUP_LEAD_SECONDS <= time <= period.end for time in backup_times)


def forecast(room: Sequence[tuple[float, int]]) -> str:
    """Return a message that predicts when the space will run out, or an empty string if that is not expected soon.

    `room` contains (time, free bytes) pairs up to the present. Free space must have decreased at a similar rate in
    every interval, so that a single large file is not mistaken for a trend.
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
