"""Counts calls, messages and bytes by method, for `/metrics`."""

from collections import Counter

from backstay.server.calls.methods import STREAMS, Op
from backstay.telemetry.histograms import Durations

HANDLING_BOUNDS = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
"""The upper bounds of the histogram's buckets, in seconds. They are the defaults of Prometheus."""
VERSIONS_LIMIT = 50
"""Clients can send any text as their version, so only this many versions are counted separately."""


class Traffic:
    """Counts since the start. Written and read on the event loop's thread."""

    def __init__(self) -> None:
        self.by_version: Counter[tuple[str, str]] = Counter()
        """Calls by kind (`unary`, `stream`) and by the version that the client sends."""
        self.handling: dict[Op, Durations] = {}
        """The duration of calls, by method; only with --metrics=extensive."""
        self.started: Counter[Op] = Counter()
        self.ended: Counter[tuple[Op, int]] = Counter()
        """Calls that have ended, by method and gRPC status."""
        self.received: Counter[Op] = Counter()
        """Messages from clients."""
        self.sent: Counter[Op] = Counter()
        """Messages to clients."""
        self.received_bytes = 0
        self.sent_bytes = 0

    def update(self) -> None:
        """Update the counts. Call this before you read them."""

    def answered(self, op: Op, request_bytes: int, response_bytes: int) -> None:
        """Count a unary call that was answered."""
        self.ended[op, 0] += 1
        self.received[op] += 1
        self.sent[op] += 1
        self.received_bytes += request_bytes
        self.sent_bytes += response_bytes

    def refused(self, op: Op, request_bytes: int, status: int) -> None:
        """Count a unary call that ended with an error."""
        self.ended[op, status] += 1
        self.received[op] += 1
        self.received_bytes += request_bytes

    def arrived(self, op: Op, version: str) -> None:
        """Count a call from a client of `version`."""
        key = ("stream" if op in STREAMS else "unary", version)
        if key not in self.by_version and len(self.by_version) >= VERSIONS_LIMIT:
            key = (key[0], "other")
        self.by_version[key] += 1

    def took(self, op: Op, seconds: float) -> None:
        """Add the duration of a call."""
        durations = self.handling.get(op)
        if durations is None:
            durations = self.handling[op] = Durations(HANDLING_BOUNDS)
        durations.observe(seconds)
