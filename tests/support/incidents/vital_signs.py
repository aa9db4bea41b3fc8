"""Health metrics for the simulated members cp1, cp2 and cp3, which have been up for a month. cp2 is the local member."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from datetime import timedelta
from typing import Any

from backstay.doctor.vitals.counters import Counters, Period, Reading
from backstay.doctor.vitals.log_events import read_events
from backstay.doctor.vitals.member import HOUR, Observation, Vitals
from tests.unit.doctor.healthy import NOW

TIME = NOW.timestamp()
MONTH = 30 * 24 * HOUR

_BLIP = {"syncs_over_100ms": 1}
_UPKEEP = {"slow_requests": 1, "defragmentations": 1}
_NEW_LEADER = {"elections": 1, "failed_writes": 1}
RECORDED: Mapping[str, tuple[Mapping[str, Any], ...]] = {
    "quiet": (_BLIP, _BLIP, _BLIP),
    "snapshot and defragmentation": (_UPKEEP, {**_UPKEEP, "snapshots": 1, "sent_bytes": 44_000_000}, _UPKEEP),
    "follower syncs in 0.3 s": (_BLIP, {"syncs_over_100ms": 38, "syncs_over_250ms": 38, "slow_requests": 17}, _BLIP),
    "leader syncs in 1.5 s": (
        _NEW_LEADER,
        {"syncs_over_100ms": 7, "syncs_over_250ms": 7, "syncs_over_1s": 7, "elections": 1, "slow_requests": 3},
        _NEW_LEADER,
    ),
    "leader is paused": ({"elections": 1, "slow_round_trips": {"2": 1}}, {"elections": 1}, _NEW_LEADER),
    "follower is paused": ({"syncs_over_100ms": 2}, {}, {"syncs_over_100ms": 2, "slow_round_trips": {"2": 2}}),
    "link adds 0.3 s": (
        {"slow_round_trips": {"2": 2}},
        {"slow_round_trips": {"1": 2, "3": 2}, "slow_requests": 1},
        {"slow_round_trips": {"2": 2}},
    ),
    "large lists": (
        {"slow_round_trips": {"2": 5}},
        {"syncs_over_100ms": 8, "slow_round_trips": {"1": 3, "3": 2}, "slow_requests": 37, "sent_bytes": 1_200_000_000},
        {"slow_round_trips": {"2": 3}},
    ),
}
"""The increases in etcd's counters for each fault, recorded from etcd 3.4.23 and 3.5.1 on a busy machine. Each fault
was injected into the second member.

Two kinds of values were not recorded and are derived from the injected fault: the slow round trips per peer, and the
number of syncs that took over 0.25 s.
"""


def recorded(situation: str) -> tuple[Vitals, ...]:
    return gained(*RECORDED[situation])


def gained(*gains: Mapping[str, Any], seconds: float = 60) -> tuple[Vitals, ...]:
    """Return the metrics of members whose counters increased by `gains` over the last `seconds`."""
    return tuple(
        Vitals(
            name=f"cp{number}",
            id=str(number),
            now=TIME,
            host=f"10.0.0.{number}",
            is_local=number == 2,
            reading=Reading(time=TIME, started=TIME - MONTH, counters=counters, database_bytes=44_000_000),
            periods=(Period(start=TIME - seconds, end=TIME, gain=counters),),
        )
        for number, counters in enumerate((Counters(**{"syncs": 900, **gain}) for gain in gains), start=1)
    )


def watched(gain: Counters | None = None, **seen: Any) -> tuple[Vitals, ...]:
    """Return the metrics of three members. The keyword arguments specify what `doctor` observed on the second member, cp2."""
    first, second, third = gained({}, {}, {})
    period = Period(start=TIME - 6, end=TIME, gain=gain or Counters(syncs=90, sync_milliseconds=180))
    return first, replace(second, observation=Observation(period=period, **seen)), third


def logged(*lines: tuple[float, str], **known: Any) -> tuple[Vitals, ...]:
    """Return the members' metrics, with cp2's log built from `lines`, given as (seconds ago, text)."""
    first, second, third = gained({}, {}, {})
    raw = [f"{(NOW - timedelta(seconds=ago)).isoformat()} stderr F {text}" for ago, text in ((MONTH, ""), *lines)]
    return first, replace(second, log=read_events(raw, TIME - HOUR, TIME, **known)), third


def lives(count: int, last_words: str = "", *, serves: bool = True) -> Iterator[tuple[float, str]]:
    """Yield the log lines of `count` consecutive etcd processes that each ran for five minutes. The last one is still running."""
    for ago in range(300 * count, 0, -300):
        yield ago, '{"level":"info","msg":"starting an etcd server"}'
        if serves or ago == 300:
            yield ago - 1, '{"level":"info","msg":"ready to serve client requests"}'
        if ago > 300:
            yield ago - 290, last_words
