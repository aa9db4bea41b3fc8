"""The samples that `run` takes of an etcd. They date its counters, and show how fast its disk and its quota fill.

STATE/clusters/<cluster>/etcd-history      JSON of a `WatchHistory`; docs/formats/etcd-history.md describes it
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path
from statistics import median

from backstay.doctor.vitals.ailments import slow_syncs
from backstay.doctor.vitals.counters import Period, Reading, period_until
from backstay.doctor.vitals.member import HOUR
from backstay.text.typed_json import from_json

KEPT_SECONDS = 48 * HOUR
MOST_SAMPLES = 150

_TREND_SPANS = (HOUR, 6 * HOUR, 24 * HOUR, KEPT_SECONDS)
_TREND_PARTS = 3
_FORESIGHT = 8
"""A trend is believed for this many times as long as it has lasted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Sample:
    """`readings` are by the id of the member. `free_bytes` are by the mount point of a disk of etcd."""

    time: float
    readings: Mapping[str, Reading] = field(default_factory=dict)
    free_bytes: Mapping[str, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class WatchHistory:
    """The `samples`, oldest first, and the time since which each present trouble has been seen."""

    samples: tuple[Sample, ...] = ()
    first_seen: Mapping[str, float] = field(default_factory=dict)


def history_file(state: Path, cluster: str) -> Path:
    """The file of a cluster, below the state directory."""
    return state / "clusters" / cluster / "etcd-history"


def read_history(file: Path) -> WatchHistory:
    """Empty if the file is missing or damaged: the next samples replace it."""
    try:
        return from_json(WatchHistory, json.loads(file.read_bytes()))
    except (OSError, ValueError):
        return WatchHistory()


def with_sample(samples: Sequence[Sample], new: Sample) -> tuple[Sample, ...]:
    """All samples of the last hour. Of the older ones, one an hour stays, and those before and after a stall."""
    recent = [*(sample for sample in samples if 0 < new.time - sample.time <= KEPT_SECONDS), new]
    hourly = {sample.time // HOUR: sample.time for sample in reversed(recent)}
    needed = {*hourly.values(), *(sample.time for sample in recent if new.time - sample.time <= HOUR)}
    around_stalls = sorted({sample.time for pair in pairwise(recent) if _has_stall(*pair) for sample in pair} - needed)
    kept = needed.union(around_stalls[::-1][: max(0, MOST_SAMPLES - len(needed))])
    return tuple(sample for sample in recent if sample.time in kept)[-MOST_SAMPLES:]


def periods_of(samples: Sequence[Sample], member_id: str, latest: Reading) -> Iterator[Period]:
    """The periods between all readings of a member, up to the `latest`."""
    stored = (sample.readings[member_id] for sample in samples if member_id in sample.readings)
    earlier = None
    for reading in (*(reading for reading in stored if reading.time < latest.time), latest):
        yield period_until(reading, earlier)
        earlier = reading


def seconds_until_full(room: Sequence[tuple[float, int]]) -> float | None:
    """When no room will be left, by the free bytes at several times up to now; None unless they shrink steadily.

    They must have shrunk in each part of the time, at a similar rate. So one large file is no trend.
    """
    now, left = room[-1]
    for span in _TREND_SPANS:
        points = [(time, free) for time, free in dict(room).items() if 0 <= now - time <= span]
        if len(points) <= _TREND_PARTS or (lasted := now - points[0][0]) < span / 2:
            continue
        marks = [points[part * (len(points) - 1) // _TREND_PARTS] for part in range(_TREND_PARTS + 1)]
        rates = [(before - after) / (end - start) for (start, before), (end, after) in pairwise(marks)]
        if min(rates) > max(rates) / 4 > 0 and 0 < (seconds := left / median(rates)) <= _FORESIGHT * lasted:
            return seconds
    return None


def _has_stall(before: Sample, after: Sample) -> bool:
    gains = (period_until(reading, before.readings.get(member)).gain for member, reading in after.readings.items())
    return any(gain.has_stall or slow_syncs(gain) for gain in gains)
