"""The jobs that people choose a store by, with the ratio that each must reach, and the one that it aims at.

A ratio is ours / etcd's. Rates are better when they are more, times and memory when they are less. A goal over several
cells is judged by the worst of them.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from bench.server.record import Record
from bench.server.sessions import STREAMS


@dataclass(frozen=True, slots=True)
class Goal:
    """One line of the table. `unit` says how the figure is written."""

    what: str
    cells: tuple[str, ...]
    figure: str
    required: float
    aim: float
    unit: str = "/s"
    bar: str = ""
    """What its bar in the chart is called, if it has one."""

    @property
    def wants_more(self) -> bool:
        """Whether it is a rate."""
        return self.unit == "/s"


@dataclass(frozen=True, slots=True)
class Reached:
    """What came of a goal, in its worst cell."""

    goal: Goal
    ours: float
    theirs: float

    @property
    def ratio(self) -> float:
        """Ours / theirs."""
        return self.ours / self.theirs if self.theirs else float("inf")

    def satisfies(self, ratio: float) -> bool:
        """Whether it is at least as good as `ratio`."""
        return self.ratio >= ratio if self.goal.wants_more else self.ratio <= ratio


def _over(job: str, wanted: int) -> tuple[str, ...]:
    return tuple(f"{job} {streams} over {connections}" for streams, connections in STREAMS if streams == wanted)


def _all(job: str) -> tuple[str, ...]:
    return tuple(f"{job} {streams} over {connections}" for streams, connections in STREAMS)


GOALS = (
    Goal("puts, 16 at a time", _over("put", 16), "rate", 3, 3.5),
    Goal("puts, 64 at a time", _over("put", 64), "rate", 2, 3.5, bar="puts"),
    Goal("puts, 256 at a time", _over("put", 256), "rate", 2, 3.5),
    Goal("gets, 16 at a time", _over("get", 16), "rate", 3, 3.5),
    Goal("gets, 64 at a time", _over("get", 64), "rate", 3, 4, bar="gets"),
    Goal("gets, 256 at a time", _over("get", 256), "rate", 3, 4),
    Goal("puts of one client", ("put 1 over 1",), "rate", 2, 2.5),
    Goal("gets of one client", ("get 1 over 1",), "rate", 2, 2.5),
    Goal("puts with certificates on both sides, 64 at a time", ("put with mTLS",), "rate", 2, 3, bar="puts with mTLS"),
    Goal("gets with certificates on both sides, 64 at a time", ("get with mTLS",), "rate", 3, 4),
    Goal(
        "updates and lists as an API server sends them, 50 watchers",
        ("update",),
        "rate",
        1.5,
        3,
        bar="an API server's calls",
    ),
    Goal("events to 50 watchers", ("watch 50",), "event_rate", 2, 5),
    Goal("events to 500 watchers", ("watch 500",), "event_rate", 2, 5, bar="events to 500 watchers"),
    Goal("CPU time of a put", _all("put"), "processor", 0.3, 0.15, "µs", "CPU time of a put"),
    Goal("CPU time of a get", _all("get"), "processor", 0.3, 0.15, "µs"),
    Goal("time of a put during checkpoints, 99th percentile", ("checkpoint",), "p99", 1, 0.7, "ms"),
    Goal("start with 1 GiB of data", ("start",), "seconds", 1, 0.5, "s", "start with 1 GiB of data"),
    Goal("memory with 100,000 keys of 1 KiB", ("memory",), "private", 1, 0.5, "MiB", "memory, 100,000 keys"),
)


def reached(record: Record, other: str = "theirs") -> Iterator[Reached]:
    """Every goal of which something was measured, compared with the side `other`."""
    measured = set(record.cells())
    for goal in GOALS:
        found = [
            Reached(goal, record.median("ours", cell, goal.figure), record.median(other, cell, goal.figure))
            for cell in goal.cells
            if cell in measured
        ]
        if found:
            yield (min if goal.wants_more else max)(found, key=lambda each: each.ratio)
