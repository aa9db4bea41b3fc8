"""Summarises a real API server's latencies from two of its metric histograms, grouped by request type.

    latencies(text, STORE_CALLS, "operation")["create"]     # Latency(calls=10_034, mean=2.1, slowest=25.0)
    latencies(text, CLIENT_REQUESTS, "verb")["POST"]        # the latency seen by the API server's clients

The buckets are wide, so the 99th percentile is reported as its bucket's upper bound rather than interpolated.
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
    """Latency statistics for one type of call, in milliseconds. `slowest` is an upper bound on the 99th percentile."""

    calls: int
    mean: float
    slowest: float


def latencies(metrics: str, name: str, label: str) -> dict[str, Latency]:
    """Parse the histogram `name` from Prometheus metrics text and aggregate it by `label`, summing over all other labels."""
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
