"""How long a real API server waited, by its own clocks: two histograms of its metrics, taken together by what was asked.

    latencies(text, STORE_CALLS, "operation")["create"]     -> Latency(calls=10_034, mean=2.1, slowest=25.0)
    latencies(text, CLIENT_REQUESTS, "verb")["POST"]        the same as its clients saw it

Its buckets are wide, so the slowest hundredth is told by the bound that it kept to, never by a guess inside of a bucket.
"""

import re
from collections import Counter, defaultdict
from dataclasses import dataclass

STORE_CALLS = "etcd_request_duration_seconds"
CLIENT_REQUESTS = "apiserver_request_duration_seconds"
_ROW = re.compile(r"^(\w+)_(bucket|sum|count)\{(.*)\} (\S+)$", re.MULTILINE)
_LABEL = re.compile(r'(\w+)="([^"]*)"')


@dataclass(frozen=True, slots=True)
class Latency:
    """Calls of one kind; times are milliseconds, and 99 of 100 calls took `slowest` at most."""

    calls: int
    mean: float
    slowest: float


def latencies(metrics: str, name: str, label: str) -> dict[str, Latency]:
    """The histogram `name` of a text of metrics, by the values of `label`, whatever its other labels say."""
    sums: defaultdict[str, float] = defaultdict(float)
    counts: Counter[str] = Counter()
    within: defaultdict[str, Counter[float]] = defaultdict(Counter)
    for family, part, labels, value in _ROW.findall(metrics):
        if family != name:
            continue
        said = dict(_LABEL.findall(labels))
        if part == "bucket":
            within[said[label]][float(said["le"])] += int(value)
        elif part == "count":
            counts[said[label]] += int(value)
        else:
            sums[said[label]] += float(value)
    return {
        kind: Latency(
            count,
            round(1000 * sums[kind] / count, 2),
            1000 * min(bound for bound, calls in within[kind].items() if calls >= 0.99 * count),
        )
        for kind, count in counts.items()
        if count
    }
