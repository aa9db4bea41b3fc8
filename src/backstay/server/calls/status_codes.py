"""gRPC status codes, and the error statuses that the transport layer returns without involving the request handler."""

from typing import Final

from backstay.server.calls.contract import Status
from backstay.store.request_errors import Refusal

NAMES: Final = (
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
)
"""The gRPC status code names used in `Refusal.code`, indexed by numeric code."""

CODES: Final = {name: number for number, name in enumerate(NAMES)}

OK: Final = 0
CANCELLED: Final = 1
UNKNOWN: Final = 2
INVALID_ARGUMENT: Final = 3
RESOURCE_EXHAUSTED: Final = 8
UNIMPLEMENTED: Final = 12
INTERNAL: Final = 13
UNAVAILABLE: Final = 14

TOO_MANY_REQUESTS: Final[Status] = (UNKNOWN, "etcdserver: too many requests")
"""The status returned when the server is overloaded. etcd's source declares ResourceExhausted but actually sends
Unknown, and etcd clients match on the message text.
"""
UNDECODABLE: Final[Status] = (
    INTERNAL,
    "grpc: error unmarshalling request: proto:\u00a0cannot parse invalid wire-format data",
)
"""The status for a malformed request. The text matches etcd's protobuf library, including its no-break space."""
SERVER_STOPPED: Final[Status] = (UNAVAILABLE, "etcdserver: server stopped")


def status_of(refusal: Refusal) -> Status:
    """Convert a `Refusal` to a gRPC status."""
    return CODES[refusal.code], refusal.text
