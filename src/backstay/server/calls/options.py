"""Transport-independent settings for gRPC calls."""

from dataclasses import dataclass

from backstay.store.limits import MAX_REQUEST_BYTES

UNLIMITED_STREAMS = 2**32 - 1
METADATA_LIMIT = 64 << 10
_MESSAGE_OVERHEAD = 512 << 10
"""The number of bytes by which a gRPC message may exceed the maximum request size, as in etcd."""


@dataclass(frozen=True, slots=True)
class InboxLimits:
    """Limits on the calls and bytes queued for the handler or the journal. Once a limit is reached, the server rejects
    new unary calls and stops reading from streams.
    """

    calls: int = 20_000
    size_bytes: int = 256 << 20


@dataclass(frozen=True, slots=True)
class CallOptions:
    """Settings for gRPC calls.

    If `keepalive_interval_seconds` is 0, the server does not ping clients. If `keepalive_timeout_seconds` is 0, the
    server waits indefinitely for a ping to be acknowledged.
    """

    max_request_bytes: int = MAX_REQUEST_BYTES
    """The maximum request size, measured on the encoded WAL entry."""
    max_concurrent_streams: int = UNLIMITED_STREAMS
    keepalive_min_seconds: float = 5
    keepalive_interval_seconds: float = 2 * 60 * 60
    keepalive_timeout_seconds: float = 20
    extensive_metrics: bool = False
    """Whether to record call latency per method (`--metrics=extensive`)."""
    slow_call_seconds: float = 0.3
    """The duration above which a unary call is logged as slow. A value of 0 logs all unary calls."""

    @property
    def message_limit(self) -> int:
        """The maximum size of a client message, in bytes."""
        return self.max_request_bytes + _MESSAGE_OVERHEAD
