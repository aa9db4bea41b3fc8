"""The settings for gRPC calls, which are the same for every transport."""

from dataclasses import dataclass

from backstay.store.limits import MAX_REQUEST_BYTES

UNLIMITED_STREAMS = 2**32 - 1
METADATA_LIMIT = 64 << 10
_MESSAGE_OVERHEAD = 512 << 10
"""A message may be this much larger than the largest request, as in etcd."""


@dataclass(frozen=True, slots=True)
class InboxLimits:
    """If more calls or bytes than this wait for the handler or the journal, new calls are refused, and streams are not read."""

    calls: int = 20_000
    size_bytes: int = 256 << 20


@dataclass(frozen=True, slots=True)
class CallOptions:
    """The settings. With `keepalive_interval_seconds` 0, the server never pings clients. With `keepalive_timeout_seconds` 0, the
    server waits for the answer to a ping without a time limit."""

    max_request_bytes: int = MAX_REQUEST_BYTES
    """The largest request, measured as a log entry."""
    max_concurrent_streams: int = UNLIMITED_STREAMS
    keepalive_min_seconds: float = 5
    keepalive_interval_seconds: float = 2 * 60 * 60
    keepalive_timeout_seconds: float = 20
    extensive_metrics: bool = False
    """Whether the duration of calls is measured for each method (--metrics=extensive)."""
    slow_call_seconds: float = 0.3
    """Unary calls that take longer are logged; with 0, all unary calls are logged."""

    @property
    def message_limit(self) -> int:
        """The largest message that a client may send."""
        return self.max_request_bytes + _MESSAGE_OVERHEAD
