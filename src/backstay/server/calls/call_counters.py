"""Count calls, messages and bytes by method for `/metrics`."""

from collections import Counter

from backstay.server.calls.methods import STREAMS, Op
from backstay.telemetry.histograms import Durations

HANDLING_BOUNDS = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
"""The upper bounds of the histogram buckets in seconds, which are the Prometheus defaults."""
VERSIONS_LIMIT = 50
"""The maximum number of client versions to count separately, because clients can send arbitrary version strings."""


class Traffic:
    """Request counters since the server started. They are read and written on the event loop thread."""

    def __init__(self) -> None:
        self.by_version: Counter[tuple[str, str]] = Counter()
        """The number of calls by type (`unary` or `stream`) and client version."""
        self.handling: dict[Op, Durations] = {}
        """Call durations by method, recorded only with `--metrics=extensive`."""
        self.started: Counter[Op] = Counter()
        self.ended: Counter[tuple[Op, int]] = Counter()
        """The number of completed calls by method and gRPC status."""
        self.received: Counter[Op] = Counter()
        """The number of messages received from clients, by method."""
        self.sent: Counter[Op] = Counter()
        """The number of messages sent to clients, by method."""
        self.received_bytes = 0
        self.sent_bytes = 0

    def update(self) -> None:
        """Refresh the counters. Call this before reading them."""

    def answered(self, op: Op, request_bytes: int, response_bytes: int) -> None:
        """Count a successful unary call."""
        self.ended[op, 0] += 1
        self.received[op] += 1
        self.sent[op] += 1
        self.received_bytes += request_bytes
        self.sent_bytes += response_bytes

    def refused(self, op: Op, request_bytes: int, status: int) -> None:
        """Count a failed unary call."""
        self.ended[op, status] += 1
        self.received[op] += 1
        self.received_bytes += request_bytes

    def arrived(self, op: Op, version: str) -> None:
        """Count an incoming call by client version."""
        key = ("stream" if op in STREAMS else "unary", version)
        if key not in self.by_version and len(self.by_version) >= VERSIONS_LIMIT:
            key = (key[0], "other")
        self.by_version[key] += 1

    def took(self, op: Op, seconds: float) -> None:
        """Record the duration of a call."""
        durations = self.handling.get(op)
        if durations is None:
            durations = self.handling[op] = Durations(HANDLING_BOUNDS)
        durations.observe(seconds)
